"""Writes JSON data as YAML that parsers of YAML 1.1 and 1.2 read back unchanged."""

from __future__ import annotations

import json
import math
import re
from typing import Any

import yaml

from cyme.cli.text.clean import json_safe

#: The strings that need no quotes. By itself PyYAML leaves ``y``, ``1e3`` and ``0o17`` unquoted,
#: which other parsers read as a boolean and as numbers.
_PLAIN = re.compile(
    r"(?!(y|n|yes|no|on|off|true|false|null|nan|inf)\Z)[a-z_][\w./@-]*( [\w./@-]+)*",
    re.ASCII | re.IGNORECASE,
)


class _Dumper(yaml.SafeDumper):  # type: ignore[misc] # PyYAML has no types
    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> Any:
        needs_quotes = tag.endswith(":str") and not _PLAIN.fullmatch(value)
        return super().represent_scalar(tag, value, '"' if needs_quotes else style)


def to_yaml(data: Any) -> str:
    """Return JSON data as YAML, with a final newline."""
    tree = json.loads(json.dumps(data))  # it shares no value, so PyYAML writes no alias
    text = yaml.dump(tree, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=math.inf)
    text = text.replace("\n...\n", "\n")  # PyYAML ends a lone scalar with this marker
    # Control characters occur only in double quotes, where JSON's escapes are valid.
    return json_safe(text)
