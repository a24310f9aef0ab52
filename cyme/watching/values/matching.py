"""Whether the texts of a task have the text of a search.

A search of arguments reads all that is kept of them, and ``order=4711`` also matches by key. A list
finds any part of an error or a URL (``has_part``), and an action only whole numbers and addresses
(``has_text``). For neither are the digits inside a UUID or a decimal a number.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

from cyme.base.text import values

_ADDRESS: Final = re.compile(r"[\w.+'-]+@[\w-]+(?:\.[\w-]+)+")
_BY_KEY: Final = re.compile(r"""([\w.-]+) ?= ?['"]?(.+?)['"]?""")

#: A UUID with or without its hyphens, or a decimal. A version or an IP address is no decimal.
_NO_NUMBER: Final = re.compile(
    r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
    r"|(?<![0-9a-f])(?=[0-9]*[a-f])[0-9a-f]{32,}"
    r"|(?<![0-9.])[0-9]+\.[0-9]+(?!\.?[0-9])"
)


def has_part(text: str, whole: str) -> bool:
    """Return whether a text occurs anywhere, in any case."""
    return folded(text) in _searched(text, whole)


def has_text(text: str, whole: str) -> bool:
    """Return whether a text occurs, in any case.

    A number must be whole: 471 is not in 4711. So must an e-mail address.
    """
    return _pattern(text).search(_searched(text, whole)) is not None


def has_value(text: str, args: str, kwargs: str, result: str) -> bool:
    """Return whether the arguments or the result of a task have a text."""
    if has_text(text, f"{args}\n{kwargs}\n{result}"):
        return True
    entry = key_and_value(text)
    return entry is not None and any(_has_entry(*entry, each) for each in (args, kwargs, result))


def key_and_value(text: str) -> tuple[str, str] | None:
    """Return the parts of a search such as ``order=4711``; None for any other."""
    entry = _BY_KEY.fullmatch(folded(text))
    return None if entry is None else (entry[1], entry[2])


def has_gap(args: str | None, kwargs: str | None) -> bool:
    """Return whether a part of some arguments was left out, which no search can read."""
    return values.CUT in f"{args}{kwargs}"


def folded(text: str) -> str:
    """Return a text in lower case. Unlike ``lower``, it treats a letter the same everywhere."""
    return text.lower().replace(
        "\N{GREEK SMALL LETTER FINAL SIGMA}", "\N{GREEK SMALL LETTER SIGMA}"
    )


def is_simple_text(text: str) -> bool:
    """Return whether a match of ``has_text`` depends only on ASCII letters and on digits."""
    return text.isascii() and "'" not in text and not _ADDRESS.fullmatch(text)


def _searched(text: str, whole: str) -> str:
    whole = folded(whole)
    return _NO_NUMBER.sub(" ", whole) if text.isdecimal() and text in whole else whole


def _has_entry(key: str, value: str, whole: str) -> bool:
    if key not in folded(whole):
        return False
    under_key = values.values_under(key, whole)
    return any(folded(each).replace("\\'", "'") == value for each in under_key)


@lru_cache(maxsize=16)
def _pattern(text: str) -> re.Pattern[str]:
    before = "(?<![0-9])" if re.match("[0-9]", text[:1]) else ""
    after = "(?![0-9])" if re.match("[0-9]", text[-1:]) else ""
    if _ADDRESS.fullmatch(text):
        before = r"(?<![\w.+-])"
        after = r"(?!\.?[\w-])"
    # Celery writes an apostrophe with a backslash.
    return re.compile(before + re.escape(folded(text)).replace("'", r"\\?'") + after)
