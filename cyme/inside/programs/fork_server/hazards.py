"""Finds the reasons why a loaded application must not be forked, and the import behind each.

A fork loses all threads but one. It shares sockets, pipes, locks and shared memory with every other
worker. The kernel reports all of these, also those of C libraries, so the tracer compares its lists
before and after each import. It also notes the line of Python that starts a thread or opens a
socket.
"""

from __future__ import annotations

import _socket
import fcntl
import gc
import importlib
import os
import posix
import signal
import socket
import stat
import sys
import sysconfig
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import wraps
from types import FrameType
from typing import Any, NamedTuple

from cyme import inside
from cyme.inside.programs.fork_server.identity import UUID
from cyme.worker_protocol import linux

_STANDARD = (sysconfig.get_path("stdlib"), "<frozen")
_CYME = os.path.dirname(inside.__path__[0]) + os.sep

#: The event loop of gevent has these, and makes new ones after a fork.
_LOOP_FILES = ("anon_inode:[eventpoll]", "anon_inode:[eventfd]")

#: The allocator of pyarrow and Polars starts this thread, and works without it after a fork.
_HARMLESS_THREADS = ("jemalloc_bg_thd",)

_START_LATER = "start it in a handler of worker_init"
_CREATE_LATER = "create it in a handler of worker_init"
_OPEN_LATER = "open it on first use"


class Hazard(NamedTuple):
    """One reason against a fork.

    Attributes:
        is_exclusive: Whether it may block other processes that load the application.
        needs_cold_start: Whether even the process that has it cannot be a worker. A child has the
            server's output and variables, and a server binds no port that was asked for.
    """

    cause: str
    remedy: str
    is_exclusive: bool = False
    needs_cold_start: bool = False


class Hazards:
    """Traces the resources that this process acquires from now on."""

    def __init__(self) -> None:
        self._before = _cheap_resources() | _shared_memory()
        self._origins: dict[object, str] = {}
        self._imports: list[str] = []

    # --- tracing --------------------------------------------------------------------------------

    @contextmanager
    def traced(self) -> Iterator[None]:
        # An audit hook could not be removed, and would slow down every worker.
        with ExitStack() as stack:
            bootstrap = importlib.import_module("importlib._bootstrap")
            stack.enter_context(wrapped(bootstrap, "_load_unlocked", self._import))
            stack.enter_context(wrapped(threading.Thread, "start", self._call))
            stack.enter_context(wrapped(socket.socket, "__init__", self._call))
            stack.enter_context(wrapped(tempfile.TemporaryDirectory, "__init__", self._call))
            yield

    def _import(self, original: Callable[..., Any], spec: Any) -> Any:
        self._note(_cheap_resources(), "")
        self._imports.append(spec.name)
        try:
            return original(spec)
        finally:
            # The list of mappings is too long to read after each of a thousand modules.
            memory = _shared_memory() if _is_of_project(spec.origin or "<frozen") else set()
            self._note(_cheap_resources() | memory, "imported at")
            self._imports.pop()

    def _call(self, original: Callable[..., Any], made: Any, *args: Any, **kwargs: Any) -> Any:
        self._note(_cheap_resources(), "")
        result = original(made, *args, **kwargs)
        self._origins[id(made)] = self._origin("at")
        self._note(_cheap_resources(), "at")
        return result

    def _note(self, resources: set[Any], preposition: str) -> None:
        for resource in resources - self._before - self._origins.keys():
            self._origins[resource] = self._origin(preposition)

    def _origin(self, preposition: str) -> str:
        """Return the subject of a sentence: the import that is under way, and a line of code."""
        subject = f"importing {self._imports[-1]}" if self._imports else "loading the application"
        frame = _caller() if preposition else None
        if frame is None:
            return subject
        return f"{subject} ({preposition} {frame.f_code.co_filename}, line {frame.f_lineno})"

    # --- the result -----------------------------------------------------------------------------

    def files(self) -> list[int]:
        """Return the descriptors that the application has opened."""
        return [int(kind) for kind, _ in _open_files() - self._before]

    def all(self) -> list[Hazard]:
        """Return every reason why this process must not be forked."""
        # Some libraries stop their threads before a fork, as NumPy's OpenBLAS does.
        if child := posix.fork():
            with suppress(ChildProcessError):
                posix.waitpid(child, 0)
        else:
            os._exit(0)
        hazards = (
            each._replace(cause=f"{self._origins.get(key, 'loading the application')} {each.cause}")
            for key, each in self._found()
        )
        return list(dict.fromkeys(hazards))

    def _found(self) -> Iterator[tuple[object, Hazard]]:
        named = [each for each in threading.enumerate() if id(each) in self._origins]
        for thread in named:  # with gevent and eventlet these are greenlets
            yield id(thread), Hazard(f"starts the thread {thread.name!r}", _START_LATER)
        named_threads = {("thread", str(getattr(each, "native_id", ""))) for each in named}
        for resource in sorted(_threads() - self._before - named_threads):
            if _name_of_thread(resource[1]) not in _HARMLESS_THREADS:
                yield resource, Hazard("starts a thread", _START_LATER)
        for resource in sorted(_children() - self._before):
            yield resource, Hazard("starts a process", _START_LATER, needs_cold_start=True)
        loop = list(_LOOP_FILES) if _has_gevent_loop() else []
        for resource in sorted(_open_files() - self._before):
            if resource[1] in loop:
                loop.remove(resource[1])
            elif hazard := _file_hazard(int(resource[0]), resource[1]):
                yield resource, hazard
        for resource in sorted(_shared_memory() - self._before):
            cause = "creates memory that processes share, as multiprocessing.Lock does"
            yield resource, Hazard(cause, _CREATE_LATER)
        if signal.getitimer(signal.ITIMER_REAL)[0]:
            yield None, Hazard("sets an alarm", "set it in a handler of worker_init")
        yield from _private_objects()


