"""Reads the log of a worker: ``worker.log``, and the rotated ``worker.log.1`` and so on.

Laws:

* Reading changes nothing, and returns every line once, even if files are rotated meanwhile.
* Each read is bounded.
* Only the check for new lines runs in the event loop.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice, product
from pathlib import Path

from cyme.base.greenlets.threads import in_thread
from cyme.hosting.supervisor.celery_multi.log_patterns import marking
from cyme.hosting.supervisor.celery_multi.log_rotation import rotated
from cyme.hosting.supervisor.celery_multi.log_since import (
    LOG_FILE,
    LogFile,
    Start,
    noted_sizes,
    start_since,
)
from cyme.hosting.supervisor.celery_multi.worker_files import given_secrets
from cyme.models.names import check_name
from cyme.models.worker_log import (
    LINE_BYTES_MAX,
    LINES_MAX,
    NO_LOG,
    PIECE_BYTES_MAX,
    LogPiece,
    LogPosition,
)
from cyme.worker_protocol import task_logs
from cyme.worker_protocol.other_user import USER_DIR_PREFIX

#: At most this many files of a log are read, including the current one.
FILES_MAX = 101

_BLOCK_BYTES = 64 * 1024

#: At most this much of a file is searched for the last lines.
_LINES_BYTES_MAX = 64 * 1024 * 1024

#: The records of one task have at most this many bytes, from at most this many pieces.
_TASK_BYTES_MAX = 256 * 1024
_TASK_PIECES_MAX = 5_000

#: The number of attempts to open the files, which may be rotated meanwhile.
_TRIES = 5


_CUT = b" ... (cut here)"

_PLAIN = bytes(range(0x20, 0x7F)) + b"\t\n"

#: Control characters are escaped so that they cannot affect a terminal; tabs are harmless.
_ESCAPES = {
    **{code: f"\\x{code:02x}" for code in (*range(0x20), *range(0x7F, 0xA0)) if code != ord("\t")},
    0x2028: "\\u2028",
    0x2029: "\\u2029",
}


class WorkerLogFiles:
    """``cyme.controller.application.interfaces.WorkerLogs`` over the directories of the instances.

    Args:
        env: The environment of the program that searches for a pattern.
    """

    def __init__(self, directory: Path, env: Mapping[str, str] | None = None) -> None:
        self._directory = directory
        self._env = env or {}

    def begin(
        self, instance: str, *, lines: int | None, since: float | None, whole: bool
    ) -> LogPiece:
        directory = self._directory_of(instance)
        return in_thread(lambda: _begin(directory, lines, since, whole))

    def read(self, instance: str, position: LogPosition, *, whole: bool) -> LogPiece:
        directory = self._directory_of(instance)
        return in_thread(lambda: _read_on(directory, position, whole))

    def of_task(self, instance: str, uuid: str) -> Sequence[str]:
        directory = self._directory_of(instance)
        return in_thread(lambda: _records_of(directory, uuid))

    def secrets(self, instance: str) -> Sequence[str]:
        directory = self._directory_of(instance)
        return in_thread(lambda: given_secrets(directory))

    def has_more(self, instance: str, position: LogPosition | None) -> bool:
        try:
            status = (self._directory_of(instance) / LOG_FILE).stat()
        except OSError:
            return False
        if position is None:
            return True
        return (status.st_ino, status.st_size) != (position.inode, position.offset)

    def marking(
        self, pattern: str, *, ignores_case: bool
    ) -> contextlib.AbstractContextManager[Callable[[str], str]]:
        return marking(pattern, ignores_case=ignores_case, env=self._env)

    def _directory_of(self, instance: str) -> Path:
        return self._directory / check_name("instance", instance)


def _records_of(directory: Path, uuid: str) -> list[str]:
    """Return the last records of a task. ``print`` writes one record in several pieces."""
    records = [""]
    for piece in _pieces_of(directory, uuid):
        if records[-1].endswith("\n"):
            records.append("")
        records[-1] += piece
    kept: list[str] = []
    left = _TASK_BYTES_MAX
    for record in filter(None, reversed(records)):
        lines = record[: 2 * task_logs.PIECE_CHARS_MAX].removesuffix("\n").split("\n")
        text = "\n".join(line.removesuffix("\r").translate(_ESCAPES) for line in lines)
        data = text.encode(errors="replace")[: _TASK_BYTES_MAX - 1]
        if (left := left - len(data) - 1) < 0:
            break
        kept.append(data.decode(errors="ignore"))
    return kept[::-1]


def _pieces_of(directory: Path, uuid: str) -> Sequence[str]:
    mark = f"{json.dumps(uuid)} ".encode()
    lines: deque[bytes] = deque(maxlen=_TASK_PIECES_MAX)
    places = directory, *directory.glob(f"{USER_DIR_PREFIX}*")
    for place, name in product(places, (task_logs.OLDER_FILE, task_logs.FILE)):
        # The worker may run as another user, who must not lead the branch to other files.
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
        with (
            contextlib.suppress(OSError),
            os.fdopen(os.open(place / name, flags), "rb") as file,
        ):
            rest = b""
            for _ in range(2 * task_logs.FILE_BYTES_MAX // _TASK_BYTES_MAX):
                whole, _, rest = (rest + (file.read(_TASK_BYTES_MAX) or b"")).rpartition(b"\n")
                if mark in whole:
                    lines.extend(each for each in whole.split(b"\n") if each.startswith(mark))
    pieces = []
    for line in lines:
        with contextlib.suppress(ValueError):  # a full disk has cut it
            pieces.append(str(json.loads(line[len(mark) :])))
    return pieces


def _begin(directory: Path, lines: int | None, since: float | None, whole: bool) -> LogPiece:
    with _opened(directory) as files:
        if not files:
            return NO_LOG
        start = (0, 0)
        if since is not None:
            start = start_since(files, noted_sizes(directory), since)
        if lines is not None:
            start = max(start, _start_of_lines(files, min(lines, LINES_MAX), whole=whole))
        return _piece(files, start, whole=whole)


def _read_on(directory: Path, position: LogPosition, whole: bool) -> LogPiece:
    with _opened(directory) as files:
        if not files:
            return LogPiece(text=b"", position=position)
        for index, file in enumerate(files):
            if file.has(position):
                start = index, position.offset
                return _piece(files, start, in_line=position.in_line, whole=whole)
        return _piece(files, (0, 0), whole=whole, lost=True)


@contextlib.contextmanager
def _opened(directory: Path) -> Iterator[Sequence[LogFile]]:
    """Open the files of a log, the oldest first; none twice, and none left out between two."""
    with contextlib.ExitStack() as stack:
        files: Sequence[LogFile] = ()
        for _ in range(_TRIES):
            with contextlib.suppress(OSError):
                opened = [
                    LogFile.of(stack.enter_context(each.open("rb"))) for each in _paths(directory)
                ]
                # A file that was renamed meanwhile would be seen twice, or not at all.
                if [file.inode for file in opened] == [
                    each.stat().st_ino for each in _paths(directory)
                ]:
                    files = opened
                    break
            stack.close()
        yield files


def _paths(directory: Path) -> list[Path]:
    old = [f"{LOG_FILE}.{number}" for number in sorted(rotated(directory))[: FILES_MAX - 1][::-1]]
    return [each for name in (*old, LOG_FILE) if (each := directory / name).exists()]


# --- where to begin ------------------------------------------------------------------------------


def _start_of_lines(files: Sequence[LogFile], lines: int, *, whole: bool) -> Start:
    newest = files[-1]
    start = (len(files) - 1, newest.size)
    starts = (
        (index, offset)
        for index in reversed(range(len(files)))
        for offset in _line_starts(files[index])
    )
    if not whole and newest.size and newest.read(newest.size - 1, 1) != b"\n":
        start = next(starts)  # the last one is counted only once it has its end
    for start in islice(starts, lines):  # noqa: B007 - the last one counts
        pass
    return start


def _line_starts(file: LogFile) -> Iterator[int]:
    """Yield the offsets of a file's lines, the last first, within ``_LINES_BYTES_MAX``."""
    end = file.size - 1  # the end of the last line begins no other
    stop = max(0, end - _LINES_BYTES_MAX)
    while end > stop:
        begin = max(stop, end - _BLOCK_BYTES)
        block = file.read(begin, end - begin)
        at = len(block)
        while (at := block.rfind(b"\n", 0, at)) >= 0:
            yield begin + at + 1
        end = begin
    if file.size and not stop:
        yield 0


