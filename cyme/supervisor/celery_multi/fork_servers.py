"""The fork servers of a branch. ``cyme.inside.programs.fork_server`` describes the protocol.

Laws:

* one server forks only workers that have the same interpreter, directory, variables and options;
* a server forks nothing after its code has changed, or for a restart that was requested after it
  began to load;
* a server ends ``LIFE_S`` after it has loaded, when no instance uses it, and with its branch;
* the end of a server affects no worker;
* a server that fails to load or to fork leads to a cold start, and never to a failed one.
"""

from __future__ import annotations

import json
import logging
import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import gevent
from gevent import socket
from gevent.event import Event
from gevent.pool import Group

from cyme.application.environment import MARKER, command_line
from cyme.errors import WorkerStartFailed
from cyme.inside.programs.fork_server import FLAG, RESERVE, TITLE_BYTES_MAX
from cyme.interpreter.children import Child, inherit_orphans, output_file
from cyme.interpreter.programs import Interpreter, Program
from cyme.models.workers import CodeVersion, Launch
from cyme.text.masking import masked_text, secrets_of

logger = logging.getLogger(__name__)

#: A server ends this many seconds after it has loaded. That frees its memory, and limits the age of
#: the data that an application reads as it is imported.
LIFE_S = 600.0
SERVERS_MAX = 16
FORK_TIMEOUT_S = 10.0
#: One start tries at most this many servers.
ATTEMPTS_MAX = 3
REASON_CHARS_MAX = 500

#: These differ between the workers of one server. Celery reads them after the imports.
_OWN_OPTIONS = frozenset(
    {"-n", "-Q", "--autoscale", "--concurrency", "--logfile", "--pidfile", "--statedb"}
)
_OWN_VARIABLES = frozenset({"CYME_QUEUES"})
#: The marker of a worker is at most this much longer than the directory of all workers.
_MARKER_EXTRA_BYTES = 256


class NotForked(Exception):
    """The worker needs a cold start; the message explains why."""


class _Unusable(NotForked):
    """A server cannot fork any more, but a new one may."""


@dataclass(frozen=True, slots=True)
class _Shared:
    """The part of a launch that all workers of one server have in common."""

    command: tuple[str, ...]
    env: tuple[tuple[str, str], ...]
    workdir: str | None
    release: int
    files: tuple[tuple[str, int], ...]


class Fork:
    """A forked process that waits to become a worker. It ends if it is closed before that."""

    def __init__(self, launch: Launch, channel: socket.socket, pid: int, server_pid: int) -> None:
        self._launch, self._channel = launch, channel
        self._pid, self._server_pid = pid, server_pid

    def become_worker(self, directory: Path, log_fd: int) -> Child:
        """Let the process run the worker, or raise ``OSError``."""
        launch, command = self._launch, command_line(self._launch, directory)
        variables = {name: launch.env[name] for name in _OWN_VARIABLES & launch.env.keys()}
        identity = {
            "options": _split(command)[1],
            "variables": {**variables, MARKER: str(directory)},
            "title": " ".join(command),
            "directory": None if launch.workdir else str(directory),
        }
        with suppress(OSError):
            os.write(log_fd, f"The worker is forked from process {self._server_pid}.\n".encode())
        child = Child(self._pid)
        try:
            _send_file(self._channel, log_fd)
            self._channel.sendall(json.dumps(identity).encode() + b"\n")
            _receive(self._channel)
        except BaseException:
            child.abandon()
            raise
        return child

    def close(self) -> None:
        self._channel.close()


class _Server:
    """One fork server. It stays known after a refusal, so that later starts need not load again."""

    def __init__(self, shared: _Shared) -> None:
        self.began_at = time.monotonic()
        self.instances: set[str] = set()
        self._shared = shared
        self._settled, self._retired = Event(), Event()
        self._refusal = ""
        self._channel: socket.socket | None = None  # while it can fork
        self._pid = 0

    def retire(self) -> None:
        self._retired.set()

    @property
    def is_retired(self) -> bool:
        return bool(self._retired.is_set())

    def run(self, interpreter: Interpreter, variables: Mapping[str, str], timeout_s: float) -> None:
        """Run the process from its start to its end."""
        try:
            with self._process(interpreter, variables) as (child, channel, output_fd):
                self._refusal = self._await_load(child, channel, output_fd, timeout_s)
                if not self._refusal and not self.is_retired:
                    self._channel, self._pid = channel, child.pid
                    self._settled.set()
                    gevent.wait([self._retired, child.ended], timeout=LIFE_S, count=1)
                    self.retire()
                    channel.close()
                    child.ended.wait(FORK_TIMEOUT_S)  # it answers the requests that it has
        except OSError as exc:
            self._refusal = f"the fork server could not be started ({exc.strerror or exc})"
        except WorkerStartFailed as exc:
            self._refusal = f"the fork server could not be started ({exc.detail})"
        finally:
            self._channel = None
            self._settled.set()
        self._retired.wait(LIFE_S)
        self.retire()

    @contextmanager
    def _process(
        self, interpreter: Interpreter, variables: Mapping[str, str]
    ) -> Iterator[tuple[Program, socket.socket, int]]:
        python, _, *arguments = self._shared.command
        ours, theirs = socket.socketpair()
        with ours, theirs, output_file() as output:
            child = interpreter.start(
                python,
                [FLAG.ljust(TITLE_BYTES_MAX), *arguments],
                variables=variables,
                workdir=self._shared.workdir,
                input_fd=theirs.fileno(),
                output_fd=output.fileno(),
                error_fd=output.fileno(),
            )
            theirs.close()
            try:
                yield child, ours, output.fileno()
            finally:
                child.end()  # its workers have left its process group

    def _await_load(
        self, child: Program, channel: socket.socket, output_fd: int, timeout_s: float
    ) -> str:
        """Return why the server cannot fork; empty if it can, or if it was retired meanwhile."""
        answer = gevent.spawn(_receive_if_open, channel)
        try:
            ready = gevent.wait([answer, self._retired], timeout=timeout_s, count=1)
        finally:
            answer.kill()
        if self.is_retired:
            return ""
        if not ready:
            return f"the fork server did not load the application within {timeout_s:.0f} s"
        if answer.value is None:
            size = os.fstat(output_fd).st_size
            output = os.pread(output_fd, 65_536, max(0, size - 65_536)).decode(errors="replace")
            last = output.strip().rpartition("\n")[2]
            return f"the fork server ended as it loaded the application{last and ': '}{last}"
        if answer.value["pid"] != child.pid:
            return "its python is a script that runs the interpreter as a child, not by exec"
        return str(answer.value["hazard"])

    def fork(self, launch: Launch) -> Fork:
        self._settled.wait()  # ``run`` has the deadline
        if self._refusal:
            raise NotForked(self._refusal)
        if self._channel is None or self.is_retired:
            raise _Unusable("the fork server ended")
        ours, theirs = socket.socketpair()
        try:
            with theirs:
                _send_file(self._channel, theirs.fileno())
            ours.settimeout(FORK_TIMEOUT_S)
            answer = _receive(ours)
            if "changed" in answer:
                raise _Unusable(f"{answer['changed']} changes while the application is loaded")  # noqa: TRY301 - the socket is closed below
        except BaseException as exc:
            ours.close()
            if isinstance(exc, OSError):
                raise _Unusable(f"the fork server did not fork ({exc.strerror or exc})") from exc
            raise
        return Fork(launch, ours, answer["pid"], self._pid)


