"""Lets any process of a worker have an event sent. Only the main process has the outbox."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from cyme.inside.worker.native_threads import native

#: The main process reads the pipe this often, in seconds.
PIPE_READ_PERIOD_S = 2.0
_PIPE_BYTES = 64 * 1024


class LinePipe:
    """Carries lines of text from any process of the worker. Neither of its ends waits."""

    def __init__(self) -> None:
        self._reading, self._writing = os.pipe()
        os.set_blocking(self._reading, False)
        os.set_blocking(self._writing, False)

    def write(self, line: str) -> None:
        with suppress(BlockingIOError):
            native(os, "write")(self._writing, f"{line}\n".encode())  # eventlet's would wait

    def read(self) -> list[str]:
        """Return each line that was written since the last call, once."""
        try:
            data = native(os, "read")(self._reading, _PIPE_BYTES)
        except BlockingIOError:
            return []
        return list(dict.fromkeys(data.decode(errors="replace").splitlines()))


class PipeReports:
    """Calls ``send(dispatcher, lines)`` with the lines of a pipe, while the worker consumes."""

    def __init__(self, pipe: LinePipe, send: Callable[[Any, list[str]], None]) -> None:
        self._pipe = pipe
        self._send = send
        self._consumer: Any = None
        self._timer_entry: Any = None

    def start(self, consumer: Any) -> None:
        self._consumer = consumer
        self._timer_entry = consumer.timer.call_repeatedly(PIPE_READ_PERIOD_S, self._report)

    def stop(self) -> None:
        if self._timer_entry is not None:
            self._timer_entry.cancel()
            self._timer_entry = None
            self._report()

    def _report(self) -> None:
        if lines := self._pipe.read():
            self._send(self._consumer.event_dispatcher, lines)
