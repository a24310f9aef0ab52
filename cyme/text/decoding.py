"""Decodes text files: UTF-8 with or without a byte-order mark, or Windows' UTF-16."""

from __future__ import annotations

import codecs

_BOMS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)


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
