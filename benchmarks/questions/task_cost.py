"""The question what a task costs under Cyme, beside plain Celery."""

from __future__ import annotations

import sqlite3
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any
from uuid import uuid4

import psutil
from celery import Celery

from benchmarks.callgrind import UNITS, Callgrind
from benchmarks.run import ROOT, BenchmarkFailed, Run
from cyme.branch.directory import TASKS_FILE

SLOTS = 2

#: The options of the plain workers, and the parameters of Cyme's.
PLAIN: dict[str, tuple[str, ...]] = {
    "plain": (),
    "plain -E": ("-E",),
    "plain -E -l INFO": ("-E", "-l", "INFO"),
}
CYME: dict[str, dict[str, Any]] = {
    "Cyme": {},
    "Cyme lean": {"arguments": "--loglevel=WARNING"},
    "Cyme with a limit": {},
}
LIMITED = "Cyme with a limit"
MEASURING: dict[str, dict[str, Any]] = {
    "Cyme": {},
    "Cyme unmeasured": {"disabled_additions": ["task-usage"]},
}

RATIOS = (
    *((side, "plain") for side in (*PLAIN, *CYME) if side != "plain"),
    ("Cyme", "plain -E -l INFO"),
    ("Cyme lean", "plain -E"),
    (LIMITED, "Cyme"),
)

#: The longest that the history may take to store the tasks of a round, in seconds.
STORING_S = 15.0

#: The longest that a worker keeps the last events of a round, in seconds.
LAST_EVENTS_S = 0.1

#: A worker under callgrind is about this many times slower.
SLOWDOWN = 40

_STORED = """
SELECT count(*) FROM tasks JOIN labels ON labels.id = tasks.labels
WHERE state = 'SUCCESS' AND name != '' AND started IS NOT NULL
"""


def cost(run: Run) -> None:
    """What does an empty task cost in processor time, beside plain Celery?

    Prefork with two processes. The time is that of the worker, the broker and the branch, until the
    history has stored the last task. The broker must run on this machine. No task reaches the
    limit.
    """
    compare_costs(run, "prefork")


def cost_threads(run: Run) -> None:
    """What does an empty task cost in a pool of two threads?"""
    compare_costs(run, "threads")


def cost_gevent(run: Run) -> None:
    """What does an empty task cost in a pool of two greenlets?"""
    compare_costs(run, "gevent")


def measuring(run: Run) -> None:
    """What does it add to an empty task that the worker measures its time and its memory?

    The difference is small, so two prefork workers take many short turns.
    """
    sides = _Sides(run)
    sides.start("prefork", {}, MEASURING)
    _take_turns(run, sides, [*MEASURING], *run.either((20, 1_000), (6, 600)))
    run.compare("Cyme, us", "Cyme unmeasured, us")


def instructions(run: Run) -> None:
    """How many instructions and system calls does a worker execute for an empty task?

    Prefork with two processes, without the broker and the branch. The counts show gains that the
    noise of ``cost`` hides. It needs valgrind.
    """
    callgrind = Callgrind(run.directory)
    sides = _Sides(run)
    rounds, tasks = run.either((3, 600), (1, 300))
    sides.start("prefork", {"plain": ()}, {"Cyme": {}})
    sides.kill_branch()  # it would replace the worker
    for side in ("plain", "Cyme"):
        sides.restart_in(callgrind, side)
        sides.count(callgrind, side, 60)  # warms up
        for _ in range(rounds):
            for unit, count in sides.count(callgrind, side, tasks).items():
                run.add(f"{side}, {unit}", count / tasks)
    for unit in UNITS:
        run.compare(f"Cyme, {unit}", f"plain, {unit}")


def compare_costs(run: Run, pool: str) -> None:
    sides = _Sides(run)
    sides.start(pool, PLAIN, CYME)
    _take_turns(run, sides, [*PLAIN, *CYME], *run.either((4, 1_200), (1, 600)))
    for ours, peer in RATIOS:
        run.compare(f"{ours}, us", f"{peer}, us")


