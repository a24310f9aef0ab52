"""Makes untrusted text safe for a terminal.

A reason, a log line or a name may contain any character. A terminal interprets control characters,
and Unicode's bidirectional controls reorder text. These functions escape both.
"""

from __future__ import annotations

import re
import unicodedata

#: C0 and C1, line and paragraph separators, bidirectional controls, invisible marks and surrogates.
_HARM = (
    "\x00-\x08\x0a-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff"
    "\ud800-\udfff"
)
_HOSTILE = re.compile(f"[\t{_HARM}]")
_HOSTILE_BUT_TAB = re.compile(f"[{_HARM}]")
#: Colour codes, which a worker's log may contain.
_COLOUR = re.compile("\x1b\\[[0-9;]*m")
_NAMED = {"\n": "\\n", "\r": "\\r", "\t": "\\t"}
_BYTE_MAX = 0xFF
_CUT = "…"
#: Combining marks, such as the vowels of Thai and Hindi, and joiners.
_WITHOUT_WIDTH = frozenset({"Mn", "Me", "Cf"})


def one_line(text: str) -> str:
    """Return the text as one line, with control characters escaped."""
    return _HOSTILE.sub(_escape, text)


def log_line(text: str) -> str:
    """Return a log line without colours, and with control characters other than tabs escaped."""
    return _HOSTILE_BUT_TAB.sub(_escape, _COLOUR.sub("", text))


def harmless(text: str) -> str:
    """Return the text with control characters escaped, except newlines and tabs."""
    return "\n".join(_HOSTILE_BUT_TAB.sub(_escape, line) for line in text.split("\n"))


def json_safe(text: str) -> str:
    """Return a JSON text with control characters as JSON escapes."""
    return _HOSTILE.sub(
        lambda match: match[0] if match[0] in "\n\t" else f"\\u{ord(match[0]):04x}", text
    )


def columns_of(text: str) -> int:
    """Return how many columns of a terminal a clean text takes."""
    if text.isascii():
        return len(text)
    return sum(_columns(character) for character in text)


def cut(text: str, columns: int) -> str:
    """Truncate a clean text to ``columns``, and show the cut with an ellipsis."""
    if columns_of(text) <= columns:
        return text
    if columns < 1:
        return ""
    kept = []
    taken = 0
    for character in text:
        taken += _columns(character)
        if taken > columns - 1:
            break
        kept.append(character)
    return "".join(kept).rstrip() + _CUT


def folded(text: str, columns: int) -> list[str]:
    """Wrap a clean text into lines of at most ``columns``, between words if possible.

    Args:
        columns: At least 1.
    """
    lines = [""]
    taken = 0
    for word in text.split(" "):
        needed = columns_of(word)
        if lines[-1] and taken + 1 + needed <= columns:
            lines[-1] += f" {word}"
            taken += 1 + needed
            continue
        if lines[-1]:
            lines.append("")
        taken = 0
        for character in word:
            more = _columns(character)
            if taken + more > columns and lines[-1]:
                lines.append("")
                taken = 0
            lines[-1] += character
            taken += more
    return lines


def padded(text: str, columns: int, *, right: bool = False) -> str:
    """Pad a clean text with spaces to ``columns``."""
    fill = " " * (columns - columns_of(text))
    return fill + text if right else text + fill


def _columns(character: str) -> int:
    if unicodedata.category(character) in _WITHOUT_WIDTH:
        return 0
    return 2 if unicodedata.east_asian_width(character) in "WF" else 1


def _escape(match: re.Match[str]) -> str:
    character = match[0]
    if character in _NAMED:
        return _NAMED[character]
    code = ord(character)
    return f"\\x{code:02x}" if code <= _BYTE_MAX else f"\\u{code:04x}"
