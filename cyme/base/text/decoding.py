"""Turns the bytes of files into text, and makes the texts of workers storable."""

from __future__ import annotations

import re
from json import detect_encoding
from typing import Any

#: UTF-8 cannot encode half of a surrogate pair, and SQLite ends a text at a zero byte.
_UNSTORABLE = re.compile("[\0\ud800-\udfff]")
_ESCAPED = re.compile(rb"\\u(?:0000|[dD][89a-fA-F])")
_REPLACEMENT = "\N{REPLACEMENT CHARACTER}"


def decoded(content: bytes) -> str:
    """Return the text in a file, which is UTF-8 or, as on Windows, UTF-16.

    Raises:
        ValueError: The file is no such text. The message is a clause about the file.
    """
    try:
        text = content.decode(detect_encoding(content))
    except UnicodeDecodeError:  # its message shows a byte, which may be of a secret
        raise ValueError("it is not UTF-8 text; save it as UTF-8") from None
    if "\0" in text:
        raise ValueError("it contains zero bytes, which no text has")
    return text


def without_bom(content: bytes) -> bytes:
    """Return a secret without the byte-order mark or UTF-16 encoding that an editor added.

    A secret may be any bytes, and keys are derived from it. So all others stay as they are.
    """
    if detect_encoding(content) not in {"utf-8-sig", "utf-16"}:
        return content
    try:
        return decoded(content).encode()
    except ValueError:  # random bytes that happen to start with a mark
        return content


def storable(value: Any, chars_max: int | None = None) -> Any:
    """Return decoded data with a replacement character for each one that cannot be stored.

    A text of more than ``chars_max`` characters loses its middle.
    """
    if isinstance(value, str):
        if chars_max is not None and len(value) > chars_max:
            value = value[: chars_max // 2] + _REPLACEMENT + value[-(chars_max // 2) :]
        return _UNSTORABLE.sub(_REPLACEMENT, value)
    if isinstance(value, dict):
        return {storable(key): storable(each, chars_max) for key, each in value.items()}
    if isinstance(value, list):
        return [storable(each, chars_max) for each in value]
    return value


def may_be_unstorable(json: bytes) -> bool:
    """Return whether JSON may need ``storable``. This test is far quicker than that function."""
    return _ESCAPED.search(json) is not None
