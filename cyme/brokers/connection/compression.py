"""Gives kombu's decompression a limit, in the process of a branch.

Kombu unpacks each message that names a compression as it arrives, and Celery does so with a
result. Both take the method from kombu's registry. The workers keep kombu's own methods.
"""

from __future__ import annotations

import io
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from kombu import compression

from cyme.base.formats.compressed import inflated, within

UNPACKED_MESSAGE_BYTES_MAX: Final = 128 * 1024 * 1024

#: Only the latest versions of Brotli can limit their output. So many bytes unpack to some dozen MB.
_BROTLI_PIECE_BYTES: Final = 32


def limit_decompression() -> None:
    _register("zlib", lambda body: inflated(body, UNPACKED_MESSAGE_BYTES_MAX))
    # Kombu has imported those modules that this Python has.
    for name, module_name, unpack in (
        ("bzip2", "bz2", _read),
        ("lzma", "lzma", _read),
        ("zstd", "zstd", _read),
        ("brotli", "brotli", _read_brotli),
    ):
        if module := getattr(compression, module_name, None):
            _register(name, partial(unpack, module))


def _register(name: str, decoder: Callable[[bytes], bytes]) -> None:
    encoder, content_type = compression.get_encoder(name)
    compression.register(encoder, decoder, content_type)


def _read(module: Any, body: bytes) -> bytes:
    with module.open(io.BytesIO(body)) as file:
        return within(file.read(UNPACKED_MESSAGE_BYTES_MAX + 1), UNPACKED_MESSAGE_BYTES_MAX)


def _read_brotli(module: Any, body: bytes) -> bytes:
    stream = module.Decompressor()
    data = io.BytesIO()
    for at in range(0, len(body), _BROTLI_PIECE_BYTES):
        data.write(stream.process(body[at : at + _BROTLI_PIECE_BYTES]))
        if data.tell() > UNPACKED_MESSAGE_BYTES_MAX:
            break
    return within(data.getvalue(), UNPACKED_MESSAGE_BYTES_MAX)
