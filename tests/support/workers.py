"""Fake worker processes for tests."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from cyme.controller.application.locations import Links
from cyme.errors import WorkerStartFailed
from cyme.models.application import ApplicationSource
from cyme.models.records import Broker, Targets, WorkerSpec
from cyme.models.releases import CodeLocation
from cyme.models.workers import (
    CodeVersion,
    Finishing,
    FinishingTask,
    Launch,
    Process,
    ProcessState,
    ProcessStatus,
    RunningTasks,
)
from tests.support.clock import FakeClock

BOOT_ID = "fake-boot"

#: The memory of each process of a worker.
MEMORY_BYTES = 50_000_000


@dataclass(slots=True, kw_only=True)
class FakeWorker:
    """A fake worker process, whose fields a test may change."""

    launch: Launch
    process: Process
    queues: set[str]
    limits: tuple[int, int] | None  # None if its pool cannot report them
    answers_at: float  # it answers from this moment on (monotonic seconds)
    answers: bool = True
    state: ProcessState = ProcessState.ALIVE
    exit_status: int | None = None
    cpu_s: float = 0.0
    children: tuple[int, ...] = ()
    resident_bytes: int = MEMORY_BYTES  # of each of its processes, as the next one
    proportional_bytes: int = MEMORY_BYTES // 2
    fresh_bytes: int | None = None  # of all its processes, before its first task
    kept_bytes: Mapping[str, int] = field(default_factory=dict)  # by the name of the task
    begun: int = 0  # how many tasks it has begun
    held: int = 0  # how many it has received and not ended
    waits_for_events: bool = False
    ignores: set[str] = field(default_factory=set)  # signals
    signals: list[str] = field(default_factory=list)  # that it was sent, in order
    #: Its running tasks. If it has any, TERM releases its name and does not end it.
    tasks: RunningTasks = field(default_factory=lambda: RunningTasks(0))
    finishing: Finishing | None = None  # its report of these tasks
    why_cold: str = ""


class FakeWorkers:
    """A fake of the ``Workers`` port. Its lists record calls in order."""

    def __init__(self, clock: FakeClock) -> None:
        self._clock = clock
        self._workers: dict[str, FakeWorker] = {}
        self._leaving: dict[str, list[FakeWorker]] = {}
        self._pids = iter(range(10_001, 1_000_000, 10))
        self.boot_s = 1.0  # from a worker's start to its first answer
        self.refuses: dict[str, str] = {}  # instances whose start fails, and with which message
        self.obstacles: dict[str, str] = {}  # instances of which that is known beforehand
        self.hazard = ""  # why no application can be forked
        self.preloads: list[tuple[str, CodeVersion, float]] = []  # instances and their timeouts
        self.head_starts: list[tuple[Launch, ApplicationSource]] = []
        self.probes = 0  # how often ``obstacle`` was called
        self.launches: list[Launch] = []  # every start that was tried
        self.signalled: list[tuple[str, str]] = []  # instances, and signals that reached them
        self.leftovers_killed: list[str] = []  # instances that were swept
        self.discarded: list[str] = []  # instances whose files were removed
        self.logs: dict[str, list[str]] = {}
        self.added_lines: dict[str, list[str]] = {}  # lines that the branch added to them
        self.noted: dict[str, frozenset[str]] = {}  # the queues that Cyme gave to workers
        self.noted_starts: dict[str, float] = {}  # how long their starts took
        self.on_start: Callable[[FakeWorker], None] | None = None  # may change the worker

    # --- the port -------------------------------------------------------------------------------

    def notify(self, on_exit: Callable[[str], object]) -> None:
        """Do nothing: the supervisor observes the processes when a test advances the clock."""

    @contextmanager
    def head_start(self, guess: Launch, source: ApplicationSource) -> Iterator[None]:
        self.head_starts.append((guess, source))
        yield

    @contextmanager
    def preloaded(self, launch: Launch, version: CodeVersion, timeout_s: float) -> Iterator[str]:
        self.preloads.append((launch.instance, version, timeout_s))
        yield self.hazard

    def start(self, launch: Launch, why_cold: str = "") -> Process:
        self.launches.append(launch)
        if launch.instance in self.refuses:
            raise WorkerStartFailed(self.refuses[launch.instance])
        now = self._clock.monotonic()
        worker = FakeWorker(
            launch=launch,
            process=Process(next(self._pids), now, BOOT_ID, launch.digest),
            queues=_queues_at_start(launch),
            limits=_limits_at_start(launch),
            answers_at=now + self.boot_s,
            why_cold=why_cold,
        )
        self._workers[launch.instance] = worker
        if self.on_start is not None:
            self.on_start(worker)
        return worker.process

    def obstacle(self, launch: Launch) -> str:
        self.probes += 1
        return self.obstacles.get(launch.instance, "")

    def remember(self, instance: str, *, queues: Collection[str], start_took_s: float) -> None:
        self.noted[instance] = frozenset(queues)
        self.noted_starts[instance] = start_took_s

    def remembered(self, instance: str) -> tuple[frozenset[str] | None, float]:
        return self.noted.get(instance), self.noted_starts.get(instance, 0.0)

    def find(self, instance: str) -> Process | None:
        worker = self._workers.get(instance)
        return worker.process if worker and worker.state is not ProcessState.GONE else None

    def orphans(self, instances: Iterable[str]) -> Sequence[str]:
        listed = set(instances)
        return [
            name
            for name, worker in self._workers.items()
            if name not in listed and worker.state is not ProcessState.GONE
        ]

    def observe(self, process: Process) -> ProcessStatus:
        worker = self._of(process)
        if worker is None or worker.state is ProcessState.GONE:
            status = worker.exit_status if worker is not None else None
            return ProcessStatus(state=ProcessState.GONE, exit_status=status)
        pids = (process.pid, *worker.children)
        return ProcessStatus(
            state=worker.state,
            cpu_s=worker.cpu_s,
            pids=pids,
            memory_bytes=worker.resident_bytes * len(pids),
            age_s=self._clock.monotonic() - process.started,
            waits_for_events=worker.waits_for_events,
            has_let_go="TERM" in worker.signals,
            finishing=worker.finishing,
            why_cold=worker.why_cold,
        )

    def has_changed(self, process: Process, since: ProcessStatus) -> bool:
        now = self.observe(process)
        return any(
            getattr(now, name) != getattr(since, name)
            for name in ("state", "is_stopping", "has_let_go")
        )

    def proportional_memory(self, pids: Sequence[int]) -> dict[int, int]:
        workers = (each for each in self._workers.values() if each.process.pid in pids)
        return {pid: each.proportional_bytes for each in workers for pid in pids}

    def fresh_memory(self, process: Process) -> int | None:
        worker = self._of(process)
        return worker.fresh_bytes if worker else None

    def kept_memory(self, process: Process, _pids: Sequence[int]) -> Mapping[str, int]:
        worker = self._of(process)
        return worker.kept_bytes if worker else {}

    def signal(self, instance: str, process: Process, signal: str) -> None:
        worker = self._of(process)
        if worker is None or worker.state is ProcessState.GONE:
            return
        worker.signals.append(signal)
        self.signalled.append((instance, signal))
        if signal == "CONT":  # it reacts to the signal that has waited
            worker.state = ProcessState.ALIVE
            signal = "TERM"
        if signal == "KILL":
            self._end(worker, -9)
        elif signal == "TERM" and worker.tasks.count:
            worker.answers = False
        elif signal not in worker.ignores and worker.state is ProcessState.ALIVE:
            self._end(worker, 0)

    def mark_silent(self, process: Process) -> None:
        if worker := self._of(process):
            tasks = (FinishingTask(f"t{n}", "task", None) for n in range(worker.tasks.count))
            worker.finishing = worker.finishing or Finishing(self._clock.wall(), tuple(tasks))

    def leave(self, instance: str, process: Process) -> None:
        assert self._workers[instance].process == process
        self._leaving.setdefault(instance, []).append(self._workers.pop(instance))

    def leaving(self, instance: str) -> Sequence[Process]:
        workers = self._leaving.get(instance, [])
        return [each.process for each in workers if each.state is not ProcessState.GONE]

    def kill_leftovers(self, instance: str) -> int:
        self.leftovers_killed.append(instance)
        worker = self._workers.get(instance)
        if worker is None or worker.state is not ProcessState.GONE:
            return 0
        left = worker.children
        worker.children = ()
        return len(left)

    def log_tail(self, instance: str, lines_max: int) -> Sequence[str]:
        return self.logs.get(instance, [])[-lines_max:]

    def log(self, instance: str, text: str) -> None:
        self.added_lines.setdefault(instance, []).append(text)

    def discard(self, instance: str, *, keep_log: bool = False) -> None:
        self.discarded.append(instance)
        self._workers.pop(instance, None)
        if not keep_log:
            self.logs.pop(instance, None)

    # --- controls for tests ---------------------------------------------------------------------

    def of(self, instance: str) -> FakeWorker:
        """Return the latest worker of an instance; KeyError if it never had one."""
        return self._workers[instance]

    def finish(self, process: Process) -> None:
        """End a worker that finishes its tasks."""
        worker = self._of(process)
        assert worker is not None
        self._end(worker, 0)

    def alive(self) -> list[str]:
        """Return the instances that have a living worker, sorted."""
        return sorted(
            name for name, worker in self._workers.items() if worker.state is not ProcessState.GONE
        )

    def kill(self, instance: str, exit_status: int = -9) -> None:
        """End a worker as if it crashed; its children stay."""
        worker = self._workers[instance]
        worker.state = ProcessState.GONE
        worker.exit_status = exit_status

    def pause(self, instance: str) -> None:
        """Pause a worker as SIGSTOP does."""
        self._workers[instance].state = ProcessState.PAUSED

    def node(self, node: str) -> FakeWorker | None:
        """Return the worker of a node name if it can answer now."""
        for worker in self._workers.values():
            if worker.launch.node == node and self._answers(worker):
                return worker
        return None

    def _answers(self, worker: FakeWorker) -> bool:
        return (
            worker.state is ProcessState.ALIVE
            and worker.answers
            and self._clock.monotonic() >= worker.answers_at
        )

    def _end(self, worker: FakeWorker, exit_status: int) -> None:
        worker.state = ProcessState.GONE
        worker.exit_status = exit_status
        worker.children = ()

    def _of(self, process: Process) -> FakeWorker | None:
        leaving = (worker for workers in self._leaving.values() for worker in workers)
        everyone = (*self._workers.values(), *leaving)
        return next((worker for worker in everyone if worker.process == process), None)


class FakeMachine:
    """A fake of the ``Machine`` port, which lacks only the paths in ``missing``."""

    def __init__(self) -> None:
        self.missing: set[str] = set()  # interpreters and directories
        self.size = 4  # processors
        self.free_bytes = 8 * 1024**3
        self.links: dict[str | None, str] = {}  # the targets of working directories
        self.places: dict[int, CodeLocation] = {}  # of workers, by their pids
        self.beats: dict[str, Sequence[int]] = {}  # the pids of each application's beats
        self.ports: set[int] = set()  # at which servers listen

    def processors(self) -> int:
        return self.size

    def memory_bytes(self) -> int:
        return self.free_bytes

    def runs_beat(self, pid: int, uptime_s: float) -> bool:
        del pid, uptime_s
        return False

    def beats_of(self, celery_app: str, workdir: str | None, broker: Broker) -> Sequence[int]:
        del workdir, broker
        return self.beats.get(celery_app, ())

    def is_listening(self, port: int) -> bool:
        return port in self.ports

    def place_of(self, spec: WorkerSpec) -> CodeLocation:
        return CodeLocation(workdir=self.links.get(spec.workdir, spec.workdir))

    def targets_of(self, spec: WorkerSpec, links: Links = ()) -> Targets:
        target = self.place_of(spec).workdir
        return ((spec.workdir, dict(links).get(target, target)),) if spec.workdir and target else ()

    def place_of_worker(self, pid: int) -> CodeLocation | None:
        return self.places.get(pid, CodeLocation())

    def lacks(self, python: str | None, workdir: str | None) -> str:
        lacking = next((each for each in (python, workdir) if each in self.missing), None)
        return f"it has no {lacking}" if lacking is not None else ""


def _queues_at_start(launch: Launch) -> set[str]:
    named = dict(launch.options).get("-Q") or ""
    declared = json.loads(launch.env.get("CYME_QUEUES", "[]"))
    return {name for name in named.split(",") if name} | {each["name"] for each in declared}


def _limits_at_start(launch: Launch) -> tuple[int, int] | None:
    autoscale = dict(launch.options).get("--autoscale")
    if autoscale is None:
        return None
    maximum, minimum = autoscale.split(",")
    return int(minimum), int(maximum)
