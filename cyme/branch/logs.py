"""Logs: one line a record, on standard error or in a file that logrotate may move.

A password should never reach a log call. The formatter masks what looks like one all the same,
because a foreign library's message or traceback may hold a URL that nobody here wrote.
"""

from __future__ import annotations

import logging
import os
import re
import stat
import sys
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from logging.handlers import WatchedFileHandler
from pathlib import Path
from types import TracebackType
from typing import Any, TextIO

from gevent.monkey import get_original

from cyme.errors import SettingsError
from cyme.urls import MASK, masked_in

logger = logging.getLogger(__name__)

#: Libraries that tell of every connection they open.
_CHATTY = ("amqp", "celery", "kombu", "peewee", "redis", "urllib3")

#: Where standard error is read more slowly than is logged, so many tries wait so long, in seconds.
WRITES_MAX = 10
WRITE_PERIOD_S = 0.01

#: gevent's own would let others run while a line is half written.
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
        return f"{_second(int(record.created))}.{int(record.msecs):03d}Z"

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


@lru_cache(maxsize=1)
def _second(since_epoch: int) -> str:
    return f"{datetime.fromtimestamp(since_epoch, UTC):%Y-%m-%dT%H:%M:%S}"


class StandardError(logging.StreamHandler[TextIO]):
    """Drops what nobody reads, as after Ctrl-S: to wait for that would hold up the whole branch."""

    def __init__(self) -> None:
        super().__init__(sys.stderr)
        self._descriptor = _opened_without_waiting(sys.stderr)
        self._dropped = 0

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record, if that can be done now."""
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
            except OSError:  # nobody is there any more
                return
            if not left or self._dropped:
                break
            _sleep(WRITE_PERIOD_S)
        self._dropped = self._dropped + 1 if left else 0

    def close(self) -> None:
        """Let go of the terminal, or of the pipe, whose reader may wait for its end."""
        super().close()
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None


def _opened_without_waiting(stream: TextIO) -> int | None:
    """Return a terminal or a pipe, opened so that no write waits; None for anything else.

    That cannot be changed of the stream itself, which other programs write to as well.
    """
    try:
        number = stream.fileno()
        if not (stream.isatty() or stat.S_ISFIFO(os.fstat(number).st_mode)):
            return None
        return os.open(f"/proc/self/fd/{number}", os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY)
    except (OSError, ValueError):
        return None


class BranchLogFile(WatchedFileHandler):
    """Follows a file that was moved, and writes to standard error what the file does not take.

    Where no other can be opened the base class raises out of every call that logs, which would end
    the greenlet.
    """

    def emit(self, record: logging.LogRecord) -> None:
        """Write a record."""
        try:
            super().emit(record)
        except OSError:
            self.handleError(record)

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - the base class names it
        """Write a record elsewhere, unless it is what is wrong."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handleError(record)
            return
        with suppress(OSError):  # nobody reads that either
            sys.stderr.write(f"{self.format(record)}\n")


def _printable(text: str) -> str:
    """Return ``text`` with escapes for what would end a line or order a terminal about."""
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() or character == "\t" else repr(character)[1:-1]
        for character in text
    )


def without_secrets(text: str) -> str:
    """Return ``text`` with the passwords of URLs and Cyme's tokens replaced by asterisks."""
    text = masked_in(text)
    return _TOKEN.sub(rf"\g<1>{MASK}", text) if "cyme_" in text else text


def log_to_stderr(level: str) -> None:
    """Send the records of ``level`` and above to standard error."""
    _replace_handlers(StandardError())
    logging.getLogger().setLevel(level)
    for name in _CHATTY:
        logging.getLogger(name).setLevel(max(logging.WARNING, logging.getLogger().level))
    # No line shows where it was made, so logging need not find out ("Optimization" in its HOWTO).
    logging._srcfile = None  # noqa: SLF001 - the documented switch
    logging.logThreads = logging.logProcesses = logging.logMultiprocessing = False
    logging.captureWarnings(capture=True)


def log_to_file(path: Path) -> None:
    """Send what goes to standard error so far to a file, readable for its owner alone."""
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
    """Open the log file anew if it was moved; tell whether the log goes to a file at all."""
    for handler in _files():
        handler.acquire()
        try:
            with suppress(OSError):  # the next record tries again
                handler.reopenIfNeeded()
        finally:
            handler.release()
    return goes_to_file()


def rotate(bytes_max: int, kept: int) -> None:
    """Begin another log file if this one is larger; ``<name>.1`` is the latest of those kept."""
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
    """Have the tracebacks of greenlets that nobody waits for logged instead of printed."""

    def log(
        context: object,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        # Of a thread, gevent tells the hub what it also raises where the result is waited for.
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
