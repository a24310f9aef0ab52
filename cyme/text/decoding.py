"""Decodes text files in UTF-8 or in Windows' UTF-16, and makes the texts of workers storable."""

from __future__ import annotations

import codecs
import re
from typing import Any

_BOMS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)

#: UTF-8 cannot encode half of a surrogate pair, and SQLite ends a text at a zero byte.
_UNSTORABLE = re.compile("[\0\ud800-\udfff]")
_ESCAPED = re.compile(rb"\\u(?:0000|[dD][89a-fA-F])")
_REPLACEMENT = "\N{REPLACEMENT CHARACTER}"


def decoded(content: bytes) -> str:
    """Return the text in a file.

    Raises:
        ValueError: The file has another encoding. The message is a clause about the file.
    """
    bom, encoding = next((each for each in _BOMS if content.startswith(each[0])), (b"", "utf-8"))
    try:
        text = content[len(bom) :].decode(encoding)
    except UnicodeDecodeError:
        raise ValueError("it is not UTF-8 text; save it as UTF-8") from None
    if "\0" in text:
        raise ValueError("it contains zero bytes, like UTF-16 or UTF-32; save it as UTF-8")
    return text


def without_bom(content: bytes) -> bytes:
    """Return a secret without the byte-order mark or UTF-16 encoding that an editor added."""
    if not content.startswith(tuple(bom for bom, _ in _BOMS)):
        return content
    try:
        return decoded(content).encode()
    except ValueError:  # random bytes that happen to start with a BOM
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
