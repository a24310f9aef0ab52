"""The addresses of the sockets in a local channel."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256

from cyme.worker_protocol import system
from cyme.worker_protocol.local_channel import CONTROL


def socket_name(node: str) -> str:
    return sha256(node.encode()).hexdigest()[:32]


@contextmanager
def socket_address(directory: str, name: str) -> Iterator[str]:
    """Yield the address of a socket. Its real path may exceed the limit of 107 bytes."""
    with system.short_path(f"{directory}/{CONTROL}") as path:
        yield f"{path}/{name}"
