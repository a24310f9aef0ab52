"""Measures how Cyme, and then Flower, follow a replay."""

from __future__ import annotations

import re
import socket
import sqlite3
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing, suppress
from datetime import datetime
from typing import NamedTuple
from urllib.request import urlopen

import msgspec
import psutil
from celery import Celery

from benchmarks.questions.task_cost import process_at
from benchmarks.replay.recording import Message, count, record
from benchmarks.run import ROOT, BenchmarkFailed, Branch, Run
from cyme.branch.directory import TASKS_FILE
from cyme.branch.registry import running
from cyme.client import Client

SHOP = "benchmarks.replay.shop"

#: The history is complete once it has not changed for this many seconds.
SETTLED_S = 6.0

#: Flower gets each of these rates for some seconds, until it ends more than a second late.
FLOWER_RATES = (250, 500, 750, 1_000, 1_500, 2_000, 2_500, 3_000, 4_000, 5_000, 7_500, 10_000)
FLOWER_STEP_S = 10.0

_ROWS = "SELECT count(*) FROM tasks WHERE labels IN (SELECT id FROM labels WHERE {})"
_STORED = {
    "tasks in the ranking": "SELECT sum(runs) FROM totals",
    "tasks in the charts": "SELECT sum(ended) FROM minutes",
    "tasks in the list": _ROWS.format("name != '' AND state IN ('SUCCESS', 'FAILURE')"),
    "failures in the list": _ROWS.format("name != '' AND state = 'FAILURE'"),
    "unfinished or lost tasks": _ROWS.format("state NOT IN ('SUCCESS', 'FAILURE')"),
}


class Played(NamedTuple):
    tasks: int
    failures: int
    took_s: float


