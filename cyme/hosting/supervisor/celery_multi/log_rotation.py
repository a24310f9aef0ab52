"""Keeps the log of a worker complete and small.

A worker's direct output (its banner, its last words, what libraries print) goes to ``worker.out``.
The process keeps that file open, so it cannot be rotated. Every few seconds the branch appends the
new part to ``worker.log``, so that one file has everything. ``worker.out.read`` records how much
was copied. The branch empties ``worker.out`` when it has grown large.

A large ``worker.log`` becomes ``worker.log.1``, and so on. A rename is enough, because Celery and
its pool processes reopen the log when its name leads to another file (``WatchedFileHandler``). All
workers of an instance share these files; ``worker.begin`` records where the current worker's lines
begin.
"""

from __future__ import annotations

import contextlib
import logging
import os
import shutil
import time
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

from msgspec import Struct

from cyme.hosting.supervisor.celery_multi.log_since import LOG_FILE, record_size
from cyme.hosting.supervisor.celery_multi.worker_files import SECRETS_FILE
from cyme.interpreter import as_user

logger = logging.getLogger(__name__)

OUTPUT_FILE = "worker.out"
_READ_FILE = "worker.out.read"
_BEGIN_FILE = "worker.begin"
_LEFT_FILE = "worker.left"
_NEXT_FILE = "worker.next"

#: The log of an instance that runs elsewhere by now is kept this long, in seconds.
LEFT_S = 7 * 24 * 3600.0

#: The output is emptied once it is larger.
OUTPUT_BYTES_MAX = 1024 * 1024

#: At most this much output is copied to the log at a time; the excess is dropped.
_ADDED_BYTES_MAX = 256 * 1024

#: An unfinished line is copied after this long without output, in seconds.
LINE_S = 1.0

#: A worker starts only if this much can be written. On a full disk it would exit at once, and could
#: not log why.
_ROOM_BYTES = 64 * 1024

#: This much of each file is read for its last lines.
_TAIL_BYTES = 64 * 1024

_READ_CHARS_MAX = 20
_APPEND = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC


class LogLimits(Struct, frozen=True, kw_only=True):
    bytes_max: int = 10 * 1024 * 1024  # the size above which a log is rotated; 0 for never
    kept: int = 5  # the number of rotated files to keep


def tend(directory: Path, limits: LogLimits) -> None:
    """Append a worker's direct output to its log, and rotate the log if it is too large.

    Raises:
        OSError: That cannot be written.
    """
    with contextlib.suppress(FileNotFoundError):
        if time.time() - (directory / _LEFT_FILE).stat().st_mtime > LEFT_S:
            shutil.rmtree(directory, ignore_errors=True)
        return
    with contextlib.suppress(FileNotFoundError):  # it never ran, or was deleted at this moment
        _add_output(directory, is_written=True)
        record_size(directory)
        if limits.bytes_max and (directory / LOG_FILE).stat().st_size > limits.bytes_max:
            _rotate(directory, limits.kept)
            logger.debug("rotated %s", directory / LOG_FILE)


def leave_log(directory: Path) -> None:
    """Remove all files of a worker but its log, kept for ``LEFT_S`` or until the next one."""
    try:
        _add_output(directory)
        if not (directory / LOG_FILE).exists():
            shutil.rmtree(directory, ignore_errors=True)
            return
        for path in directory.iterdir():
            if path.is_dir() and not path.is_symlink():  # that of a worker with --uid
                shutil.rmtree(path)
            elif not path.name.startswith((LOG_FILE, SECRETS_FILE)):
                path.unlink()
        (directory / _LEFT_FILE).touch(mode=0o600)
    except OSError as exc:
        logger.warning("the files of %s cannot be removed: %s", directory.name, exc)


def _rotate(directory: Path, kept: int) -> None:
    """Rename the files of a log, the oldest first, so that no rename overwrites a file."""
    for number in sorted(rotated(directory), reverse=True):
        if number >= kept:
            (directory / f"{LOG_FILE}.{number}").unlink(missing_ok=True)
        else:
            (directory / f"{LOG_FILE}.{number}").rename(directory / f"{LOG_FILE}.{number + 1}")
    log = directory / LOG_FILE
    first = directory / f"{LOG_FILE}.1"
    owner = log.stat().st_uid
    if owner != os.geteuid() and as_user.may_change_user():
        # A worker of another user cannot create its log, so the name must never be missing.
        fresh = directory / _NEXT_FILE
        fresh.touch(mode=0o600)
        os.chown(fresh, owner, -1)
        first.hardlink_to(log)
        fresh.replace(log)
    else:
        log.rename(first)
        _append_to_log(directory)


