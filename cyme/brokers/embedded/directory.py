"""The directory of the embedded broker: its address, files, two locks and processes."""

from __future__ import annotations

import fcntl
import os
import random
import secrets
import socket
import stat
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

import msgspec
import psutil

from cyme.brokers.embedded.idle import HOST, LOCK, RENDEZVOUS, WATCHED, held
from cyme.errors import EmbeddedBrokerFailed
from cyme.store.files import replace_file

BROKER_DATABASE = 0
RESULTS_DATABASE = 1

#: The ports to choose from. They are below the kernel's ephemeral range. A client that retries a
#: closed port in that range can connect to itself, and the server then cannot get its port back.
PORTS = range(21000, 25000)
PORTS_TRIED_MAX = 64
#: The number of former URLs to keep.
FORMER_MAX = 8

LOG_BYTES_MAX = 1 << 20
TAIL_LINES_MAX = 10

# Every client that may send tasks knows the password. So disable the commands that could expose the
# server to the network, make it connect elsewhere, load code, crash it or lock others out.
_FORBIDDEN = ("ACL", "CONFIG", "DEBUG", "MIGRATE", "MODULE", "REPLICAOF", "SLAVEOF")

# Two databases have the messages and the results. The others can keep apps apart.
_SETTINGS = """\
bind {host}
port {port}
protected-mode yes
requirepass {password}
daemonize no
databases 16
dir ./
logfile broker.log
appendonly yes
appendfsync everysec
save ""
maxmemory-policy noeviction
"""


class Rendezvous(msgspec.Struct, frozen=True):
    """The server's loopback address, whether or not it runs. Stored in ``broker.json``.

    Attributes:
        program: The program that was last started.
        former: The server's URLs before it had to move, oldest first.
    """

    port: int
    password: str
    program: str
    former: tuple[str, ...] = ()

    def url(self, database: int) -> str:
        """Return the URL of one of its databases, password included."""
        return f"redis://:{self.password}@{HOST}:{self.port}/{database}"

    def moved(self) -> Rendezvous:
        """Return a new address for the server.

        The password changes with the port, because every worker that tried to reconnect has sent
        the old password to the program that took the port.
        """
        return msgspec.structs.replace(
            self,
            port=_free_port(),
            password=secrets.token_urlsafe(32),
            former=(*self.former, self.url(BROKER_DATABASE))[-FORMER_MAX:],
        )

    def __repr__(self) -> str:
        return f"Rendezvous(port={self.port}, program={self.program!r})"


def new_rendezvous(program: Path) -> Rendezvous:
    """Return the first address for a new server."""
    return Rendezvous(_free_port(), secrets.token_urlsafe(32), str(program))


def is_free(port: int) -> bool:
    """Whether a server can listen on the port."""
    with socket.socket() as probe:
        # As in the server: its own closed connections do not make the port busy.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
        return True


def _free_port() -> int:
    for port in random.SystemRandom().sample(PORTS, PORTS_TRIED_MAX):
        if is_free(port):
            return port
    raise EmbeddedBrokerFailed(
        f"No port from {PORTS.start} to {PORTS.stop - 1} seems free for the embedded broker on "
        f"{HOST}. Name a broker by its URL instead."
    )


class BrokerDirectory:
    """The directory of one embedded broker. ``locked`` creates it.

    Every method may raise ``OSError``, or ``EmbeddedBrokerFailed`` if another process holds a lock
    until the deadline.
    """

    def __init__(self, path: Path) -> None:
        self.path = path.absolute()
        self.settings = self.path / "broker.conf"
        self.log = self.path / "broker.log"
        self._rendezvous = self.path / RENDEZVOUS
        self._lock = self.path / LOCK
        self._life = self.path / "broker.alive"

    @contextmanager
    def locked(self, deadline: float) -> Iterator[None]:
        """Hold the lock that guards starting and stopping the server."""
        self._make_private()
        with _taken(self._lock, deadline):
            yield

    def life(self, deadline: float) -> AbstractContextManager[int]:
        """Hold the server's lock, and yield its descriptor for the server to inherit."""
        return _taken(self._life, deadline)

    def lives(self) -> bool:
        """Whether a server, or a fork of it, holds the server's lock."""
        return _is_held(self._life)

    def is_watched(self) -> bool:
        """Whether a watcher process (``idle``) is running."""
        return _is_held(self.path / WATCHED)

    def processes(self) -> list[psutil.Process]:
        """Return the server and its forks: they run in the directory and hold its lock."""
        processes = []
        for process in psutil.process_iter(["cwd"]):
            if process.info["cwd"] == str(self.path):
                with suppress(psutil.Error):
                    if any(file.path == str(self._life) for file in process.open_files()):
                        processes.append(process)
        return processes

    def rendezvous(self) -> Rendezvous | None:
        """Return the server's address, or None if its file is missing or damaged."""
        try:
            return msgspec.json.decode(self._rendezvous.read_bytes(), type=Rendezvous)
        except (FileNotFoundError, msgspec.DecodeError, UnicodeDecodeError):
            return None

    def _make_private(self) -> None:
        """Create the directory with access for its owner only. Raises if another user owns it."""
        # By itself mkdir would leave the modes of parents to the umask.
        for directory in (*reversed(self.path.parents), self.path):
            directory.mkdir(mode=0o700, exist_ok=True)
        status = self.path.lstat()
        if not stat.S_ISDIR(status.st_mode):
            raise NotADirectoryError("it is a symbolic link")
        if status.st_uid != os.geteuid():
            raise PermissionError(
                f"it belongs to uid {status.st_uid}, and the branch runs as {os.geteuid()}"
            )
        self.path.chmod(0o700)

    def settle(self, rendezvous: Rendezvous) -> None:
        """Save the server's address, and write its configuration file."""
        replace_file(self._rendezvous, msgspec.json.encode(rendezvous).decode())
        settings = _SETTINGS.format(host=HOST, port=rendezvous.port, password=rendezvous.password)
        settings += "".join(f'rename-command {command} ""\n' for command in _FORBIDDEN)
        replace_file(self.settings, settings)

    def open_log(self) -> BinaryIO:
        """Open the log for a new process. A large log is rotated first."""
        if self.log.exists() and self.log.stat().st_size > LOG_BYTES_MAX:
            self.log.replace(self.log.with_suffix(".log.1"))
        self.log.touch(0o600)
        return self.log.open("ab")

    def log_tail(self) -> str:
        """Return a sentence that ends with the last lines of the log."""
        lines = self.log.read_text(errors="replace").splitlines() if self.log.exists() else []
        if not lines:
            return f"Its log {self.log} is empty."
        return "\n".join([f"Its log {self.log} ends:", *lines[-TAIL_LINES_MAX:]])


def _is_held(path: Path) -> bool:
    """Whether a process holds an exclusive lock on a file."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
    except FileNotFoundError:
        return False
    try:
        # Shared, so that two concurrent checks do not mistake each other for the holder.
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False


@contextmanager
def _taken(path: Path, deadline: float) -> Iterator[int]:
    with held(path, deadline) as lock:
        if lock is None:
            raise EmbeddedBrokerFailed(
                "Another branch is starting or stopping the embedded broker and has not "
                "finished in time. Try again; 'cyme-branch broker status' shows its state."
            )
        yield lock
