"""One fork server, and the processes that it forks. ``fork_servers`` has their laws."""

from __future__ import annotations

import json
import logging
import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import gevent
from gevent import socket
from gevent.event import AsyncResult, Event
from msgspec import Struct

from cyme.base.text.masking import masked_text, secrets_of
from cyme.controller.application.environment import MARKER, command_line
from cyme.errors import WorkerStartFailed
from cyme.inside.programs.fork_server import FLAG, HEAD_START, RESERVE, TITLE_BYTES_MAX
from cyme.interpreter.children import Child, output_file
from cyme.interpreter.programs import ForkedSender, Interpreter, Program
from cyme.models.application import ApplicationSource
from cyme.models.pools import PATCHING_POOLS
from cyme.models.workers import Launch
from cyme.values import replace
from cyme.worker_protocol import linux
from cyme.worker_protocol.other_user import HOME_VARIABLE
from cyme.worker_protocol.user_files import prepare_places

logger = logging.getLogger(__name__)

#: A server ends this many seconds after it has loaded. That frees its memory, and limits the age of
#: the data that an application reads as it is imported.
LIFE_S = 600.0

FORK_TIMEOUT_S = 10.0
#: For this many seconds after its load, a server forks the application's sender too.
FORKS_SENDER_FOR_S = 10.0

REASON_CHARS_MAX = 1800

#: These differ between the workers of one server. Celery reads them after the imports.
_OWN_OPTIONS = frozenset(
    {"-n", "-Q", "--autoscale", "--concurrency", "--logfile", "--pidfile", "--statedb"}
)
OWN_VARIABLES = frozenset({"CYME_QUEUES"})


class NotForked(Exception):
    """The worker needs a cold start; the message explains why."""


class Unusable(NotForked):
    """A server cannot fork any more, but a new one may."""


class SharedLaunch(Struct, frozen=True):
    """The part of a launch that all workers of one server have in common."""

    command: tuple[str, ...]
    env: tuple[tuple[str, str], ...]
    workdir: str | None
    release: int
    files: tuple[tuple[str, int], ...]

    @property
    def pools(self) -> frozenset[str]:
        """The pools that patch the standard library before the application is loaded."""
        return PATCHING_POOLS.intersection(self.command)

    def can_become(self, real: SharedLaunch) -> bool:
        """Return whether a server that was started for this guess can serve the real launch."""

        def fixed(each: SharedLaunch) -> object:
            included = [word for word in each.command if word.startswith("--include=")]
            return each.command[0], each.workdir, each.pools, included

        settings = self.command[self.command.index("--") + 1 :] if "--" in self.command else ()
        is_part = {*settings} <= {*real.command} and dict(self.env).keys() <= dict(real.env).keys()
        return is_part and fixed(self) == fixed(real)


class Fork:
    """A loaded process that waits to become a worker. It does not if it is closed before that.

    Attributes:
        why_cold: Why the process is the server itself, and no fork of it; else empty.
    """

    def __init__(
        self, launch: Launch, channel: socket.socket, pid: int, server: ForkServer
    ) -> None:
        self._launch = launch
        self._channel = channel
        self._pid = pid
        self._server = server
        self.why_cold = masked_reason(server.refusal, launch)

    def become_worker(self, directory: Path, log_fd: int) -> Child:
        """Let the process run the worker, or raise ``OSError``."""
        launch = self._launch
        command = command_line(self._launch, directory)
        variables = {name: launch.env[name] for name in OWN_VARIABLES & launch.env.keys()}
        identity = {
            "options": split_command(command)[1],
            "variables": {**variables, MARKER: str(directory)},
            "title": " ".join(command),
            "directory": None if launch.workdir else str(directory),
        }
        places = []
        if home := launch.env.get(HOME_VARIABLE):
            env = {**launch.env, MARKER: str(directory)}
            places = prepare_places(env, Path(home).stat().st_uid, self._pid)
        if self.why_cold:
            child = self._server.release()
        else:
            line = f"The worker is forked from process {self._server.pid}.\n"
            with suppress(OSError):
                os.write(log_fd, line.encode())
            child = Child(self._pid)
        try:
            _send_file(self._channel, log_fd)
            _send(self._channel, {**identity, "places": places} if places else identity)
            for place in places:
                _receive(self._channel)
                _send_directory(self._channel, Path(place.directory))
            _receive(self._channel)
        except BaseException:
            child.abandon()
            raise
        return child

    def close(self) -> None:
        self._channel.close()
        self._server.give_back()


