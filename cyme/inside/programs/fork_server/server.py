"""The life of a fork server: it loads the application, checks for hazards, and forks on request.

The pools gevent and eventlet patch ``os`` and ``socket``. The server uses ``posix`` and ``_socket``
instead, so that it never runs an event loop that its workers would inherit.
"""

from __future__ import annotations

import _socket
import gc
import json
import os
import posix
import sys
import traceback
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from typing import Any, NoReturn

from cyme.inside import worker_command
from cyme.inside.loading import preload
from cyme.inside.programs.fork_server.connections import close_connections
from cyme.inside.programs.fork_server.hazards import Hazard, Hazards
from cyme.inside.programs.fork_server.head_start import HeadStart
from cyme.inside.programs.fork_server.identity import Identity, Inheritance, set_title
from cyme.inside.programs.fork_server.loaded_code import LoadedCode
from cyme.inside.programs.fork_server.side_processes import SideProcesses
from cyme.worker_protocol import linux
from cyme.worker_protocol.user_files import Place
from cyme.worker_protocol.worker_command import COMMAND_VARIABLE

#: A refusal names at most this many hazards.
NAMED_MAX = 8


def main(run: Callable[[], Any]) -> NoReturn:
    """Serve the branch, and run a worker in each fork. A worker command surrounds both.

    Args:
        run: Runs Celery's command.
    """
    branch = _socket.socket(fileno=posix.dup(0))
    branch.setblocking(True)
    with open(os.devnull, "rb") as nothing:
        posix.dup2(nothing.fileno(), 0)
    hazards = Hazards()
    beside = SideProcesses()
    before_worker = ExitStack()
    head_start = HeadStart()
    if worker_command.is_given():
        before_worker.enter_context(head_start.traced())
        before_worker.enter_context(hazards.traced())
        beside.postpone()
        before_worker.callback(beside.stop_postponing)

    def start() -> Any:
        before_worker.close()
        _serve(branch, run, hazards, head_start)
        beside.start()
        return run()

    worker_command.run(start)


def _serve(
    branch: _socket.socket, run: Callable[[], Any], hazards: Hazards, head_start: HeadStart
) -> None:
    """Return only in a worker, whose ``sys.argv`` is then complete."""
    try:
        inheritance, code, may_fork = _load(branch, run, hazards, head_start)
        while True:
            worker = _await_request(branch, code, may_fork=may_fork)
            if _become_worker(worker, inheritance, is_forked=may_fork):
                break
            if may_fork:
                _end(0)
    except SystemExit as exc:  # the command has printed the error, unless this carries a text
        sys.stderr.write(exc.code if isinstance(exc.code, str) else "")
        _end(1)
    except BaseException:  # noqa: BLE001 - the application may raise anything
        traceback.print_exc()
        _end(1)
    branch.close()


def _load(
    branch: _socket.socket, run: Callable[[], Any], hazards: Hazards, head_start: HeadStart
) -> tuple[Inheritance, LoadedCode, bool]:
    """Load the application. The last value is whether this process may fork."""
    with hazards.traced(), head_start.traced():
        app = preload(run)
    close_connections()
    if additions := sys.modules.get("cyme.inside.worker.additions"):
        additions.lacks()  # or else each worker would import them, and read Celery's code
    gc.collect()
    found_hazards = hazards.all()
    inheritance = Inheritance(app, hazards.files())
    code = LoadedCode()
    if head_start.is_given:
        _complete(branch, head_start, app, found_hazards)
        preload(run)  # imports the driver of a broker that has just been named
    try:
        name = sys.argv[sys.argv.index("-A") + 1] if "-A" in sys.argv else app.main
        set_title(f"cyme fork server for {name}")
    except OSError as exc:
        cause = f"this system does not let a process change its title ({exc.strerror})"
        found_hazards.append(Hazard(cause, "turn preload off", needs_cold_start=True))
    can_work = not any(each.needs_cold_start for each in found_hazards)
    _send(branch, pid=os.getpid(), hazard=_described(found_hazards), can_work=can_work)
    if not can_work:
        _end(0)
    # The collector writes to each object that it visits, which would copy the shared pages.
    gc.freeze()
    return inheritance, code, not found_hazards


