"""Reads all that RabbitMQ has sent with one system call.

py-amqp makes fifteen for a message: it reads each of three frames in three parts, and switches the
socket's mode around each frame. The worker gets the same messages here, in the same order.

Only whole frames are handled, and all of them, because the event loop would not wake up for a frame
that has left the socket already.
"""

from __future__ import annotations

import socket
from functools import partial
from struct import Struct
from typing import Any

from amqp.connection import Connection

from cyme.inside.worker.hooks import Hooks

_READ_BYTES = 32 * 1024

#: A frame has a type, a channel and a size before its payload, and one byte after it.
_HEAD = Struct(">BHI")
_HEAD_BYTES = _HEAD.size
_FRAME_END = 0xCE


def install(hooks: Hooks) -> None:
    if not hooks.can_tasks_block:  # the later messages would wait unseen for a task's end
        hooks.wrap(Connection, "drain_events", partial(_drain, hooks.worker))


def _drain(worker: Any, original: Any, connection: Any, timeout: float | None = None) -> Any:
    """Take the place of the event loop's read, which alone does not wait."""
    if timeout != 0 or not _is_plain(connection.transport.sock) or not _is_own(worker, connection):
        return original(connection, timeout)
    transport = connection.transport
    try:
        data = transport.sock.recv(_READ_BYTES, socket.MSG_DONTWAIT)
    except OSError:
        data = b""
    if not data:  # py-amqp finds out why, and raises what Kombu expects
        return original(connection, timeout)
    transport._read_buffer += data  # noqa: SLF001 - py-amqp reads from there first
    on_frame = connection.on_inbound_frame
    while frame := take_frame(transport):
        on_frame(frame)
    raise socket.timeout  # noqa: UP041 - Python 3.8; so Kombu waits until there is more


def _is_plain(sock: Any) -> bool:
    """Return whether a socket has no TLS and no timeout, with which ``recv`` would wait."""
    return type(sock) is socket.socket and sock.gettimeout() is None


def _is_own(worker: Any, connection: Any) -> bool:
    tasks = worker.consumer.task_consumer
    return tasks is not None and tasks.channel.connection is connection


def take_frame(transport: Any) -> Any:
    """Remove the first frame from py-amqp's buffer and return it; None unless it is whole.

    The rest stays there, because the handler of a frame may wait for a reply of the broker.
    """
    data = transport._read_buffer  # noqa: SLF001
    if len(data) < _HEAD_BYTES:
        return None
    kind, channel, size = _HEAD.unpack_from(data)
    end = _HEAD_BYTES + size
    if len(data) <= end:
        return None
    if data[end] != _FRAME_END:
        return transport.read_frame()  # which raises
    transport._read_buffer = data[end + 1 :]  # noqa: SLF001
    return kind, channel, data[_HEAD_BYTES:end]