def rotated(directory: Path) -> list[int]:
    """Return the numbers of a worker's rotated log files, in no order."""
    numbers = []
    with contextlib.suppress(OSError), os.scandir(directory) as entries:
        for entry in entries:
            number = entry.name.removeprefix(f"{LOG_FILE}.")
            if number != entry.name and number.isascii() and number.isdigit():
                numbers.append(int(number))
    return numbers


def _append_to_log(directory: Path, lines: bytes = b"") -> None:
    """Append to a worker's log. A missing log is created, readable only by its owner."""
    with os.fdopen(os.open(directory / LOG_FILE, _APPEND, 0o600), "wb", buffering=0) as log:
        if lines:  # one write, so that it does not mix with the worker's lines
            log.write(lines if lines.endswith(b"\n") else lines + b"\n")


def add_line(directory: Path, text: str) -> None:
    """Add a line of Cyme's own to a worker's log, as Celery writes its lines."""
    now = datetime.now()  # noqa: DTZ005 - the local time, as in the lines beside it
    moment = f"{now:%Y-%m-%d %H:%M:%S},{now.microsecond // 1000:03}"
    line = f"[{moment}: ERROR/cyme] {' '.join(text.split())}"
    _append_to_log(directory, line.encode(errors="replace"))


# --- direct output -------------------------------------------------------------------------------


def open_output(directory: Path) -> int:
    """Return a descriptor of an empty ``worker.out``, after saving its content in the log."""
    _add_output(directory)
    _append_to_log(directory)
    log = (directory / LOG_FILE).stat()
    (directory / _BEGIN_FILE).write_text(f"{log.st_ino} {log.st_size}", encoding="ascii")
    for name in (_READ_FILE, _LEFT_FILE):
        (directory / name).unlink(missing_ok=True)
    descriptor = os.open(directory / OUTPUT_FILE, _APPEND | os.O_TRUNC, 0o600)
    try:
        left = _ROOM_BYTES
        try:
            while left:
                left -= os.write(descriptor, bytes(left))
        finally:  # otherwise the test bytes would count as the worker's output
            os.ftruncate(descriptor, 0)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _add_output(directory: Path, *, is_written: bool = False) -> None:
    """Copy new output to the log; only whole lines while the worker is printing."""
    path = directory / OUTPUT_FILE
    try:
        size = path.stat().st_size
    except FileNotFoundError:
        return
    done = _read_so_far(directory, size)
    if done < size:
        new = _read(path, done, size)
        whole = new.rfind(b"\n") + 1
        if is_written and whole and time.time() - path.stat().st_mtime < LINE_S:
            size -= len(new) - whole
            new = new[:whole]
        _append_to_log(directory, new)
        (directory / _READ_FILE).write_text(str(size), encoding="ascii")
    if size > OUTPUT_BYTES_MAX and path.stat().st_size == size:
        os.truncate(path, 0)
        (directory / _READ_FILE).write_text("0", encoding="ascii")


def _read(path: Path, begin: int, end: int) -> bytes:
    with path.open("rb") as file:
        file.seek(max(begin, end - _ADDED_BYTES_MAX))
        return file.read(min(end - begin, _ADDED_BYTES_MAX))


def _read_so_far(directory: Path, size: int) -> int:
    """Return how many bytes of the output were copied; 0 if it was emptied since."""
    try:
        done = int((directory / _READ_FILE).read_text(encoding="ascii")[:_READ_CHARS_MAX])
    except (OSError, ValueError):
        return 0
    return done if 0 <= done <= size else 0


# --- the last lines ------------------------------------------------------------------------------


def tail(directory: Path, lines_max: int) -> Sequence[str]:
    """Return the last lines of a worker's log since its start, including its direct output."""
    if lines_max <= 0:
        return ()
    inode, size = _log_begin(directory)
    lines: list[str] = []
    for name in (f"{LOG_FILE}.1", LOG_FILE):
        with contextlib.suppress(OSError), (directory / name).open("rb") as log:
            file_stat = os.fstat(log.fileno())
            begin = 0
            if file_stat.st_ino == inode:
                lines.clear()
                begin = size if size <= file_stat.st_size else 0
            log.seek(max(begin, file_stat.st_size - _TAIL_BYTES))
            lines += log.read(_TAIL_BYTES).decode(errors="replace").splitlines()
    with contextlib.suppress(OSError):  # output that is not in the log yet
        path = directory / OUTPUT_FILE
        size = path.stat().st_size
        new = _read(path, _read_so_far(directory, size), size)
        lines += new.decode(errors="replace").splitlines()
    return tuple(lines[-lines_max:])


def _log_begin(directory: Path) -> tuple[int, int]:
    """Return the inode and the offset at which the current worker's log begins."""
    try:
        inode, size = (directory / _BEGIN_FILE).read_text(encoding="ascii").split()
        return int(inode), int(size)
    except (OSError, ValueError):
        return 0, 0
