"""Logs: one line a record, on standard error or in a file that logrotate may move.

A password should never reach a log call. The formatter still masks anything that looks like one,
because a library's message or traceback may contain a URL.
"""

from __future__ import annotations

import logging
import os
import re
import stat
import sys
from contextlib import suppress
from datetime import UTC, datetime
from logging.handlers import WatchedFileHandler
from pathlib import Path
from types import TracebackType
from typing import Any, TextIO

from gevent.monkey import get_original

from cyme.base.text.urls import MASK, masked_in
from cyme.errors import SettingsError
from cyme.worker_protocol import system

logger = logging.getLogger(__name__)

#: Libraries that log every connection they open.
_CHATTY = ("amqp", "celery", "kombu", "peewee", "redis", "urllib3")

#: If standard error is full, a write is tried this many times, with this pause in seconds.
WRITES_MAX = 10
WRITE_PERIOD_S = 0.01

#: The unpatched sleep. gevent's would run other greenlets while a line is half written.
_sleep: Any = get_original("time", "sleep")

_TOKEN = re.compile(r"\b(cyme_[a-z]_)[A-Za-z0-9_-]{20,}")


class LineFormatter(logging.Formatter):
    """Writes a record as one line, and the lines of a traceback, indented, under it."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(name)s: %(message)s")

    def formatTime(  # noqa: N802 - the base class names it
        self,
        record: logging.LogRecord,
        datefmt: str | None = None,  # noqa: ARG002 - the base class's signature
    ) -> str:
        """Return when the record was made, in ISO 8601 and UTC as in the API's replies."""
        made = datetime.fromtimestamp(record.created, UTC)
        return f"{made:%Y-%m-%dT%H:%M:%S}.{int(record.msecs):03d}Z"

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as text, without anything that looks like a secret."""
        record.message = record.getMessage()
        record.asctime = self.formatTime(record, self.datefmt)
        lines = [self.formatMessage(record)]
        if record.exc_info:
            lines += self.formatException(record.exc_info).splitlines()
        if record.stack_info:
            lines += self.formatStack(record.stack_info).splitlines()
        return without_secrets("\n    ".join(map(_printable, lines)))


class StandardError(logging.StreamHandler[TextIO]):
    """Drops records while standard error is blocked, as after Ctrl-S, so the branch keeps going."""

    def __init__(self) -> None:
        super().__init__(sys.stderr)
        self._descriptor = _opened_without_waiting(sys.stderr)
        self._dropped = 0

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record, or drop it if the stream stays blocked."""
        if self._descriptor is None:
            super().emit(record)
            return
        lost = f"\n{self._dropped} records were dropped, as nobody read them\n"
        text = f"{lost if self._dropped else ''}{self.format(record)}\n"
        left = text.encode(errors="backslashreplace")
        for _ in range(WRITES_MAX):
            try:
                left = left[os.write(self._descriptor, left) :]
            except BlockingIOError:
                pass
            except OSError:  # the reader is gone
                return
            if not left or self._dropped:
                break
            _sleep(WRITE_PERIOD_S)
        self._dropped = self._dropped + 1 if left else 0

    def close(self) -> None:
        """Close the terminal or pipe, because its reader may be waiting for the end of file."""
        super().close()
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None


def _opened_without_waiting(stream: TextIO) -> int | None:
    """Reopen a terminal or a pipe as non-blocking; return None for other streams.

    The stream itself must stay blocking, because other programs share it.
    """
    try:
        number = stream.fileno()
        if not (stream.isatty() or stat.S_ISFIFO(os.fstat(number).st_mode)):
            return None
        return system.reopen(number, os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY)
    except (OSError, ValueError):
        return None


class BranchLogFile(WatchedFileHandler):
    """Reopens a log file that was moved, and falls back to standard error if a write fails.

    If the file cannot be reopened, the base class raises from every log call, which would end the
    calling greenlet.
    """

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record."""
        try:
            super().emit(record)
        except OSError:
            self.handleError(record)

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - the base class names it
        """Write the record to standard error, unless the record itself caused the error."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handleError(record)
            return
        with suppress(OSError):  # standard error is closed too
            sys.stderr.write(f"{self.format(record)}\n")


def _printable(text: str) -> str:
    """Return ``text`` with line breaks and terminal control characters escaped."""
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() or character == "\t" else repr(character)[1:-1]
        for character in text
    )


def without_secrets(text: str) -> str:
    """Return ``text`` with the passwords of URLs and Cyme's tokens replaced by asterisks."""
    return _TOKEN.sub(rf"\g<1>{MASK}", masked_in(text))


def log_to_stderr(level: str) -> None:
    """Send the records of ``level`` and above to standard error."""
    _replace_handlers(StandardError())
    logging.getLogger().setLevel(level)
    for name in _CHATTY:
        logging.getLogger(name).setLevel(max(logging.WARNING, logging.getLogger().level))
    logging.captureWarnings(capture=True)


def log_to_file(path: Path) -> None:
    """Send the log to a file instead of standard error. A new file is private."""
    try:
        path.touch(mode=0o600, exist_ok=True)
        handler = BranchLogFile(path, encoding="utf-8", errors="backslashreplace")
    except OSError as exc:
        raise SettingsError(
            f"--logfile: {path} cannot be written ({exc.strerror or exc}). Name a file in a "
            "directory that exists and that this user may write to."
        ) from exc
    _replace_handlers(handler)


def reopen() -> bool:
    """Reopen the log file if it was moved; return whether the log goes to a file."""
    for handler in _files():
        handler.acquire()
        try:
            with suppress(OSError):  # the next record tries again
                handler.reopenIfNeeded()
        finally:
            handler.release()
    return goes_to_file()


def rotate(bytes_max: int, kept: int) -> None:
    """Rotate the log file if it exceeds ``bytes_max``; ``<name>.1`` is the newest old file."""
    for handler in _files():
        path = Path(handler.baseFilename)
        try:
            if not path.is_file() or path.stat().st_size <= bytes_max:
                continue
            for number in range(kept - 1, 0, -1):
                with suppress(FileNotFoundError):
                    _numbered(path, number).rename(_numbered(path, number + 1))
            path.rename(_numbered(path, 1))
            path.touch(mode=0o600)
        except OSError as exc:
            logger.warning("the log %s cannot be rotated: %s", path, exc)
    reopen()


def _numbered(path: Path, number: int) -> Path:
    return path.with_name(f"{path.name}.{number}")


def goes_to_file() -> bool:
    return bool(_files())


def log_failures_of_greenlets(hub: Any) -> None:
    """Log the unhandled errors of greenlets, instead of printing them."""

    def log(
        context: object,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # gevent reports a thread's error here, but also raises it in the waiting greenlet.
        level = logging.DEBUG if isinstance(context, tuple) else logging.ERROR
        exc_info = None if kind is None or error is None else (kind, error, traceback)
        logger.log(level, "%r failed", context, exc_info=exc_info)

    hub.print_exception = log


def _files() -> list[WatchedFileHandler]:
    return [each for each in logging.getLogger().handlers if isinstance(each, WatchedFileHandler)]


def _replace_handlers(handler: logging.Handler) -> None:
    handler.setFormatter(LineFormatter())
    root = logging.getLogger()
    for former in list(root.handlers):
        root.removeHandler(former)
        former.close()
    root.addHandler(handler)
