"""Whether a limit is kept while workers and branches are killed, and what waiting values cost."""

from __future__ import annotations

import os
import random
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from threading import Thread
from typing import NamedTuple

import psutil
from celery import Celery

from benchmarks.run import ROOT, BenchmarkFailed, Branch, Run

AT_ONCE = 40
#: Five workers have twice as many slots as the limit allows.
SLOTS = 16
#: The branch and the pool of each.
WORKERS = {
    "w1": ("one", "prefork"),
    "w2": ("two", "prefork"),
    "w3": ("three", "threads"),
    "w4": ("one", "gevent"),
    "w5": ("two", "threads"),
}
VICTIMS = ("worker", "branch", "worker", "all branches", "worker")
#: The shortest and the longest task, in seconds.
TASK_S = (0.05, 0.55)
#: The run is over if no task starts for this long, in seconds.
STALLED_S = 200.0


class Call(NamedTuple):
    """One run of a task, by its own clock readings; a killed one ends with its worker."""

    number: int
    start: float
    end: float
    is_killed: bool


def limit(run: Run) -> None:
    """Is a limit kept, and used, while workers and branches are killed?

    Five workers on three branches. Of every five kills, three hit a worker, one a branch,
    and one all branches at once. The branches stay away for ten seconds.
    """
    count, kills = run.either((100_000, 10), (4_000, 5))
    ids = sorted({branch for branch, _ in WORKERS.values()})
    branches = dict(zip(ids, run.branches(*ids), strict=True))
    app = branches["one"].client.add(
        "calls", run.broker, celery_app="benchmarks.calls", workdir=str(ROOT)
    )
    app.update(min_concurrency=SLOTS, max_concurrency=SLOTS)
    app.limits.add("call", at_once=AT_ONCE)
    for name, (branch, pool) in WORKERS.items():
        app.instances.add(name, branch=branch, pool=pool, wait_s=120)
    (run.directory / "calls").touch()
    sender = Thread(target=_send, args=(run.broker, count), daemon=True)
    sender.start()
    killed: dict[int, float] = {}
    progress = _ended(run)
    for number in range(kills):
        next(each for each in progress if each >= count * (number + 1) / (kills + 2))
        victim = VICTIMS[number % len(VICTIMS)]
        if victim == "worker":
            killed |= _kill_worker(run, branches["one"])
        else:
            _kill_branches(run, branches, [random.choice(ids)] if victim == "branch" else ids)
    with suppress(BenchmarkFailed):  # the tasks that have not ended by then are lost
        next(each for each in progress if each >= count)
    time.sleep(2 * TASK_S[1])
    _judge(run, _calls(run, killed), count)
    run.add("kills", kills)


def values(run: Run) -> None:
    """Does a task that waited for a limit cost more when many values wait?

    One task blocks the total while the others are parked, one for each value. The figure is the
    worker's processor time for the first of them. Then the others are cancelled.
    """
    [branch] = run.branches("one")
    app = branch.client.add("calls", run.broker, celery_app="benchmarks.calls", workdir=str(ROOT))
    app.limits.add("early", at_once=1, per="number", total=2)
    app.instances.add("w1", min_concurrency=4, max_concurrency=4, wait_s=120)
    (run.directory / "calls").touch()
    worker = psutil.Process(app.instances.get("w1").pids[0])
    many = run.either(10_000, 2_000)

    def count(kind: str) -> int:
        return (run.directory / "calls").read_text().count(kind)

    def block(celery: Celery) -> list[str]:
        ids = [celery.send_task("early", (-n, 3600), queue="calls").id for n in (1, 2)]
        run.wait_until(lambda: app.limits.get("early").in_use == len(ids), "the total is full", 1)
        return ids

    def park(celery: Celery, numbers: int) -> list[str]:
        blocking = block(celery)
        for number in range(numbers):
            celery.send_task("early", (number, 0), queue="calls")
        run.wait_until(lambda: app.limits.get("early").waiting == numbers, "all tasks wait", 2)
        return blocking

    with Celery(broker=run.broker, set_as_current=False) as celery:
        for figure, numbers in (("with 100 values, ms", 100), ("with many values, ms", many)):
            blocking = park(celery, numbers)
            goal = count("end") + 100
            before = count("end")
            began_s = sum(worker.cpu_times()[:2])
            celery.control.revoke(blocking, terminate=True)
            run.wait_until(lambda goal=goal: count("end") >= goal, "100 tasks have run")  # type: ignore[misc]
            spent_s = sum(worker.cpu_times()[:2]) - began_s
            run.add(figure, 1000 * spent_s / (count("end") - before))
    app.instances.get("w1").update(is_enabled=False)
    run.wait_until(lambda: app.instances.get("w1").state == "stopped", "the worker has stopped", 1)
    began = time.monotonic()
    cancelled = branch.client.cancel_matching(app="calls", state="PENDING")["count"]
    run.add("a cancel, s", time.monotonic() - began)
    run.add("tasks that the cancel missed", 100 + many - count("end") - cancelled)
    run.compare("with many values, ms", "with 100 values, ms")


