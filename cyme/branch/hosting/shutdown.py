"""``cyme-branch shutdown``: ends all that a branch has started, before the machine goes down.

A running branch stops its workers itself, because it knows their stop timeouts. The command stops
those that are left, because the branch may be stopped or dead, or may die meanwhile. It reads no
database and asks no broker, which may be why the branch is dead. Last, it reports to the other
branches that no worker is left.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from contextlib import closing, suppress
from math import inf
from pathlib import Path
from typing import Any

import click

from cyme.base.text.words import listed
from cyme.branch.directory import LOCK_FILE, WORKERS_DIR, BranchDirectory
from cyme.branch.options import options, split
from cyme.branch.settings import read_settings, shared_dir
from cyme.brokers.embedded.broker import EmbeddedBroker
from cyme.brokers.embedded.idle import RENDEZVOUS
from cyme.errors import CymeError, DirectoryLocked, StartupError
from cyme.hosting.supervisor.celery_multi.known_workers import KnownWorkers
from cyme.hosting.supervisor.celery_multi.processes import Processes
from cyme.models.workers import Process

#: After TERM or INT, the branch and then the workers have this long to end, in seconds.
HURRY_S = 30.0
_BROKER_S = 30.0
_SHUTDOWN_POLL_S = 0.2


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@options(["instance-dir", "state-dir"])
def shutdown(**given: Any) -> None:
    """Stop the branch, its workers and the embedded broker, before the machine goes down.

    The workers finish their tasks first, even if their branch does not run. The command waits for
    them without a limit; TERM or Ctrl-C makes them drop their tasks. Other branches then take
    the instances over at once. The next start of the branch brings them back.
    """
    settings = read_settings(*split(given)).settings
    patience = _Patience()
    left: list[str] = []
    if (settings.instance_dir / LOCK_FILE).exists():
        # The lock keeps another branch from starting the workers again.
        with closing(BranchDirectory(settings.instance_dir)) as directory:
            _stop_branch(directory, patience)
            left = _stop_workers(directory.path / WORKERS_DIR, patience)
            if not left:
                _say_farewell(directory.path)
    state = shared_dir(settings)
    for rendezvous in state.glob(f"*/{RENDEZVOUS}"):
        if EmbeddedBroker(state, rendezvous.parent.name).stop(_BROKER_S):
            click.echo("The embedded broker is stopped.")
    if left:
        raise StartupError(f"These workers have not ended: {listed(left)}.")


def _say_farewell(directory: Path) -> None:
    from cyme.branch.hosting.farewell import say_farewell  # noqa: PLC0415 - it loads ZeroMQ and gevent

    try:
        say_farewell(directory)
    except CymeError as exc:  # the machine must go down anyway
        click.echo(f"{exc.detail} Its instances may wait up to ten minutes for a takeover.")


class _Patience:
    """Waits until a signal arrives. The service manager sends TERM when its timeout is over."""

    def __init__(self) -> None:
        self._is_over = False
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self._end)

    def _end(self, *_: object) -> None:
        self._is_over = True

    def wait(self, is_done: Callable[[], bool], *, hurry: Callable[[], object]) -> None:
        """Wait for ``is_done``. After a signal, call ``hurry`` and wait ``HURRY_S`` at most."""
        deadline = inf
        while not is_done() and time.monotonic() < deadline:
            if self._is_over and deadline == inf:
                hurry()
                deadline = time.monotonic() + HURRY_S
            time.sleep(_SHUTDOWN_POLL_S)


def _stop_branch(directory: BranchDirectory, patience: _Patience) -> None:
    """End the branch that runs on the directory, if one does, and take its lock."""
    processes = Processes()
    asked: list[Process] = []

    def is_locked_by_us() -> bool:
        try:
            directory.open()
        except DirectoryLocked:
            # The registry does not list a branch that is still starting, but the lock names it.
            with suppress(ValueError):
                branch = processes.identify(int((directory.path / LOCK_FILE).read_bytes()))
                if branch is not None and branch not in asked:
                    click.echo("The branch stops when its workers have finished their tasks.")
                    asked.append(branch)
                    _send(processes, branch, signal.SIGQUIT)
            return False
        return True

    def hurry() -> None:
        for branch in asked:
            _send(processes, branch, signal.SIGKILL)

    patience.wait(is_locked_by_us, hurry=hurry)


def _stop_workers(root: Path, patience: _Patience) -> list[str]:
    """Stop the workers that no branch supervises; return the instances whose workers remain."""
    processes = Processes()
    workers = KnownWorkers(root, processes)
    names: dict[Process, str] = {}
    for directory in sorted(filter(os.path.isdir, root.glob("*"))):
        names.update(dict.fromkeys(workers.leaving(directory), directory.name))
        if (worker_process := workers.find(directory)) and (worker := workers.get(worker_process)):
            main = worker.known_main(processes)
            names[main] = directory.name
            _send(processes, main, signal.SIGTERM)

    def left() -> list[str]:
        return sorted({name for process, name in names.items() if processes.is_alive(process)})

    def hurry() -> None:
        click.echo(f"These workers drop their tasks: {listed(left())}.")
        for process in names:
            _send(processes, process, signal.SIGQUIT)

    if names:
        click.echo(f"These workers finish their tasks: {listed(left())}.")
    patience.wait(lambda: not left(), hurry=hurry)
    return left()


def _send(processes: Processes, process: Process, number: signal.Signals) -> None:
    try:
        processes.send(process, number)
        processes.send(process, signal.SIGCONT)  # a paused process handles no signal
    except PermissionError as exc:
        raise StartupError(
            f"The process {process.pid} belongs to another user. Run the command as that user."
        ) from exc
