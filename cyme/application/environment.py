"""Builds the command line and the environment of a worker from its launch.

The command line is built by ``celery.apps.multi.Node``, which joins its options into one line,
expands ``%`` in it and splits it as a shell would. All input is therefore quoted and escaped first,
so that every value reaches the worker as it was given.

``Node`` would start ``celery worker --detach`` and wait for it, which loads Celery twice and hides
how the worker ends. Here the worker becomes a child with a session of its own: it outlives the
branch as a detached one does, and a running branch notices its exit immediately.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Mapping
from pathlib import Path

from celery.apps.multi import Node

from cyme.errors import WorkerStartFailed
from cyme.models.workers import Launch

#: The command that workers are started with.
COMMAND = Path(__file__).resolve().parents[1] / "tasks" / "bin" / "celery"

#: The variable that identifies a worker and its descendants.
MARK = "CYME_WORKER"

#: Variables meant for the branch itself, not for its workers (sd_notify(3), sd_listen_fds(3)).
_BRANCH_ONLY = frozenset(
    {
        *("NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "MAINPID", "INVOCATION_ID"),
        *("LISTEN_FDS", "LISTEN_PID", "LISTEN_FDNAMES", "FDSTORE", "JOURNAL_STREAM"),
        "__PYVENV_LAUNCHER__",
    }
)
_BRANCH_PREFIX = "CYME_"

#: The files of a worker. ``celery worker`` itself expands ``%`` in their paths, after ``Node`` did.
_FILES = {"--pidfile": "worker.pid", "--logfile": "worker.log", "--statedb": "worker.state"}


def command_line(launch: Launch, place: Path) -> list[str]:
    """Return the command line of a worker that has its files in ``place``."""
    settings = [shlex.quote(f"{setting}={value}") for setting, value in launch.config]
    files = {option: str(place / name).replace("%", "%%") for option, name in _FILES.items()}
    node = _PlainNode(
        launch.node,
        cmd="-m celery worker",
        options={
            shlex.quote(option): "" if value is None else shlex.quote(value.replace("%", "%%"))
            for option, value in (*launch.options, *files.items())
        },
        extra_args=" ".join(["--", *settings]) if settings else "",
    )
    interpreter, _, _, *rest = node.prepare_argv(node.argv, shlex.quote(launch.python))
    return [interpreter, str(COMMAND), *rest]  # Cyme's replacement for ``python -m celery``


class _PlainNode(Node):  # type: ignore[misc] # Celery has no types
    """A node without default options, for which Celery would create misquoted directories."""

    def _annotate_with_default_opts(self, options: dict[str, str]) -> dict[str, str]:
        return {**options, "-n": self.name}


def inheritable(inherited: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of the branch's environment that workers inherit."""
    return {
        **{
            name: value
            for name, value in inherited.items()
            if not name.startswith(_BRANCH_PREFIX) and name not in _BRANCH_ONLY
        },
        # The package setproctitle, where the user has it, would overwrite the environment that
        # the kernel shows, and with it the mark.
        "SPT_NOENV": "1",
    }


def check_place(python: str, workdir: str) -> None:
    """Make sure that an interpreter and a working directory exist.

    Raises:
        WorkerStartFailed: One is not, or the interpreter may not be executed.
    """
    path = Path(python)
    if not path.is_absolute():
        raise WorkerStartFailed(f"The interpreter {python!r} must be named by its absolute path.")
    try:
        path.stat()
    except OSError as exc:
        raise WorkerStartFailed(
            f"There is no interpreter {python!r} on this machine ({exc.strerror}). Create the "
            "virtual environment, or set the parameter python to one that exists."
        ) from exc
    if not path.is_file() or not os.access(path, os.X_OK):
        raise WorkerStartFailed(f"{python!r} is not a program that this branch may execute.")
    if not Path(workdir).is_dir():
        raise WorkerStartFailed(
            f"The working directory {workdir!r} does not exist on this machine. Create it, "
            "or set the parameter workdir to one that exists."
        )
