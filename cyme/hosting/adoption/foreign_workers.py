"""Finds the workers of this machine that no branch has started, in ``/proc``.

With the package setproctitle, Celery replaces a worker's command line with a title, and that
overwrites the environment that the kernel shows. The title still has the options, and the mapped
libraries show the virtual environment.
"""

from __future__ import annotations

import glob
import os
import pwd
import re
import signal
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import psutil

from cyme.base.greenlets.threads import in_thread
from cyme.controller.application.environment import MARKER
from cyme.controller.application.worker_commands import (
    KNOWN_PROGRAMS,
    is_worker_command,
    read_worker_command,
)
from cyme.errors import InvalidRequest
from cyme.hosting.adoption.rules.process_managers import Ancestor, manager_of
from cyme.hosting.adoption.rules.steps import ForeignWorker, node_name_of
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.interpreter.programs import COMMAND
from cyme.models.command_lines import PYTHON, WORKER, celery_words, read_command
from cyme.models.workers import Process
from cyme.worker_protocol import linux

WORKERS_MAX: Final = 200
_ANCESTORS_MAX: Final = 16
_SOURCE_BYTES_MAX: Final = 256 * 1024

_TITLE: Final = re.compile(r"\[celeryd: (\S+):MainProcess\] (?:-\w+- )?\((.*)\)")
_PACKAGES: Final = re.compile(r" (/.*)/lib(?:64)?/python[\d.t]+/site-packages/")


class LocalForeignWorkers:
    """The port ``ForeignWorkers``."""

    def __init__(self) -> None:
        self._processes = Processes()

    def find(self) -> Sequence[ForeignWorker]:
        hostname = socket.gethostname()
        return in_thread(lambda: list(self._all(hostname))[:WORKERS_MAX])

    def is_alive(self, process: Process) -> bool:
        return self._processes.is_alive(process)

    def shut_down(self, process: Process, *, by_interrupt: bool) -> None:
        self._processes.send(process, signal.SIGINT if by_interrupt else signal.SIGTERM)

    def _all(self, hostname: str) -> Iterator[ForeignWorker]:
        for pid in psutil.pids():
            with suppress(OSError, InvalidRequest, KeyError):  # it has ended, or is no worker
                words = _words(pid)
                if not (_is_python(words) or any("celery" in word for word in words)):
                    continue
                process = self._processes.identify(pid)
                worker = process and _worker(process, hostname)
                # The data belongs to one process only if the pid was not reused meanwhile.
                if worker and self.is_alive(worker.process):
                    yield worker


def _worker(process: Process, hostname: str) -> ForeignWorker | None:
    pid = process.pid
    words = _words(process.pid)
    title = _TITLE.match(" ".join(words))
    program, arguments = ("", title[2].split()) if title else celery_words(words) or ("", [])
    own = () if arguments and not title else _own_command(pid, words, arguments)
    status = _status(pid)
    parent = _words(int(status["PPid"][0]))
    # A process that a worker command has forked keeps the command line from before the title.
    is_in_pool = parent == words or bool(own and _TITLE.match(" ".join(parent)))
    is_of_cyme = any(word.endswith("/".join(COMMAND.parts[-4:])) for word in words)
    env = _environment(pid)
    if (
        not (arguments or own)
        or "multi" in arguments[:3]
        or is_in_pool
        or is_of_cyme
        or MARKER in (env or {})
    ):
        return None
    command = read_worker_command(own) if own else read_command(arguments, env or {})[0]
    program = words[0] if own and not title else program
    if command.action != WORKER:
        return None
    pids = status.get("NSpid", [str(pid)])
    user = int(status["Uid"][0])
    is_in_container = len(pids) > 1 or _has_other_root(pid)
    difference = ""
    if is_in_container:
        difference = "It runs in a container"
        hostname = (env or {}).get("HOSTNAME", hostname)
    may_be_signalled = os.geteuid() in {0, user}
    if user != os.geteuid() and not (is_in_container and may_be_signalled):
        difference = f"It runs as {_user(user)}, and the branch as {_user(os.geteuid())}"
    workdir = None if difference else _workdir(pid, env or {})
    given = command.node or (env or {}).get("CELERY_WORKER_HOSTNAME", "")
    return ForeignWorker(
        process=process,
        reported_pid=int(pids[-1]),
        node=title[1] if title else node_name_of(given, hostname),
        command=command,
        hostname=hostname,
        python=None if difference else _interpreter(pid, program, workdir, env or {}),
        workdir=workdir,
        env=env,
        difference=difference,
        may_be_signalled=may_be_signalled,
        manager=manager_of(list(_ancestors(pid)), _cgroup(pid), env or {}, _cgroup(os.getpid())),
    )