@contextmanager
def wrapped(owner: Any, name: str, wrapper: Callable[..., Any]) -> Iterator[None]:
    """Route the calls of a function through ``wrapper(original, ...)`` within a block."""
    original = getattr(owner, name)
    is_active = True

    @wraps(original)
    def call(*args: Any, **kwargs: Any) -> Any:
        return wrapper(original, *args, **kwargs) if is_active else original(*args, **kwargs)

    setattr(owner, name, call)
    try:
        yield
    finally:
        is_active = False
        if getattr(owner, name) is call:  # else a library, such as Sentry's, has wrapped it too
            setattr(owner, name, original)


def _is_of_project(path: str) -> bool:
    return "-packages" not in path and not path.startswith((*_STANDARD, _CYME))


def _caller() -> FrameType | None:
    """Return the innermost frame of the project, else of a library that is not Celery."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001 - it is documented
    of_library = None
    while frame is not None:
        path = frame.f_code.co_filename
        package = frame.f_globals.get("__package__") or ""
        if _is_of_project(path):
            return frame
        is_ours = package.partition(".")[0] in ("_cyme", "celery", "click", "gevent", "eventlet")
        if of_library is None and "-packages" in path and not is_ours:
            of_library = frame
        frame = frame.f_back
    return of_library


# --- what the kernel reports ---------------------------------------------------------------------


def _cheap_resources() -> set[tuple[str, str]]:
    return _threads() | _children() | _open_files()


def _threads() -> set[tuple[str, str]]:
    return {("thread", str(each)) for each in linux.threads(linux.SELF)}


def _name_of_thread(native_id: str) -> str:
    with suppress(OSError):
        return os.fsdecode(linux.read_proc(linux.SELF, f"task/{native_id}/comm")).strip()
    return ""


def _children() -> set[tuple[str, str]]:
    try:
        return {("process", str(pid)) for pid in linux.children(linux.SELF, os.getpid())}
    except FileNotFoundError:  # the kernel was built without CONFIG_PROC_CHILDREN
        return set()


def _open_files() -> set[tuple[str, str]]:
    files = set()
    for fd in os.listdir(linux.proc_path(linux.SELF, "fd")):
        with suppress(OSError):  # the descriptor of the listing itself
            files.add((fd, os.readlink(linux.proc_path(linux.SELF, f"fd/{fd}"))))
    return files


def _shared_memory() -> set[tuple[str, str]]:
    with open(linux.proc_path(linux.SELF, "maps"), "rb") as file:
        return {("memory", line.split()[0].decode()) for line in file if b" rw-s " in line}


def _has_gevent_loop() -> bool:
    hubs = sys.modules.get("gevent._hub_local")
    return hubs is not None and hubs.get_hub_if_exists() is not None


def _file_hazard(fd: int, target: str) -> Hazard | None:
    """Describe an open file that workers cannot share; return nothing if they can."""
    file_stat = os.fstat(fd)
    if stat.S_ISSOCK(file_stat.st_mode):
        return _socket_hazard(fd)
    if not target.startswith("/") or stat.S_ISFIFO(file_stat.st_mode):
        kind = "an event loop" if target in _LOOP_FILES else target
        return Hazard(f"opens {'a pipe' if target.startswith('pipe:') else kind}", _OPEN_LATER)
    with open(linux.proc_path(linux.SELF, f"fdinfo/{fd}"), "rb") as file:
        locks = [line for line in file if line.startswith(b"lock:")]
    if locks:
        is_exclusive = any(b" WRITE " in line for line in locks)
        return Hazard(f"locks the file {target}", _OPEN_LATER, is_exclusive=is_exclusive)
    if os.path.samestat(file_stat, os.fstat(1)) or target in ("/dev/null", "/dev/urandom"):
        return None
    if stat.S_ISCHR(file_stat.st_mode):
        return Hazard(f"opens the device {target}", _OPEN_LATER)
    flags = fcntl.fcntl(fd, fcntl.F_GETFL)
    is_shareable = flags & os.O_APPEND or flags & os.O_ACCMODE == os.O_RDONLY
    return None if is_shareable else Hazard(f"opens the file {target} for writing", _OPEN_LATER)


def _socket_hazard(fd: int) -> Hazard:
    copy = _socket.socket(fileno=posix.dup(fd))
    try:
        peer = copy.getpeername()
    except OSError:
        own = copy.getsockname()
        if copy.family in (socket.AF_INET, socket.AF_INET6) and own[1]:
            remedy = "open it in a handler of worker_init"
            return Hazard("opens a socket on a port", remedy, needs_cold_start=True)
        peer = ""
    finally:
        copy.close()
    if address := f"{peer[0]}:{peer[1]}" if isinstance(peer, tuple) else peer:
        return Hazard(f"opens a connection to {address}", "connect on first use")
    return Hazard("opens a socket", _OPEN_LATER)


def _private_objects() -> Iterator[tuple[object, Hazard]]:
    """Yield the objects that are meant for one process."""
    queue = sys.modules["kombu.entity"].Queue
    broadcast = sys.modules["kombu.common"].Broadcast
    for each in gc.get_objects():
        kind = type(each)  # ``isinstance`` would evaluate lazy objects, such as Django's
        if kind is tempfile.TemporaryDirectory and os.path.isdir(each.name):
            cause = "creates a TemporaryDirectory, which the first worker to end removes"
            yield id(each), Hazard(cause, _CREATE_LATER)
        elif issubclass(kind, queue) and not issubclass(kind, broadcast):
            is_own = UUID.search(each.name) or str(os.getpid()) in each.name
            if is_own and (each.auto_delete or each.exclusive):
                cause = f"names the queue {each.name!r} for one process"
                yield None, Hazard(cause, "use a Broadcast queue")