def _send(broker: str, count: int) -> None:
    with Celery(broker=broker, set_as_current=False) as celery:
        for number in range(count):
            celery.send_task("call", (number, random.uniform(*TASK_S)), queue="calls")


def _ended(run: Run) -> Iterator[int]:
    """Yield how many different tasks have ended, twice a second."""
    numbers = set[str]()
    grew_at = time.monotonic()
    rest = ""
    with (run.directory / "calls").open() as file:
        while time.monotonic() - grew_at < STALLED_S:
            *lines, rest = (rest + file.read()).split("\n")
            numbers.update(line.split()[1] for line in lines if line.startswith("end"))
            grew_at = time.monotonic() if lines else grew_at
            yield len(numbers)
            time.sleep(0.5)
    raise BenchmarkFailed(f"No task has started for {STALLED_S:.0f} s.")


def _kill_worker(run: Run, branch: Branch) -> dict[int, float]:
    """Kill the main process of a worker; return when that was, by its session."""
    instances = branch.client.apps.of("calls").instances
    run.wait_until(lambda: {each.state for each in instances.values()} == {"running"}, "all run", 1)
    process = psutil.Process(random.choice(instances.values()).pids[0])
    session = os.getsid(process.pid)
    processes = [process, *process.children()]
    process.kill()
    # The tasks count as running until their processes are seen to be gone.
    while any(map(_lives, processes)):
        time.sleep(0.0005)
    return {session: time.monotonic()}


def _lives(process: psutil.Process) -> bool:
    with suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE
    return False


def _kill_branches(run: Run, branches: dict[str, Branch], ids: Sequence[str]) -> None:
    for each in ids:
        branches[each].process.kill()
    time.sleep(10.0)
    branches.update(run.restart_all(*ids))


def _calls(run: Run, killed: Mapping[int, float]) -> list[Call]:
    calls = []
    begun = defaultdict[tuple[int, int], list[float]](list)
    for line in (run.directory / "calls").read_text().splitlines():
        kind, number, moment, worker = line.split()
        if kind == "start":
            begun[int(number), int(worker)].append(float(moment))
        else:
            start = begun[int(number), int(worker)].pop(0)
            calls.append(Call(int(number), start, float(moment), is_killed=False))
    for (task, session), starts in begun.items():
        # A task without an end, whose worker was not killed, counts as running for ever.
        end = killed.get(session, float("inf"))
        calls += [Call(task, start, max(start, end), is_killed=True) for start in starts]
    return calls


def _judge(run: Run, calls: Sequence[Call], count: int) -> None:
    starts = sorted(each.start for each in calls)
    # The last tasks may be those that a killed worker had prefetched; they wait for no limit.
    until = starts[-1 - len(WORKERS) * SLOTS * 4]
    steps = sorted([*((each.start, 1) for each in calls), *((each.end, -1) for each in calls)])
    running = 0
    most = 0
    used_s = 0.0
    full = list[float]()
    for (moment, change), (following, _) in pairwise(steps):
        running += change
        most = max(most, running)
        if running == AT_ONCE and moment <= until:
            full.append(moment)
        used_s += running * max(0.0, min(following, until) - moment)
    times = Counter(each.number for each in calls if not each.is_killed)
    run.add("tasks", count)
    run.add("most at once, over the limit", most - AT_ONCE)
    run.add(
        "longest time without a start, s", max(b - a for a, b in pairwise(starts) if b <= until)
    )
    run.add(
        "longest time below the limit, s",
        max(b - a for a, b in pairwise([starts[0], *full, until])),
    )
    run.add("use of the limit, %", 100 * used_s / (AT_ONCE * (until - starts[0])))
    run.add("tasks/s", sum(each <= until for each in starts) / (until - starts[0]))
    run.add("tasks lost", count - len(times))
    run.add("tasks cut by a kill", sum(each.is_killed for each in calls))
    run.add("tasks completed twice", times.total() - len(times))