def _is_python(words: Sequence[str]) -> bool:
    return PYTHON.fullmatch(words[0].rpartition("/")[2]) is not None


def _own_command(pid: int, words: Sequence[str], in_title: Sequence[str]) -> Sequence[str]:
    """Return the application's own worker command that a process runs; nothing if there is none.

    A title has only the arguments. The program is then a known one of the process's environment.
    """
    if not in_title:
        is_own = _is_python(words) and is_worker_command(words, partial(_sources, pid))
        return words if is_own else ()
    if "celery_app" in read_command(in_title, {})[0].parameters:
        return ()
    prefixes = dict.fromkeys(_PACKAGES.findall(_text(pid, "maps")))
    installed = (
        name for name in KNOWN_PROGRAMS for at in prefixes if Path(at, "bin", name).exists()
    )
    behind = in_title[in_title.index("celery") + 1 :] if "celery" in in_title else in_title
    return next(([name, "celery", *behind] for name in installed), ())


def _sources(pid: int, pattern: str) -> list[str]:
    """Return the beginnings of the files that match a pattern, as a process sees them."""
    base = "root" if pattern.startswith("/") else "cwd/"
    texts = []
    for path in filter(os.path.isfile, glob.glob(linux.proc_path(pid, base + pattern))):  # noqa: PTH207 - it is absolute
        with Path(path).open("rb") as file:
            texts.append(os.fsdecode(file.read(_SOURCE_BYTES_MAX)))
    return texts


def _text(pid: int, name: str) -> str:
    try:
        return os.fsdecode(linux.read_proc(pid, name))
    except OSError:
        return ""


def _words(pid: int) -> tuple[str, ...]:
    return tuple(_text(pid, "cmdline").rstrip("\0 ").split("\0"))


def _status(pid: int) -> Mapping[str, Sequence[str]]:
    lines = (line.partition(":") for line in _text(pid, "status").splitlines())
    return {name: value.split() for name, _, value in lines}


def _environment(pid: int) -> Mapping[str, str] | None:
    """Return the environment at the start; None if it is overwritten or may not be read."""
    text = _text(pid, "environ")
    entries = text.removesuffix("\0").split("\0")
    if not all("=" in entry for entry in entries):
        return None
    return {name: value for name, _, value in (entry.partition("=") for entry in entries)}


def _cgroup(pid: int) -> str:
    """Return the control group that systemd has given a process, of either version."""
    groups = dict(line.split(":", 2)[1:] for line in _text(pid, "cgroup").splitlines())
    return groups.get("name=systemd") or groups.get("", "")


def _ancestors(pid: int) -> Iterator[Ancestor]:
    for _ in range(_ANCESTORS_MAX):
        pid = int(_status(pid).get("PPid", ["0"])[0])
        if not pid:
            return
        yield Ancestor(_words(pid), _cgroup(pid))


def _has_other_root(pid: int) -> bool:
    try:
        return not Path(linux.proc_path(pid, "root")).samefile("/")
    except OSError:
        return False


def _user(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return f"the user {number}"


def _workdir(pid: int, env: Mapping[str, str]) -> str | None:
    """Return the directory of a process, by the link that it was entered through if known."""
    link = Path(linux.proc_path(pid, "cwd"))
    for name in (env.get("PWD", ""), ""):
        with suppress(OSError):
            path = Path(name) if name else link.readlink()
            if path.is_absolute() and ".." not in path.parts and path.samefile(link):
                return str(path)
    return None


def _interpreter(pid: int, program: str, workdir: str | None, env: Mapping[str, str]) -> str | None:
    """Return the interpreter as it was called: ``exe`` leads out of a virtual environment."""
    exe = Path(linux.proc_path(pid, "exe"))
    bases = [env.get("PWD"), workdir] if "/" in program else env.get("PATH", "").split(":")
    called = [Path(base, program) for base in bases if base and program]
    if program.startswith("/") and Path(program).exists():
        return os.path.normpath(program)  # also if an upgrade has replaced the file since
    prefixes = dict.fromkeys(_PACKAGES.findall(_text(pid, "maps")))
    environments = [
        Path(each, "bin/python") for each in prefixes if Path(each, "pyvenv.cfg").exists()
    ]
    with suppress(OSError):
        for path in (*called, *environments, exe.readlink()):
            if path.is_absolute() and path.exists() and path.samefile(exe):
                return os.path.normpath(path)
    return None
