"""Sends the requests that extend visibility timeouts, for a native thread.

boto3 logs, and so takes locks. Where a worker has greenlets, the thread may not call it
(``native_threads``). There it passes each request to a child process, in which no greenlet runs.
"""

from __future__ import annotations

import _socket
import _thread
import json
import os
import signal
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import count
from typing import Any, NamedTuple

from cyme.inside.sqs_errors import is_denied
from cyme.inside.sqs_requests import change_visibility
from cyme.inside.worker.native_threads import native

#: The timeout of connecting and of reading, in seconds.
REQUEST_TIMEOUT_S = 5
#: The child has this many seconds for an answer. Its first request also logs in and lists queues.
CHILD_TIMEOUT_S = 6 * REQUEST_TIMEOUT_S

_READ_BYTES = 64 * 1024


class Answer(NamedTuple):
    """What a request has achieved.

    Attributes:
        refused: The error code of each receipt handle that SQS has refused.
        error: Why the whole request has failed; empty if it has not.
    """

    refused: Mapping[str, str]
    error: str = ""
    is_denied: bool = False


class Requests:
    """Sends requests over a connection of its own. One thread calls ``extend``."""

    def __init__(self, app: Any) -> None:
        self._app = app
        self._channel: Any = None
        self._connection: Any = None

    def extend(self, queue: str, url: str, seconds: Mapping[str, int]) -> Answer:
        """Hide some messages for so many seconds from now; never raises."""
        try:
            return Answer(change_visibility(self._own_channel(), queue, url, seconds))
        except Exception as exc:  # noqa: BLE001 - a driver may raise anything
            return Answer({}, str(exc) or type(exc).__name__, is_denied(exc))

    def _own_channel(self) -> Any:
        if self._channel is None:
            config = {
                **(self._app.conf.broker_transport_options.get("client-config") or {}),
                "connect_timeout": REQUEST_TIMEOUT_S,
                "read_timeout": REQUEST_TIMEOUT_S,
                "retries": {"total_max_attempts": 1},
            }
            options = {"client-config": config}
            self._connection = self._app.connection_for_read(transport_options=options)
            self._connection.ensure_connection(max_retries=0)
            channel = self._connection.channel()
            # Before version 5.7, all channels share these, and another thread uses them.
            vars(channel)["_predefined_queue_clients"] = {}
            self._channel = channel
        return self._channel


class RequestsInChild(Requests):
    """Lets a child process send the requests. The child ends with the worker."""

    def fork(self, _worker: object) -> None:
        """Call this before the consumer connects, so that the child inherits no connection."""
        own, childs = _socket.socketpair()
        if native(os, "fork")() == 0:
            try:
                own.close()
                self._become_child(childs)
            finally:
                os._exit(1)
        childs.close()
        own.settimeout(CHILD_TIMEOUT_S)
        self._socket = own
        self._numbers = count()

    def extend(self, queue: str, url: str, seconds: Mapping[str, int]) -> Answer:
        number = next(self._numbers)
        try:
            _write(self._socket, [number, queue, url, seconds])
            for answered, *answer in _messages_from(self._socket):
                if answered == number:  # and not an earlier request, which has timed out
                    return Answer(*answer)
        except (OSError, ValueError) as exc:
            return Answer({}, f"the process that sends the requests does not answer: {exc}")
        return Answer({}, "the process that sends the requests has ended")

    def _become_child(self, sock: Any) -> None:
        # A stopping worker still needs the child, and some platforms signal every process.
        for each in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
            signal.signal(each, signal.SIG_IGN)
        # The greenlets of the worker belong to this thread, and must never run here.
        has_ended = native(_thread, "allocate_lock")()
        has_ended.acquire()
        native(_thread, "start_new_thread")(self._serve, (sock, has_ended))
        has_ended.acquire()

    def _serve(self, sock: Any, has_ended: Any) -> None:
        try:
            with suppress(OSError):  # the worker has ended
                for number, queue, url, seconds in _messages_from(sock):
                    _write(sock, [number, *super().extend(queue, url, seconds)])
        finally:
            has_ended.release()


def _write(sock: Any, message: object) -> None:
    sock.sendall(json.dumps(message).encode() + b"\n")


def _messages_from(sock: Any) -> Iterator[Any]:
    unread = b""
    while data := sock.recv(_READ_BYTES):
        *lines, unread = (unread + data).split(b"\n")
        yield from map(json.loads, lines)