# --- a piece -------------------------------------------------------------------------------------


def _piece(
    files: Sequence[LogFile],
    start: Start,
    *,
    in_line: bool = False,
    whole: bool,
    lost: bool = False,
) -> LogPiece:
    """Return as many lines as fit in a piece from an offset on, all from one file."""
    index, offset = start
    while index < len(files) - 1 and offset >= files[index].size:
        index = index + 1
        offset = 0
        in_line = False
    file = files[index]
    later = files[index + 1 :]
    data = file.read(offset, min(PIECE_BYTES_MAX, file.size - offset))
    is_end = offset + len(data) >= file.size
    lines, used, in_line = _lines(data, in_line, ends=is_end and (whole or bool(later)))
    return LogPiece(
        text=_all_shown(lines),
        position=file.position(offset + used, in_line=in_line),
        read_bytes=used,
        left_bytes=file.size - offset - used + sum(each.size for each in later),
        lost=lost,
    )


def _lines(data: bytes, in_line: bool, *, ends: bool) -> tuple[list[bytes], int, bool]:
    """Return the lines in what was read, how many bytes they take, and whether the last was cut.

    With ``in_line``, the data begins inside a line that was cut. With ``ends``, the text after the
    last newline counts as a line.
    """
    begin = 0
    if in_line:
        begin = data.find(b"\n") + 1
        if not begin:
            return [], len(data), not ends
    end = data.rfind(b"\n") + 1
    lines = data[begin:end].split(b"\n")[:-1]
    rest = data[max(begin, end) :]
    if not rest:
        return lines, len(data), False
    if ends:
        return [*lines, rest], len(data), False
    if len(rest) > LINE_BYTES_MAX:
        return [*lines, rest], len(data), True
    return lines, len(data) - len(rest), False


def _all_shown(lines: Sequence[bytes]) -> bytes:
    text = b"\n".join([*lines, b""])
    # A search reads a whole log, and most pieces need no change.
    is_plain = (
        not text.translate(None, _PLAIN) and max(map(len, lines), default=0) <= LINE_BYTES_MAX
    )
    return text if is_plain else b"".join(map(_shown, lines))


def _shown(line: bytes) -> bytes:
    """Return a line as it may be shown: UTF-8, not too long, no control characters, ended."""
    bare = line.rstrip(b"\r\n")
    end = b"\n"
    if len(bare) > LINE_BYTES_MAX:
        bare = bare[:LINE_BYTES_MAX]
        end = _CUT + b"\n"
    text = bare.decode("utf-8", errors="replace")
    if not text.isprintable():
        text = text.translate(_ESCAPES)
    return text.encode("utf-8", errors="replace") + end