class Trial:
    """Adds its figures to a run."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._app = Celery(broker=run.broker, set_as_current=False)
        self._broker = process_at(self._app.connection())
        self._branches: list[Branch] = []
        self._messages: list[Message] = []

    def start(self, *, branches: int, is_plain: bool, is_watched: bool) -> None:
        """Start Cyme, and the worker that is recorded."""
        run = self._run
        if is_watched:
            state = run.directory / "state"
            directory = run.directory / "watch"
            options = ("--port=0", "--state-dir", state, "--", "-D", directory)
            process = run.start("-m", "cyme.cli", "watch", *options)
            run.wait_until(lambda: running(state), "the branch runs")
            (found,) = running(state)
            self._branches = [Branch(Client(str(found.url), token=found.token), process)]
        else:
            self._branches = run.branches(*(f"b{number}" for number in range(branches)))
            client = self._branches[0].client
            app = client.add("shop", run.broker, celery_app=SHOP, workdir=str(ROOT))
        if is_plain or is_watched:
            worker = ("-m", "celery", "-A", SHOP, "worker", "-E", "-c2", "--without-gossip")
            run.spawn("worker", sys.executable, *worker, cwd=ROOT)
            run.wait_until(self._app.control.ping, "the worker answers")
        else:
            app.instances.add("w", min_concurrency=2, max_concurrency=2, wait_s=120)

    def show_arguments(self) -> None:
        for app in self._branches[0].client.all():
            self._branches[0].client.get(app).update(show_arguments=True)

    def record(self, rate: int) -> None:
        record(self._run.broker, rate)  # warms the worker up
        self._messages = messages = record(self._run.broker, rate)
        (self._run.directory / "recording.json").write_bytes(msgspec.json.encode(messages))
        self._run.add("events in a message", *(len(each.events) for each in messages))

    def _play(self, rate: float, length_s: float, meanwhile: Callable[[], None]) -> Played:
        run = self._run
        arguments = (run.directory / "recording.json", str(rate), str(length_s))
        player = run.start("-m", "benchmarks.replay.player", *arguments, cwd=ROOT)
        while player.poll() is None:
            meanwhile()
            time.sleep(0.1)
        if player.returncode:
            raise BenchmarkFailed("The player has failed.")
        times, took_s = player.stdout.readline().split()
        tasks, failures = (count(self._messages, each) for each in ("task-received", "task-failed"))
        return Played(int(times) * tasks, int(times) * failures, float(took_s))

    # --- Cyme -----------------------------------------------------------------------------------

    def measure_cyme(self, rate: int, length_s: float) -> None:
        run = self._run
        before = self._settled()
        leader, *others = sorted(self._branches, key=_counted, reverse=True)
        counted = _counted(leader)
        memory = []

        def observe() -> None:
            began = time.perf_counter()
            leader.client.all_branches()
            run.add("the API, ms", 1e3 * (time.perf_counter() - began))
            memory.append(leader.process.memory_info().rss / 1e6)
            run.add("the broker, MB", self._broker.memory_info().rss / 1e6)
            for other in others:
                states = [each.state for each in other.client.all_branches()]
                run.add("suspected branches", len(states) - states.count("alive"))

        # What a branch takes at rest, and for the questions above, is no cost of a task.
        processes = [each.process for each in (leader, *others)]
        at_first = list(map(_cpu_s, processes))
        began = time.monotonic()
        while time.monotonic() < began + SETTLED_S:
            for each in self._branches:
                each.client.all_branches()
            time.sleep(0.1)
        at_start = list(map(_cpu_s, processes))
        since = time.time()
        played = self._play(rate, length_s, observe)
        stored = self._settled()
        figures = ("Cyme, us", "the branch with the copy, us")
        for figure, process, first, start in zip(
            figures, processes, at_first, at_start, strict=False
        ):
            resting_s = (start - first) * played.took_s / SETTLED_S
            run.add(figure, 1e6 * (_cpu_s(process) - start - resting_s) / played.tasks)
        run.add("played, tasks/s", played.tasks / played.took_s)
        run.add("the branch, MB", *memory)
        half = len(memory) // 2
        run.add("its growth in the second half, MB", max(memory[half:]) - max(memory[: half + 1]))
        stored.subtract(before)
        stored["tasks in /metrics"] = _counted(leader) - counted
        run.add("unfinished or lost tasks", stored.pop("unfinished or lost tasks"))
        for what, number in stored.items():
            expected = played.failures if what.startswith("failures") else played.tasks
            run.add(f"{what}, off by", abs(expected - number))
        for period in leader.client.missing_periods():
            opened, end = (datetime.fromisoformat(str(period[it])) for it in ("since", "until"))
            if end.timestamp() > since:
                run.add(f"named as {period['reason']}, s", (end - opened).total_seconds())

    def _settled(self) -> Counter[str]:
        stored = None
        while stored != (stored := self._stored()):
            time.sleep(SETTLED_S)
        return stored

    def _stored(self) -> Counter[str]:
        """Count in the files, because the API gives up a count of millions after a second."""
        stored: Counter[str] = Counter()
        for path in self._run.directory.rglob(TASKS_FILE):
            with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as db:
                for what, query in _STORED.items():
                    stored[what] += db.execute(query).fetchone()[0] or 0
        return stored

    # --- Flower ---------------------------------------------------------------------------------

    def measure_flower(self) -> None:
        """Find the highest rate that Flower follows without Cyme beside it, and its cost there."""
        run = self._run
        for each in run.processes():
            with suppress(psutil.NoSuchProcess):
                each.kill()
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        command = ("-m", "celery", "-A", SHOP, "flower", "--address=127.0.0.1", f"--port={port}")
        flower = run.spawn("flower", sys.executable, *command, cwd=ROOT)

        def counted() -> int:
            with suppress(OSError), urlopen(f"http://127.0.0.1:{port}/metrics", timeout=1) as reply:
                return _sum("flower_events_total.*task-(?:succeeded|failed)", reply.read().decode())
            return 0

        run.wait_until(lambda: self._play(100, 0, lambda: None) and counted(), "Flower listens")
        followed = None
        for rate in FLOWER_RATES:
            time.sleep(1.0)
            before = counted()
            start = _cpu_s(flower)
            played = self._play(rate, FLOWER_STEP_S, lambda: None)
            time.sleep(1.0)
            cost_s = _cpu_s(flower) - start
            if counted() - before < played.tasks:
                break
            followed = played.tasks / played.took_s, 1e6 * cost_s / played.tasks
        if followed is None:
            raise BenchmarkFailed("Flower has not followed the lowest rate.")
        run.add("Flower's highest rate, tasks/s", followed[0])
        run.add("Flower, us", followed[1])
        run.compare("Cyme, us", "Flower, us")


def _cpu_s(process: psutil.Process) -> float:
    return sum(process.cpu_times()[:2])


def _counted(branch: Branch) -> int:
    return _sum("celery_task_(?:succeeded|failed)_total", branch.client.metrics())


def _sum(pattern: str, metrics: str) -> int:
    return round(sum(map(float, re.findall(rf"^{pattern}.* (\S+)$", metrics, re.MULTILINE))))
