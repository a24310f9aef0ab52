"""The life of a fork server: it loads the application, checks for hazards, and forks on request.

The pools gevent and eventlet patch ``os`` and ``socket``. The server uses ``posix`` and ``_socket``
instead, so that it never runs an event loop that its workers would inherit.
"""

from __future__ import annotations

import _socket
import array
import gc
import json
import os
import posix
import sys
import traceback
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any, NoReturn

from cyme.inside import worker_command
from cyme.inside.loading import preload
from cyme.inside.programs.fork_server.hazards import Hazards
from cyme.inside.programs.fork_server.identity import Identity, Inheritance, set_title
from cyme.inside.programs.fork_server.loaded_code import LoadedCode
from cyme.inside.programs.fork_server.side_processes import SideProcesses

_FD_BYTES = array.array("i").itemsize


def main(run: Callable[[], Any]) -> NoReturn:
    """Serve the branch, and run a worker in each fork. A worker command surrounds both.

    Args:
        run: Runs Celery's command.
    """
    branch = _socket.socket(fileno=posix.dup(0))
    branch.setblocking(True)
    with open(os.devnull, "rb") as nothing:
        posix.dup2(nothing.fileno(), 0)
    hazards, beside, before_worker = Hazards(), SideProcesses(), ExitStack()
    if worker_command.is_given():
        before_worker.enter_context(hazards.traced())
        beside.postpone()
        before_worker.callback(beside.stop_postponing)

    def start() -> Any:
        before_worker.close()
        _serve(branch, run, hazards)
        beside.start()
        return run()

    worker_command.run(start)


def _serve(branch: _socket.socket, run: Callable[[], Any], hazards: Hazards) -> None:
    """Return only in a forked worker, whose ``sys.argv`` is then complete."""
    try:
        inheritance, code = _load(branch, run, hazards)
        worker = _fork_on_request(branch, code)
    except SystemExit as exc:  # the command has printed the error, unless this carries a text
        sys.stderr.write(exc.code if isinstance(exc.code, str) else "")
        _end(1)
    except BaseException:  # noqa: BLE001 - the application may raise anything
        traceback.print_exc()
        _end(1)
    branch.close()
    _become_worker(worker, inheritance)


def _load(
    branch: _socket.socket, run: Callable[[], Any], hazards: Hazards
) -> tuple[Inheritance, LoadedCode]:
    with hazards.traced():
        app = preload(run)
    _close_connections()
    gc.collect()
    hazard = hazards.first()
    inheritance, code = Inheritance(app, hazards.files()), LoadedCode()
    try:
        name = sys.argv[sys.argv.index("-A") + 1] if "-A" in sys.argv else app.main
        set_title(f"cyme fork server for {name}")
    except OSError as exc:
        hazard = hazard or f"this system does not let a process change its title ({exc.strerror})"
    _send(branch, pid=os.getpid(), hazard=hazard)
    if hazard:
        _end(0)
    # The collector writes to each object that it visits, which would copy the shared pages.
    gc.freeze()
    return inheritance, code


def _close_connections() -> None:
    """Close Django's connections, as Celery does anyway when a worker starts."""
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        sys.modules["django.db"].connections.close_all()
        if "django.core.cache" in sys.modules:
            sys.modules["django.core.cache"].close_caches()


def _fork_on_request(branch: _socket.socket, code: LoadedCode) -> _socket.socket:
    """Return in each child, with the child's own socket to the branch."""
    while True:
        if (fd := _receive_file(branch)) is None:
            _end(0)
        worker = _socket.socket(fileno=fd)
        worker.setblocking(True)
        if changed := code.changed():
            with suppress(OSError):
                _send(worker, changed=changed)
        elif parent := posix.fork():
            with suppress(ChildProcessError):  # the application may ignore SIGCHLD
                posix.waitpid(parent, 0)
        elif posix.fork():
            os._exit(0)  # the branch inherits the orphan, and so learns how the worker ends
        else:
            return worker
        worker.close()


def _become_worker(branch: _socket.socket, inheritance: Inheritance) -> None:
    try:
        os.setsid()
        _send(branch, pid=os.getpid())
        if (output_fd := _receive_file(branch)) is None:
            _end(0)
        inheritance.redirect_output(output_fd)
        line = b""
        while not line.endswith(b"\n"):
            line += branch.recv(65_536) or _end(0)
        Identity(**json.loads(line)).assume()
        inheritance.make_private()
        _send(branch)
    except BaseException:  # noqa: BLE001 - a hook of the application may raise anything
        traceback.print_exc()
        _end(1)
    branch.close()


def _send(peer: _socket.socket, **message: object) -> None:
    peer.sendall(json.dumps(message).encode() + b"\n")


def _receive_file(peer: _socket.socket) -> int | None:
    """Return the descriptor that arrives next; None if the peer has closed the socket."""
    _, attached, _, _ = peer.recvmsg(1, _socket.CMSG_SPACE(_FD_BYTES), _socket.MSG_CMSG_CLOEXEC)
    return array.array("i", attached[0][2])[0] if attached else None


def _end(status: int) -> NoReturn:
    """End without the application's exit handlers, which belong to its workers."""
    with suppress(OSError, ValueError):
        sys.stderr.flush()
    os._exit(status)
