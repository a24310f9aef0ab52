"""Links from a task to other tools: the parameter ``links``, and the URLs that it gives.

Anybody who can send to the broker chooses the values of a task. So each value is percent-encoded,
and none is part of a link's scheme or host.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final
from urllib.parse import quote

from cyme.errors import InvalidRequest
from cyme.models.fields import URL_CHARS_MAX

LINKS_MAX: Final = 8

PLACEHOLDERS: Final = (
    *("id", "name", "app", "queue", "worker", "host", "release"),
    *("from", "to", "from_ms", "to_ms"),
)

#: A period is widened by this much and to whole minutes, because the clocks of machines differ.
_MARGIN_S: Final = 60
_MINUTE_S: Final = 60
#: The clock of a worker may be wrong by any amount, and ``datetime`` ends with the year 9999.
_MOMENT_MAX: Final = 2**37

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,31}")
#: Other braces are left alone, because Grafana's URLs contain JSON.
_PLACEHOLDER: Final = re.compile(r"\{(\w+)\}")
_ORIGIN: Final = re.compile(r"(?ai)https?://(?:[\w.-]+|\[[0-9a-f:.]+\])(?::\d+)?(?:[/?#]|\Z)")
#: The characters that a URL may have besides letters and digits (RFC 3986).
_OF_URLS: Final = "%:/?#[]@!$&'()*+,;="


def check_links(templates: Mapping[str, str]) -> None:
    """Raise ``InvalidRequest`` unless each name and each template is valid."""
    if len(templates) > LINKS_MAX:
        raise _fault(f"has {len(templates)} links; at most {LINKS_MAX} are allowed")
    for name, template in templates.items():
        if not _NAME.fullmatch(name):
            raise _fault("the name of a link has 1 to 32 letters, digits, '_' and '-'")
        if detail := _fault_of(template):
            raise _fault(f"the URL of {name} {detail}")


def _fault_of(template: str) -> str:
    if len(template) > URL_CHARS_MAX:
        return f"has more than {URL_CHARS_MAX} characters"
    if not template.isprintable():
        return "contains a control character or a line break"
    if not _ORIGIN.match(template):
        return "must begin with http:// or https:// and a host, without a login or a placeholder"
    for word in _PLACEHOLDER.findall(template):
        if word not in PLACEHOLDERS:
            return f"has {{{word}}}; the placeholders are {', '.join(PLACEHOLDERS)}"
    return ""


def period_values(start: float, end: float) -> dict[str, str]:
    """Return the values of the placeholders for a period; none if its times are impossible."""
    if not 0 <= start <= end <= _MOMENT_MAX:
        return {}
    first = math.floor((start - _MARGIN_S) / _MINUTE_S) * _MINUTE_S
    last = math.ceil((end + _MARGIN_S) / _MINUTE_S) * _MINUTE_S
    return {
        "from": _iso(first),
        "to": _iso(last),
        "from_ms": str(first * 1000),
        "to_ms": str(last * 1000),
    }


def expanded(templates: Mapping[str, str], values: Mapping[str, str | None]) -> dict[str, str]:
    """Return the URL of each link, by name. A link that needs an unknown value is left out."""
    known = {
        word: quote(value, safe="", errors="replace") for word, value in values.items() if value
    }
    return {
        name: quote(_PLACEHOLDER.sub(lambda found: known[found[1]], template), safe=_OF_URLS)
        for name, template in sorted(templates.items())
        if known.keys() >= set(_PLACEHOLDER.findall(template))
    }


def _iso(moment: int) -> str:
    return datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _fault(detail: str) -> InvalidRequest:
    return InvalidRequest.of("links", detail)