def _take_turns(run: Run, sides: _Sides, order: list[str], rounds: int, tasks: int) -> None:
    for side in order:
        sides.drain(side, tasks // 10)  # warms up
    for _ in range(rounds):
        for side in order:
            parts, took_s = sides.drain(side, tasks)
            run.add(f"{side}, us", 1e6 * sum(parts.values()) / tasks)
            for part, used_s in parts.items():
                run.add(f"{side}: {part}, us", 1e6 * used_s / tasks)
            run.add(f"{side}, tasks/s", tasks / took_s)
        order.reverse()


class _Sides:
    """One worker for each side of the comparison, all on one broker."""

    def __init__(self, run: Run) -> None:
        self._run = run
        (self._branch,) = run.branches("one")
        self._sender = Celery(broker=run.broker, set_as_current=False)
        self._broker = process_at(self._sender.connection())
        self._workers: dict[str, psutil.Process] = {}

    def start(
        self, pool: str, plain: dict[str, tuple[str, ...]], cyme: dict[str, dict[str, Any]]
    ) -> None:
        run = self._run
        for side, options in plain.items():
            name = _name_of(side)
            worker = ("-m", "celery", "-A", "benchmarks.empties", "worker", "-n", f"{name}@here")
            own = ("-P", pool, "-c", f"{SLOTS}", "-f", f"{run.directory}/{name}.log", *options)
            self._workers[side] = run.start(*worker, *own, variables={"SIDE": name})
        for side, parameters in cyme.items():
            name = _name_of(side)
            code = {"celery_app": "benchmarks.empties", "workdir": str(ROOT), "env": {"SIDE": name}}
            slots = {"pool": pool, "min_concurrency": SLOTS, "max_concurrency": SLOTS}
            app = self._branch.client.add(name, run.broker, **{**code, **slots, **parameters})
            if side == LIMITED:
                app.limits.add("empty", at_once=100)
            self._workers[side] = psutil.Process(app.instances.add(name, wait_s=120).pids[0])

    def drain(self, side: str, tasks: int) -> tuple[dict[str, float], float]:
        """Let a worker empty a full queue; return the processor time of each part, and the time."""
        stored = self._stored()
        run_all = self._fill(side, tasks)
        before = self._used_s(side)
        took_s = run_all()
        after = self._used_s(side)
        if side not in PLAIN:
            self._await_history(stored + SLOTS + tasks)
            after["branch"] = self._used_s(side)["branch"]
        return {part: after[part] - before[part] for part in after}, took_s

    def restart_in(self, callgrind: Callgrind, side: str) -> None:
        """Replace a worker with one under callgrind, with the same command and environment."""
        worker = self._workers[side]
        command = worker.cmdline()
        variables = worker.environ()
        cwd = Path(worker.cwd())
        variables["SLOWDOWN"] = f"{SLOWDOWN}"
        worker.terminate()
        self._run.wait_until(lambda: _has_ended(worker), f"{side} ends")
        self._workers[side] = self._run.spawn(
            "callgrind", *callgrind.command(*command), variables=variables, cwd=cwd
        )

    def kill_branch(self) -> None:
        self._branch.process.kill()

    def count(self, callgrind: Callgrind, side: str, tasks: int) -> Counter[str]:
        """Let a worker empty a full queue, and return what its processes have executed."""
        worker = self._workers[side]
        run_all = self._fill(side, tasks)
        with callgrind.counting([each.pid for each in (worker, *worker.children())]) as counts:
            run_all()
            time.sleep(SLOWDOWN * LAST_EVENTS_S)
        return counts

    def _fill(self, side: str, tasks: int) -> Callable[[], float]:
        """Block a worker and fill its queue; return a function that runs and times the tasks."""
        run = self._run
        name = _name_of(side)
        gate = run.directory / f"gate-{uuid4()}"
        blocked = self._begun(name) + SLOTS
        with self._sender.producer_or_acquire() as producer:
            for _ in range(SLOTS):
                self._sender.send_task("block", [str(gate)], queue=name, producer=producer)
            run.wait_until(lambda: self._begun(name) >= blocked, f"{side} takes tasks")
            for _ in range(tasks):
                self._sender.send_task("empty", queue=name, producer=producer)
        time.sleep(0.3)  # the broker still stores the messages

        def run_all() -> float:
            gate.touch()
            took_s = run.wait_until(lambda: self._begun(name) >= blocked + tasks, "all run", 0.02)
            time.sleep(LAST_EVENTS_S)
            return took_s

        return run_all

    def _await_history(self, tasks: int) -> None:
        """Wait for a complete record of each task, because dropped events would cost less."""
        deadline = time.monotonic() + STORING_S
        while (missing := tasks - self._stored()) > 0:
            if time.monotonic() > deadline:
                raise BenchmarkFailed(f"The history lacks {missing} tasks.")
            time.sleep(0.1)

    def _stored(self) -> int:
        path = self._run.directory / "one" / TASKS_FILE
        try:
            with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as history:
                return int(history.execute(_STORED).fetchone()[0])
        except sqlite3.OperationalError:  # the branch has not made the file yet
            return 0

    def _begun(self, name: str) -> int:
        path = self._run.directory / f"{name}.begun"
        return path.stat().st_size if path.exists() else 0

    def _used_s(self, side: str) -> dict[str, float]:
        worker = self._workers[side]
        parts = {"worker": [worker, *worker.children(recursive=True)], "broker": [self._broker]}
        if side not in PLAIN:
            parts["branch"] = [self._branch.process]
        return {part: sum(sum(each.cpu_times()[:2]) for each in parts[part]) for part in parts}


def _has_ended(process: psutil.Process) -> bool:
    try:
        return bool(process.status() == psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return True


def _name_of(side: str) -> str:
    return "-".join(side.lower().replace("-", "").split())


def process_at(connection: Any) -> psutil.Process:
    """Return the process that listens on the port of a broker."""
    port = connection.port or connection.transport.default_port
    if connection.hostname in {"localhost", "127.0.0.1", "::1"}:
        for each in psutil.net_connections("tcp"):
            if each.status == psutil.CONN_LISTEN and each.laddr[1:2] == (port,) and each.pid:
                return psutil.Process(each.pid)
    raise BenchmarkFailed(
        "The processor time of the broker cannot be read. Name a broker on localhost that runs as "
        "your user."
    )