class ForkServers:
    """Starts fork servers when workers need them, and ends them.

    Args:
        root: The directory of all workers.
    """

    def __init__(self, root: Path, interpreter: Interpreter) -> None:
        self._root, self._interpreter = root, interpreter
        self._servers: dict[_Shared, _Server] = {}
        self._greenlets = Group()

    def fork(self, launch: Launch, version: CodeVersion, timeout_s: float) -> Fork:
        """Return a process that has loaded the application of a launch, whose links are resolved.

        Raises:
            NotForked: No server can fork the worker.
        """
        env = {name: value for name, value in launch.env.items() if name not in _OWN_VARIABLES}
        command = _split(command_line(launch, self._root))[0]
        shared = _Shared(
            command, tuple(sorted(env.items())), launch.workdir, version.release, version.files
        )
        why = ""
        for _ in range(ATTEMPTS_MAX):
            server = self._server(shared, version.not_before, timeout_s)
            server.instances.add(launch.instance)
            self.forget(launch.instance, but=server)
            try:
                return server.fork(launch)
            except _Unusable as exc:
                logger.info("replacing the fork server of %s: %s", launch.instance, exc)
                server.retire()
                why = str(exc)
            except NotForked as exc:
                why = str(exc)
                break
        raise NotForked(masked_text(why, secrets_of(launch.env))[:REASON_CHARS_MAX])

    def forget(self, instance: str, but: _Server | None = None) -> None:
        """Note that an instance needs its server no more, and end the server if it was the last."""
        for server in self._servers.values():
            if server is not but and instance in server.instances:
                server.instances.remove(instance)
                if not server.instances:
                    server.retire()

    def stop(self, timeout_s: float) -> None:
        self._greenlets.kill(timeout=timeout_s)

    def _server(self, shared: _Shared, not_before: float, timeout_s: float) -> _Server:
        if (known := self._servers.get(shared)) is not None:
            if known.began_at >= not_before and not known.is_retired:
                return known
            self._servers.pop(shared).retire()
        if len(self._servers) >= SERVERS_MAX:
            self._servers.pop(next(iter(self._servers))).retire()
        server = self._servers[shared] = _Server(shared)
        self._greenlets.spawn(self._run, shared, server, timeout_s)
        return server

    def _run(self, shared: _Shared, server: _Server, timeout_s: float) -> None:
        reserve = " " * (len(os.fsencode(self._root)) + _MARKER_EXTRA_BYTES)
        inherit_orphans(is_on=True)
        try:
            server.run(self._interpreter, {**dict(shared.env), RESERVE: reserve}, timeout_s)
        finally:
            if self._servers.get(shared) is server:
                del self._servers[shared]
            inherit_orphans(is_on=len(self._greenlets) > 1)


def _split(command: Sequence[str]) -> tuple[tuple[str, ...], list[str]]:
    """Return the words of a worker's command that its server has too, and the others."""
    shared: list[str] = []
    own: list[str] = []
    words = iter(command)
    for word in words:
        if word == "--":
            shared += [word, *words]
        elif word.partition("=")[0] not in _OWN_OPTIONS:
            shared.append(word)
        else:
            own += [word] if "=" in word else [word, next(words)]
    return tuple(shared), own


def _send_file(channel: socket.socket, fd: int) -> None:
    attached = (socket.SOL_SOCKET, socket.SCM_RIGHTS, fd.to_bytes(4, sys.byteorder))
    channel.sendmsg([b"."], [attached])


def _receive(channel: socket.socket) -> Any:
    """Return the next message, or raise ``OSError``. The peer sends one message at a time."""
    line = b""
    while not line.endswith(b"\n"):
        if not (more := channel.recv(65_536)):
            raise ConnectionError("the process ended")
        line += more
    return json.loads(line)


def _receive_if_open(channel: socket.socket) -> Any:
    with suppress(OSError):
        return _receive(channel)
    return None