def _complete(
    branch: _socket.socket, head_start: HeadStart, app: Any, hazards: Sequence[Hazard]
) -> None:
    """Wait for the real launch of a head start, or end if the load is of no use."""
    # The process that reads the settings may be waiting for a lock.
    why = "the application locks a file" if any(each.is_exclusive for each in hazards) else ""
    if not why and (late := head_start.complete(app, **_receive(branch) or _end(0))):
        why = f"the application has read {late} before it was set"
    if why:
        _send(branch, outdated=why)
        _end(0)


def _described(hazards: Sequence[Hazard]) -> str:
    named = [f"{each.cause}: {each.remedy}" for each in hazards[:NAMED_MAX]]
    more = [f"and {len(hazards) - NAMED_MAX} more"] if len(hazards) > NAMED_MAX else []
    return "; ".join([*named, *more])


def _await_request(branch: _socket.socket, code: LoadedCode, *, may_fork: bool) -> _socket.socket:
    """Return the socket of a request: in a child, or here if this process may not fork."""
    while True:
        if (fd := linux.receive_descriptor(branch)) is None:
            _end(0)
        worker = _socket.socket(fileno=fd)
        worker.setblocking(True)
        if changed := code.changed():
            with suppress(OSError):
                _send(worker, changed=changed)
        elif not may_fork:
            return worker
        elif parent := posix.fork():
            with suppress(ChildProcessError):  # the application may ignore SIGCHLD
                posix.waitpid(parent, 0)
        elif posix.fork():
            os._exit(0)  # the branch inherits the orphan, and so learns how the worker ends
        else:
            branch.close()
            os.setsid()
            return worker
        worker.close()


def _become_worker(branch: _socket.socket, inheritance: Inheritance, *, is_forked: bool) -> bool:
    """Assume the identity that the branch sends; return False if it sends none."""
    with closing(branch):
        try:
            _send(branch, pid=os.getpid())
            fd = linux.receive_descriptor(branch)
            if fd is None or (order := _receive(branch)) is None:
                return False
        except ConnectionError:
            return False
        if "sender" in order:
            _run_sender(fd, inheritance, order["sender"])
        inheritance.redirect_output(fd)
        places = order.pop("places", ())
        Identity(**order).assume()
        for place in places:
            _send(branch)
            if (directory := linux.receive_descriptor(branch)) is None:
                return False
            Place(*place).assign(directory)
        if is_forked:
            inheritance.make_private()
        _send(branch)
    return True


def _run_sender(fd: int, inheritance: Inheritance, arguments: Sequence[str]) -> NoReturn:
    from cyme.inside.programs.sender import main  # noqa: PLC0415 - workers do not need it

    inheritance.redirect_output(posix.open(os.devnull, os.O_WRONLY))
    inheritance.make_private()
    set_title(f"cyme sender {arguments[0]}")
    os.environ.pop(COMMAND_VARIABLE, None)  # the worker command has run already
    posix.dup2(fd, 0)
    posix.dup2(fd, 1)
    posix.close(fd)
    main.main(*arguments)
    _end(0)


def _receive(peer: _socket.socket) -> Any:
    """Return the next message; None if the peer has closed the socket."""
    line = b""
    while not line.endswith(b"\n"):
        if not (more := peer.recv(65_536)):
            return None
        line += more
    return json.loads(line)


def _send(peer: _socket.socket, **message: object) -> None:
    peer.sendall(json.dumps(message).encode() + b"\n")


def _end(status: int) -> NoReturn:
    """End without the application's exit handlers, which belong to its workers."""
    with suppress(OSError, ValueError):
        sys.stderr.flush()
    os._exit(status)
