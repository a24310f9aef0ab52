"""The terminal's lines of ``cyme dev``: its own notes, and the worker's log in short form."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from cyme.cli.session import CommandSession
from cyme.cli.text.clean import log_line
from cyme.cli.text.paint import Paint, state_paint
from cyme.worker_protocol.dev import WRITER

#: At most this much of the log is read at a time, so that a flood of lines delays no reload.
READ_BYTES_MAX: Final = 256 * 1024

_RECORD: Final = re.compile(r"\[\d{4}-\d\d-\d\d [\d:,]+: (\w+)/([^\]]*)\] ?(.*)")
_TASK_ID: Final = re.compile(r"\[[0-9a-f-]{36}\]")
_LIFE_OF_WORKER: Final = re.compile(
    r"\S+@\S+ ready\.|worker: Warm shutdown \(MainProcess\)|Requeuing undeliverable message .*"
    r"|The worker is forked from process \d+\.|The worker was not started: .*"
)
_FRAME: Final = re.compile(r' {2}File "([^"]*)"')
_OF_MACHINERY: Final = re.compile(
    r"^<frozen |/importlib/|-packages/(celery|click|kombu)/|/cyme/(inside|tasks)/"
)
_LEVEL_PAINTS: Final = {"WARNING": Paint.BUSY, "ERROR": Paint.BAD, "CRITICAL": Paint.BAD}
_LABEL_COLUMNS: Final = 8


class Transcript:
    """Writes lines to standard output, and follows the logs of workers."""

    def __init__(self, session: CommandSession) -> None:
        self._session = session
        self._awaited: set[Path] = set()
        self._logs: list[BinaryIO] = []
        self._is_in_hidden_frame = False

    def fact(self, label: str, text: str) -> None:
        """Write a line of the banner."""
        self._write(f"{self._session.painted(f'{label:12}', Paint.BOLD)} {log_line(text)}")

    def note(self, text: str, paint: Paint = Paint.CYAN) -> None:
        """Write a line of the command itself."""
        self._stamped("cyme", paint, self._session.painted(log_line(text), paint))

    def add(self, log: Path) -> None:
        """Follow a log from its creation until its deletion."""
        self._awaited.add(log)

    def close(self) -> None:
        for log in self._logs:
            log.close()

    def follow(self) -> None:
        """Write the lines that workers have logged since the previous call."""
        for path in list(self._awaited):
            with suppress(FileNotFoundError):
                self._logs.append(path.open("rb", buffering=0))
                self._awaited.remove(path)
        for log in list(self._logs):
            is_deleted = not os.fstat(log.fileno()).st_nlink
            if not self._read(log) and is_deleted:
                self._logs.remove(log)
                log.close()

    def _read(self, log: BinaryIO) -> bool:
        """Write the next whole lines of a log, and return whether it had any."""
        new = log.read(READ_BYTES_MAX)
        whole = new.rfind(b"\n") + 1
        size = len(new) if not whole and len(new) == READ_BYTES_MAX else whole
        log.seek(size - len(new), os.SEEK_CUR)
        self.show(new[:size].decode(errors="replace").splitlines())
        return size > 0

    def show(self, lines: Sequence[str]) -> None:
        """Write lines of a log, or of a traceback."""
        for line in map(log_line, lines):
            record = _RECORD.fullmatch(line)
            text = record[3] if record else line
            if self._is_machinery(line) or not text.strip() or _LIFE_OF_WORKER.fullmatch(text):
                continue
            if record is None:
                self._write(line)
            elif record[2] == WRITER:
                state, _, call = text.partition(" ")
                self._stamped(state, state_paint(state), call)
            else:
                paint = _LEVEL_PAINTS.get(record[1], Paint.FAINT)
                self._stamped(record[1].lower(), paint, _TASK_ID.sub("", text, count=1))

    def _is_machinery(self, line: str) -> bool:
        """Return whether a line belongs to a frame of Celery, of Cyme or of Python's importer."""
        if frame := _FRAME.match(line):
            self._is_in_hidden_frame = _OF_MACHINERY.search(frame[1]) is not None
        elif not line.startswith("    "):
            self._is_in_hidden_frame = False
        return self._is_in_hidden_frame

    def _stamped(self, label: str, paint: Paint | None, text: str) -> None:
        # Django sets the worker's time zone, so the times in the log may not be the user's.
        painted = self._session.painted
        clock = painted(time.strftime("%H:%M:%S"), Paint.FAINT)
        self._write(f"{clock} {painted(f'{label:{_LABEL_COLUMNS}}', paint)} {text}")

    def _write(self, line: str) -> None:
        self._session.out(line)
        self._session.flush()
