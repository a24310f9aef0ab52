"""One run of one benchmark question: its processes, measurements and results."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import psutil

from cyme.branch.registry import running
from cyme.brokers.embedded.broker import EmbeddedBroker
from cyme.client import Client, ClientError

T = TypeVar("T")

ROOT = Path(__file__).resolve().parent.parent
APP = CLUSTER = "bench"
#: The variable that gives the question's directory to all processes, including workers.
DIRECTORY_VARIABLE = "BENCHMARK"

TIMEOUT_S = 300.0
STOP_TIMEOUT_S = 15.0


class BenchmarkFailed(Exception):
    """A question could not be answered; the message says why."""


class Branch(NamedTuple):
    """A running branch: a client with the rights of its administrator, and its process."""

    client: Client
    process: psutil.Process


@dataclass(slots=True, kw_only=True)
class Run:
    """One question, asked in one run."""

    directory: Path  # is empty, and removed afterwards
    quick: bool = False  # whether to take short rounds
    broker: str = ""  # its URL; the branches bring their own if it is empty
    checkout: Path = ROOT  # whose Cyme runs
    #: The samples of each figure, whose name ends with the unit.
    figures: dict[str, list[float]] = field(default_factory=dict)
    _started: list[psutil.Popen] = field(default_factory=list)

    @property
    def python(self) -> Path:
        return Path(sys.executable) if self.checkout == ROOT else self.checkout / ".venv/bin/python"

    def either(self, full: T, quick: T) -> T:
        """Return one of two values, by the length of the run."""
        return quick if self.quick else full

    def add(self, figure: str, *samples: float) -> None:
        self.figures.setdefault(figure, []).extend(samples)

    def alternate(self, rounds: int, *measures: tuple[str, Callable[[], float]]) -> None:
        """Measure two figures alternately (A B, B A, ...), so that noise affects both.

        The first round warms up and does not count.
        """
        order = list(reversed(measures))
        for number in range(rounds + 1):
            for figure, measure in order:
                value = measure()
                if number:
                    self.add(figure, value)
            order.reverse()
        self.compare(*(figure for figure, _ in measures))

    def compare(self, ours: str, peer: str) -> None:
        """Add the ratios of two figures that were measured in pairs."""
        pairs = zip(self.figures[ours], self.figures[peer], strict=True)
        self.add(f"{ours} beside {peer}", *(one / other for one, other in pairs))

    def idle_percents(self, *processes: psutil.Process) -> list[float]:
        """Return the processes' total idle CPU use in each round, in percent of one processor."""
        rounds, seconds = self.either((3, 30.0), (1, 10.0))
        return [100.0 * sum(used_s(seconds, processes)) / seconds for _ in range(rounds)]

    def wait_until(self, condition: Callable[[], Any], what: str, period_s: float = 0.05) -> float:
        """Wait until a condition is true, and return how long that took.

        A ``ClientError`` counts as false. Raises ``BenchmarkFailed`` after a timeout, or if a
        started process has failed.
        """
        began = time.monotonic()
        while (waited_s := time.monotonic() - began) < TIMEOUT_S:
            if any((each.poll() or 0) > 0 for each in self._started):
                raise BenchmarkFailed(f"A process failed before {what}.")
            with suppress(ClientError):
                if condition():
                    return time.monotonic() - began
            time.sleep(period_s)
        raise BenchmarkFailed(f"Waited {waited_s:.0f} s in vain for {what}.")

    def start(
        self,
        *arguments: str | Path,
        variables: Mapping[str, str] | None = None,
        cwd: Path | None = None,
    ) -> psutil.Popen:
        """Start a Python program with pipes for input and output; ``end`` kills it."""
        with (self.directory / "log").open("ab") as log:
            process = psutil.Popen(
                [self.python, *arguments],
                cwd=cwd or self.checkout,
                env=self._environment(variables),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self._started.append(process)
        return process

    def spawn(
        self,
        name: str,
        *command: str | Path,
        variables: Mapping[str, str] | None = None,
        cwd: Path | None = None,
    ) -> psutil.Popen:
        """Start any program, which may fail and logs to ``NAME.log``; ``end`` kills it."""
        with (self.directory / f"{name}.log").open("ab") as log:
            return psutil.Popen(
                command,
                cwd=cwd or self.directory,
                env=self._environment(variables),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                # Linux shares the processors among sessions, and each worker of Cyme has its own.
                start_new_session=True,
            )

    def _environment(self, variables: Mapping[str, str] | None) -> dict[str, str]:
        environment = {name: value for name, value in os.environ.items() if name[:5] != "CYME_"}
        environment.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed package has its bytecode
        if self.broker:
            environment |= {"CYME_BROKER": self.broker, "CELERY_BROKER_URL": self.broker}
        return {**environment, **(variables or {}), DIRECTORY_VARIABLE: str(self.directory)}

    def stop(self, process: psutil.Popen) -> None:
        """End a started program with TERM. Its status then is no failure."""
        process.terminate()
        process.communicate(timeout=TIMEOUT_S)
        self._started.remove(process)

    def branches(self, *ids: str, options: Sequence[str] = ()) -> list[Branch]:
        """Start the branches of a cluster, and return them by id when they know each other."""
        state = self.directory / "state"
        for id_ in ids:
            self._start_branch(id_, *options)
        self.wait_until(lambda: len(running(state)) == len(ids), "the branches run")
        made = [
            Branch(Client(str(each.url), token=each.token), psutil.Process(each.pid))
            for each in running(state)
        ]
        self.wait_until(
            lambda: all(len(one.client.branches) == len(ids) for one in made), "all meet"
        )
        self.broker = self.broker or EmbeddedBroker(state, CLUSTER).addresses()[0].url
        return made

    def restart(self, id_: str, options: Sequence[str] = ()) -> Branch:
        """Start a branch again that has ended, and return it when it knows all others."""
        return self.restart_all(id_, options=options)[id_]

    def restart_all(self, *ids: str, options: Sequence[str] = ()) -> dict[str, Branch]:
        """Start branches again that were killed, and return them when they know all others."""
        processes = {id_: self._start_branch(id_, *options) for id_ in ids}
        state = self.directory / "state"
        pids = {process.pid for process in processes.values()}
        self.wait_until(lambda: pids <= {each.pid for each in running(state)}, "they run")
        clients = {each.pid: Client(str(each.url), token=each.token) for each in running(state)}
        self.wait_until(
            lambda: all(
                each.state == "alive" for pid in pids for each in clients[pid].all_branches()
            ),
            "all meet",
        )
        return {id_: Branch(clients[process.pid], process) for id_, process in processes.items()}

    def _start_branch(self, id_: str, *options: str) -> psutil.Popen:
        paths = ("-D", self.directory / id_, "--state-dir", self.directory / "state")
        return self.start(
            "-m", "cyme", "127.0.0.1:0", "-i", id_, *paths, "--cluster", CLUSTER, *options
        )

    def processes(self) -> list[psutil.Process]:
        """Return the started processes and their descendants, also those that have detached."""
        return [
            process
            for process in psutil.process_iter(["environ"])
            if (process.info["environ"] or {}).get(DIRECTORY_VARIABLE) == str(self.directory)
        ]

    def end(self) -> None:
        """Kill all started processes and their descendants, including workers and the broker."""
        while found := self.processes():
            for process in found:
                with suppress(psutil.NoSuchProcess):
                    process.kill()
            psutil.wait_procs(found, timeout=STOP_TIMEOUT_S)
        for process in self._started:
            process.communicate()
        EmbeddedBroker(self.directory / "state", CLUSTER).stop(STOP_TIMEOUT_S)


def used_s(seconds: float, processes: Collection[psutil.Process]) -> list[float]:
    """Wait, and return how long each process used a processor meanwhile, without its children."""
    before = [sum(each.cpu_times()[:2]) for each in processes]
    time.sleep(seconds)
    return [sum(each.cpu_times()[:2]) - then for each, then in zip(processes, before, strict=True)]