class ForkServer:
    """One fork server. It stays known after a refusal, so that later starts need not load again.

    A server with a head start begins with a guess, and is usable only after ``complete``.
    """

    def __init__(
        self, shared: SharedLaunch, source: ApplicationSource | None, interpreter: Interpreter
    ) -> None:
        self.began_at = time.monotonic()
        self.instances: set[str] = set()
        self.shared = shared
        self._source = source
        self._interpreter = interpreter
        self.refusal = ""
        self._is_taken = False  # by the one start that a server with a refusal can serve
        self._settled = Event()
        self._retired = Event()
        self._released = Event()
        self._completed: AsyncResult[float] = AsyncResult()  # with the timeout of the load
        self._channel: socket.socket | None = None  # while it answers requests
        self._program: Program | None = None

    def retire(self) -> None:
        self._retired.set()

    @property
    def is_retired(self) -> bool:
        return bool(self._retired.is_set())

    @property
    def pid(self) -> int:
        return self._program.pid if self._program else 0

    def complete(self, shared: SharedLaunch, timeout_s: float) -> None:
        self.shared = shared
        self._completed.set(timeout_s)

    def release(self) -> Child:
        """Return the process, which is no server any more."""
        assert self._program is not None
        self._channel = None
        self._released.set()
        return self._program.release()

    def run(self, guess: SharedLaunch | None, reserve: str) -> None:
        """Run the process from its start to its end."""
        shared = guess or self.shared
        variables = {**dict(shared.env), RESERVE: reserve}
        if guess is not None:
            variables[HEAD_START] = "1"
        try:
            with self._process(shared, variables) as (child, channel, output_fd):
                self._program = child
                if self._await_load(guess, channel, output_fd):
                    self._serve(child, channel)
        except OSError as exc:
            self.refusal = f"the fork server could not be started ({exc.strerror or exc})"
        except WorkerStartFailed as exc:
            self.refusal = f"the fork server could not be started ({exc.detail})"
        finally:
            self._channel = None
            self._settled.set()
        self._retired.wait(LIFE_S)
        self.retire()

    def _serve(self, child: Program, channel: socket.socket) -> None:
        self._channel = channel
        self._settled.set()
        ends = [self._retired, self._released, child.ended]
        if self.refusal:  # the application's threads and locks must not stay without a worker
            gevent.wait(ends, timeout=FORK_TIMEOUT_S, count=1)
        else:
            with self._interpreter.offering(self._fork_sender):
                gevent.wait(ends, timeout=min(FORKS_SENDER_FOR_S, LIFE_S), count=1)
            gevent.wait(ends, timeout=max(0.0, LIFE_S - FORKS_SENDER_FOR_S), count=1)
            self.retire()
        self._channel = None
        channel.close()
        gevent.wait(ends[1:], timeout=FORK_TIMEOUT_S, count=1)  # it answers its requests

    @contextmanager
    def _process(
        self, shared: SharedLaunch, variables: Mapping[str, str]
    ) -> Iterator[tuple[Program, socket.socket, int]]:
        python, _, *arguments = shared.command
        ours, theirs = socket.socketpair()
        with ours, theirs, output_file() as output:
            child = self._interpreter.start(
                python,
                [FLAG.ljust(TITLE_BYTES_MAX), *arguments],
                variables=variables,
                workdir=shared.workdir,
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
        self, guess: SharedLaunch | None, channel: socket.socket, output_fd: int
    ) -> bool:
        """Note any refusal, and return whether the server answers requests."""
        gevent.wait([self._completed, self._retired], count=1)  # ``head_start`` sets one of them
        if self.is_retired:
            return False
        if guess is not None:
            variables = dict(set(self.shared.env) - set(guess.env))
            with suppress(ConnectionError):  # its answer explains that
                _send(channel, {"arguments": self.shared.command[2:], "variables": variables})
        timeout_s = self._completed.get()
        receiving = gevent.spawn(_receive_if_open, channel)
        try:
            ready = gevent.wait([receiving, self._retired], timeout=timeout_s, count=1)
        finally:
            receiving.kill()
        answer = receiving.value
        if self._retired in ready:
            return False
        if not ready:
            self.refusal = f"the fork server did not load the application within {timeout_s:.0f} s"
        elif guess is not None and (answer is None or "outdated" in answer):
            logger.info(
                "a head start was in vain: %s", answer["outdated"] if answer else "it ended"
            )
            self.retire()
        elif answer is None:
            size = os.fstat(output_fd).st_size
            output = os.pread(output_fd, 65_536, max(0, size - 65_536)).decode(errors="replace")
            last = output.strip().rpartition("\n")[2]
            self.refusal = "the fork server ended as it loaded the application"
            if last:
                self.refusal += f": {last}"
        elif answer["pid"] != self.pid:
            self.refusal = (
                "its python is a script that runs the interpreter as a child, not by exec"
            )
        else:
            self.refusal = str(answer["hazard"])
            return bool(answer["can_work"])
        return False

    def fork(self, launch: Launch) -> Fork:
        self._settled.wait()  # ``run`` has the deadline
        if self.refusal and (self._channel is None or self._is_taken):
            raise NotForked(self.refusal)
        self._is_taken = True
        try:
            return Fork(launch, *self._request(), self)
        except BaseException:
            self._is_taken = False
            raise

    def give_back(self) -> None:
        """Note that a fork is closed, so that the server is free for another start."""
        self._is_taken = False

    def _request(self) -> tuple[socket.socket, int]:
        """Return the socket and the pid of a process that waits for its identity."""
        if self._channel is None or self.is_retired:
            raise Unusable("the fork server ended")
        ours, theirs = socket.socketpair()
        try:
            with theirs:
                _send_file(self._channel, theirs.fileno())
            ours.settimeout(FORK_TIMEOUT_S)
            answer = _receive(ours)
            if "changed" in answer:
                raise Unusable(f"{answer['changed']} changes while the application is loaded")  # noqa: TRY301 - the socket is closed below
            self._check_user_of(answer["pid"])
        except BaseException as exc:
            ours.close()
            if isinstance(exc, OSError):
                raise Unusable(f"the fork server did not fork ({exc.strerror or exc})") from exc
            raise
        return ours, answer["pid"]

    def _check_user_of(self, pid: int) -> None:
        """Keep an application from naming another user's process, which the branch would signal."""
        home = dict(self.shared.env).get(HOME_VARIABLE)
        if home and Path(linux.proc_path(pid, "")).stat().st_uid != Path(home).stat().st_uid:
            raise Unusable("the fork server has named a process of another user")

    def _fork_sender(self, source: ApplicationSource, fd: int) -> ForkedSender | None:
        # A sender's variables include the broker of its workers, if the application names none.
        own = self._source
        python = source.python or sys.executable
        if own is None or self.shared.pools or replace(source, python=python, env=own.env) != own:
            return None
        if not {*own.env} <= {*source.env} <= {*own.env, *self.shared.env}:
            return None
        with suppress(Unusable, OSError):
            channel, pid = self._request()
            with channel:
                program = self._interpreter.watch(Child(pid))
                _send_file(channel, fd)
                _send(channel, {"sender": [source.celery_app, *source.arguments]})
            return ForkedSender(program, self.shared.files)
        return None


def masked_reason(why: str, launch: Launch) -> str:
    return masked_text(why, secrets_of(launch.env))[:REASON_CHARS_MAX]


def split_command(command: Sequence[str]) -> tuple[tuple[str, ...], list[str]]:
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


def _send_directory(channel: socket.socket, directory: Path) -> None:
    descriptor = linux.open_as_path(directory)
    try:
        _send_file(channel, descriptor)
    finally:
        os.close(descriptor)


def _send(channel: socket.socket, message: object) -> None:
    channel.sendall(json.dumps(message).encode() + b"\n")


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
