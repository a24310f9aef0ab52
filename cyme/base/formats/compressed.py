"""Unpacks compressed data in memory, up to a limit."""

from __future__ import annotations

import zlib


class UnpacksTooLarge(ValueError):
    def __init__(self, bytes_max: int) -> None:
        super().__init__(f"it unpacks to more than the limit of {bytes_max // 2**20} MiB")


def within(data: bytes, bytes_max: int) -> bytes:
    """Return unpacked data, of which the caller has read one byte more than the limit at most."""
    if len(data) > bytes_max:
        raise UnpacksTooLarge(bytes_max)
    return data


def inflated(packed: bytes, bytes_max: int) -> bytes:
    """Do as ``zlib.decompress``. Raises ``ValueError`` for damaged data, and past the limit."""
    stream = zlib.decompressobj()
    try:
        data = within(stream.decompress(packed, bytes_max + 1), bytes_max)
    except zlib.error as exc:
        raise ValueError(f"it is damaged: {exc}") from exc
    if not stream.eof:
        raise ValueError("it is cut off")
    return data
