"""The workers of one side: instances of a branch, plain ``celery worker`` commands, or both."""

from __future__ import annotations

import shutil
import time
from contextlib import suppress
from pathlib import Path

import psutil

from benchmarks.day import shop
from benchmarks.day.ledger import worker_name
from benchmarks.day.programs import python_with
from benchmarks.run import TIMEOUT_S, Branch, Run
from cyme.client import Client, ClientError, ReleaseFailed
from tests.support.days import Fault, FaultKind, Setup

QUIET = ("--without-heartbeat", "--without-gossip", "--without-mingle")
BRANCHES = ("one", "two")


class Workers:
    """On its side, Cyme runs or attaches the first workers. Plain ones restart when they end."""

    def __init__(self, run: Run, setup: Setup, *, is_managed: bool) -> None:
        managed = setup.managed_workers if is_managed else 0
        self._run = run
        self._setup = setup
        self._names = [worker_name(number) for number in range(setup.workers)]
        self._managed = [] if setup.is_attached else self._names[:managed]
        self._attached = self._names[:managed] if setup.is_attached else []
        self._is_watched = is_managed and setup.is_attached
        self._options = QUIET if setup.is_quiet else ()
        self._branches: dict[str, Branch] = {}  # those that run
        self._branch_options = ["--watch"] if self._is_watched else []
        self.client: Client | None = None  # of a branch, if there is one
        self._code = run.directory / "code"
        self._plain: dict[str, psutil.Popen] = {}
        self._used_s: dict[tuple[str, int], float] = {}

    def start(self, url: str, watch_url: str) -> None:
        self._python = python_with(self._setup.celery, self._run.python)
        self._install(self._code)
        if self._is_watched:
            self._run.broker = watch_url
            self._start_branches()
        self._run.broker = url
        for name in self._names[len(self._managed) :]:
            self._start_plain(name)
        if self._managed:
            self._app = self._start_branches().add(
                "shop",
                self._run.broker,
                celery_app="shop",
                workdir=str(self._code),
                python=str(self._python),
                pool=self._setup.pool,
                arguments=" ".join(self._options) or None,
            )
            for name in self._managed:
                self._app.instances.add(name)

    def _start_branches(self) -> Client:
        ids = BRANCHES[: self._setup.branches]
        started = self._run.branches(*ids, options=self._branch_options)
        self._branches = dict(zip(ids, started, strict=True))
        self.client = started[0].client
        return self.client

    def interrupt_branches(self, fault: Fault) -> None:
        """End each branch and start it again, one after the other."""
        for name in list(self._branches):
            process = self._branches.pop(name).process
            self._choose_client()
            (process.kill if fault.kind is FaultKind.BRANCH_KILL else process.terminate)()
            process.wait(TIMEOUT_S)
            time.sleep(fault.duration_s)
            self._branches[name] = self._run.restart(name, self._branch_options)
            self._choose_client()

    def _choose_client(self) -> None:
        if branch := next(iter(self._branches.values()), None):
            self.client = branch.client
            if self._managed:
                self._app = branch.client.get("shop")

    def purge(self, queue: str) -> None:
        """An operator gives up if the branch or the broker is away."""
        assert self.client is not None
        with suppress(ClientError):
            self.client.get("shop" if self._managed else "watched").queues.purge(queue)

    def supervise(self) -> None:
        """Start the plain workers again that have ended."""
        for name, process in self._plain.items():
            if process.poll() is not None:
                self._start_plain(name)

    def suffer(self, fault: Fault) -> None:
        assert fault.worker is not None
        name = worker_name(fault.worker)
        self.processor_s()  # A process takes its figure with it.
        if fault.kind is FaultKind.WORKER_KILL:
            self._run.wait_until(lambda: self._kill(name), "a worker is killed", period_s=0.5)
        elif name in self._plain:
            with suppress(psutil.NoSuchProcess):
                self._plain[name].terminate()
        else:
            self._run.wait_until(lambda: self._restart(name), "a worker restarts", period_s=0.5)

    def _kill(self, name: str) -> bool:
        """Return false while another fault has left no process to kill."""
        pids = (
            [self._plain[name].pid] if name in self._plain else self._app.instances.get(name).pids
        )
        try:
            processes = [it for pid in pids[:1] for it in _with_children(psutil.Process(pid))]
        except psutil.NoSuchProcess:
            return False
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        return bool(processes)

    def _restart(self, name: str) -> bool:
        self._app.instances.restart(name)
        return True

    def release(self) -> None:
        """Restart the plain workers together with the new code, and deploy it to the others."""
        self.processor_s()
        code = self._run.directory / shop.NEW_CODE
        self._install(code)
        self._code = code
        old = list(self._plain.values())
        for process in old:
            process.terminate()
        if self._managed:
            release = self._app.releases.add(workdir=str(code))
            try:
                outcome = release.wait(TIMEOUT_S).reason
            except ReleaseFailed as error:
                outcome = str(error)
            (self._run.directory / "release").write_text(f"{outcome}\n")
        self._run.wait_until(lambda: all(it.poll() is not None for it in old), "the workers stop")

    def processor_s(self) -> dict[str, float]:
        """Return the processor time so far of the ``workers`` and of the ``branch``."""
        for process in self._run.processes():
            with suppress(psutil.NoSuchProcess):
                is_branch = process.cmdline()[1:3] == ["-m", "cyme"]
                if is_branch or Path(process.cwd(), "shop.py").exists():
                    role = "branch" if is_branch else "workers"
                    self._used_s[role, process.pid] = sum(process.cpu_times()[:2])
        totals = {"workers": 0.0, "branch": 0.0}
        for (role, _), used_s in self._used_s.items():
            totals[role] += used_s
        return totals

    def _install(self, code: Path) -> None:
        code.mkdir()
        shutil.copy(shop.__file__, code)
        if self._attached:
            (code / "cyme").symlink_to(self._run.checkout / "cyme")

    def _start_plain(self, name: str) -> None:
        command = ["-m", "celery", "-A", "shop", "worker", "-P", self._setup.pool, *self._options]
        if name in self._attached:
            command.append("--include=cyme.attach")
        self._plain[name] = self._run.spawn(
            name, self._python, *command, "-n", f"{name}@plain", cwd=self._code
        )


def _with_children(process: psutil.Process) -> list[psutil.Process]:
    return [process, *process.children(recursive=True)]
