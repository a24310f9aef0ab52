"""The port ``LocalChannels``, on the directories of ``cyme.worker_protocol.local_channel``."""

from __future__ import annotations

import json
import os
import re
import stat
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from gevent import socket

from cyme.base.greenlets.gather import for_all
from cyme.base.greenlets.threads import in_thread
from cyme.base.text.decoding import storable
from cyme.brokers.relay import Command
from cyme.errors import InvalidRequest
from cyme.worker_protocol import linux
from cyme.worker_protocol.local_channel import (
    CONTROL,
    DEATHS,
    EVENTS,
    FAILED,
    FILE_BYTES_MAX,
    REJECTED,
    RESULTS,
)
from cyme.worker_protocol.sockets import socket_address, socket_name

ANSWER_BYTES_MAX: Final = 16 * 1024 * 1024
WORKERS_MAX: Final = 1_000

#: One call returns at most this many files.
FILES_MAX: Final = 200

#: A file of events that is too large for a reply is read up to this size, and its texts are cut.
EVENT_BYTES_MAX: Final = 64 * 1024 * 1024
EVENT_TEXT_CHARS_MAX: Final = 10_000

DAY_S: Final = 86_400.0
#: How long the files of each folder are kept, in seconds. SQS keeps a message for up to 14 days,
#: and hides it for up to half a day.
FOLDER_RETENTION_S: Final = {
    DEATHS: 14 * DAY_S,
    EVENTS: 7 * DAY_S,
    FAILED: 7 * DAY_S,
    REJECTED: DAY_S,
    RESULTS: DAY_S / 24,
}
PRUNE_PERIOD_S: Final = 600.0

_NAME: Final = re.compile(r"[^./\0][^/\0]{0,254}")


class ChannelDirectories:
    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def ask(
        self, channel: str, nodes: Sequence[str] | None, commands: Sequence[Command], wait_s: float
    ) -> Mapping[str, Sequence[object]]:
        names = self.names(channel, CONTROL) if nodes is None else list(map(socket_name, nodes))
        request = json.dumps({"commands": commands, "until": time.monotonic() + wait_s}) + "\n"
        directory = str(self._path(channel))

        def ask(name: str) -> tuple[str, Sequence[object]] | None:
            with suppress(OSError, ValueError), socket.socket(socket.AF_UNIX) as line:
                with socket_address(directory, name) as address:
                    line.connect(address)
                if _is_foreign(line, Path(directory, CONTROL)):
                    return None
                line.sendall(request.encode())
                with line.makefile("rb") as lines:
                    node, answers = json.loads(lines.readline(ANSWER_BYTES_MAX))
                return node, answers
            return None

        answers = for_all(names, ask, at_once_max=WORKERS_MAX, timeout_s=wait_s)
        return dict(filter(None, answers.values()))

    def names(self, channel: str, folder: str) -> Sequence[str]:
        path = self._path(channel, folder)
        return in_thread(lambda: _names_in(path))

    def read(self, channel: str, folder: str, names: Sequence[str] | None) -> Mapping[str, bytes]:
        path = self._path(channel, folder, *names or (), depth=2)
        return in_thread(lambda: _read(path, _names_in(path) if names is None else names))

    def remove(self, channel: str, folder: str, names: Collection[str]) -> None:
        path = self._path(channel, folder, *names, depth=2)

        def remove() -> None:
            for name in names:
                with suppress(OSError):
                    (path / name).unlink()

        in_thread(remove)

    def prune(self) -> None:
        """Remove old files, and the sockets on which no worker has listened for a day."""
        in_thread(self._prune_files)
        for path in in_thread(lambda: list(self._directory.glob(f"*/{CONTROL}/*"))):
            with suppress(OSError), socket.socket(socket.AF_UNIX) as line:
                line.settimeout(1.0)
                try:
                    with socket_address(str(path.parent.parent), path.name) as address:
                        line.connect(address)
                except ConnectionRefusedError:
                    _remove_if_older(path, DAY_S)

    def _prune_files(self) -> None:
        for folder, kept_s in FOLDER_RETENTION_S.items():
            for path in self._directory.glob(f"*/{folder}/*"):
                _remove_if_older(path, kept_s)

    def _path(self, *names: str, depth: int | None = None) -> Path:
        """Return the path of the first names. All are checked, as other branches may send them."""
        if not all(map(_NAME.fullmatch, names)):
            raise InvalidRequest("A name in a local channel must be that of a file.")
        return self._directory.joinpath(*names[:depth])


def open_plain(path: Path, mode: str) -> IO[bytes]:
    """Open a file of a worker. Another user must not lead the branch to a link or a pipe."""

    def opener(name: str, flags: int) -> int:
        descriptor = os.open(name, flags | os.O_NOFOLLOW | os.O_NONBLOCK, 0o666)
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            os.close(descriptor)
            raise OSError(f"{name} is no plain file")
        return descriptor

    return open(path, mode, opener=opener)


def _names_in(path: Path) -> list[str]:
    try:
        return sorted(filter(_NAME.fullmatch, os.listdir(path)))  # noqa: PTH208 - only the names
    except OSError:
        return []


def _read(path: Path, names: Sequence[str]) -> dict[str, bytes]:
    contents: dict[str, bytes] = {}
    left = FILE_BYTES_MAX
    for name in names:
        with suppress(OSError), open_plain(path / name, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
            if (len(data) > left and contents) or len(contents) == FILES_MAX:
                break
            if len(data) > left:
                data = _shortened(data + file.read(EVENT_BYTES_MAX))
            contents[name] = data if len(data) <= left else b""
            left -= len(data)
    return contents


def _is_foreign(line: socket.socket, folder: Path) -> bool:
    """Return whether a link in the folder of another user has led to a third user's socket."""
    owner = folder.stat().st_uid
    return owner != os.geteuid() and linux.peer_user(line) not in {owner, os.geteuid()}


def _shortened(data: bytes) -> bytes:
    """Cut the long texts in a file of events, so that the file fits into a reply."""
    try:
        return json.dumps(storable(json.loads(data), EVENT_TEXT_CHARS_MAX)).encode()
    except (ValueError, RecursionError):
        return data


def _remove_if_older(path: Path, age_s: float) -> None:
    with suppress(OSError):
        if time.time() - path.stat().st_mtime > age_s:
            path.unlink()
