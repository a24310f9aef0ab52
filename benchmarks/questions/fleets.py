"""The questions what 'cyme watch' costs for workers with ever new names, as containers have."""

from __future__ import annotations

import time
from urllib.request import Request, urlopen

import msgspec
import psutil

from benchmarks.pods import Fleet
from benchmarks.run import TIMEOUT_S, BenchmarkFailed, Run, used_s
from cyme.branch.registry import running
from cyme.client import Client

BARS = {
    "processor beyond the heartbeats, %": "median <= 3",
    "the same during a trial, %": "median <= 3",
    "status, s": "median <= 2",
    "why, s": "median <= 2",
    "live workers that are not listed as running": "max <= 0",
}
#: The trial of an app without tasks lasts longer than this many seconds.
TRIAL_S = 40.0


def departed(run: Run) -> None:
    """What does an idle 'cyme watch' take with 500 live and 20,000 departed workers?

    Needs --broker. One process plays the workers, with the replies of a real one. They have 20
    queues and 100 task names. The heartbeats cost what as many of a single worker add. At the
    end, a tenth of the workers get a new release, which opens a trial in their groups.
    """
    _watch(run, Fleet(live=500, departed=run.either(20_000, 4_000)))


def departed_tenfold(run: Run) -> None:
    """What does 'departed' give with ten times the queues, task names, errors and releases?"""
    many = {"queues": 200, "names": 1_000, "errors": 200, "releases": 100}
    _watch(run, Fleet(live=500, departed=run.either(20_000, 4_000), **many))


def _watch(run: Run, fleet: Fleet) -> None:
    if not run.broker:
        raise BenchmarkFailed("Name the broker of the plain workers with --broker.")
    run.spawn("real", run.python, "-m", "celery", "worker", "--concurrency=1")
    pods = run.start("-m", "benchmarks.pods")
    state = run.directory / "state"
    _become(pods, Fleet(heartbeats=1))
    branch = run.start("-m", "cyme.cli", "watch", "--port=0", "--state-dir", state)
    run.wait_until(lambda: running(state), "the branch runs")
    (found,) = running(state)
    client = Client(str(found.url), token=found.token)
    run.wait_until(client.unmanaged_workers, "the branch finds a worker")

    def percent(seconds: float) -> float:
        return 100.0 * sum(used_s(seconds, [branch])) / seconds

    time.sleep(5.0)
    alone = percent(run.either(30.0, 5.0))
    _become(pods, Fleet(heartbeats=fleet.heartbeats))
    heartbeats = percent(run.either(30.0, 10.0)) - alone
    run.add("processor for the heartbeats, %", heartbeats)
    _become(pods, fleet)
    time.sleep(run.either(75.0, 20.0))  # a broker counts as busy for a minute after a task
    # A single long round, because the surveys of a large fleet are rare.
    run.add("processor beyond the heartbeats, %", percent(run.either(150.0, 40.0)) - heartbeats)
    run.add("resident, MB", branch.memory_info().rss / 1e6)

    scrape = Request(f"{str(found.url).rstrip('/')}/metrics")
    scrape.add_header("Authorization", f"Bearer {found.token}")
    for _ in range(run.either(7, 3)):
        for command in ("status", "why"):
            began = time.perf_counter()
            asking = run.spawn(command, run.python, "-m", "cyme.cli", command, "--state-dir", state)
            run.add(f"the exit status of {command}", asking.wait(TIMEOUT_S) or 0)
            run.add(f"{command}, s", time.perf_counter() - began)
        began = time.perf_counter()
        with urlopen(scrape, timeout=TIMEOUT_S) as reply:
            reply.read()
        run.add("a scrape, s", time.perf_counter() - began)
    listed = sum(each.state == "running" for each in client.unmanaged_workers())
    run.add("live workers that are not listed as running", fleet.live - listed)

    _become(pods, msgspec.structs.replace(fleet, replaced=fleet.live // 10))
    (app,) = client.all()

    def is_on_trial() -> bool:
        groups = client.get(app).releases.verdict("next").groups
        on_trial = [each for each in groups if each.name and each.verdict == "pending"]
        return len(on_trial) == min(fleet.queues, fleet.live // 10)

    run.wait_until(is_on_trial, "the trials begin", period_s=1.0)
    time.sleep(10.0)  # the watch asks the new workers who they are
    run.add("the same during a trial, %", percent(TRIAL_S) - heartbeats)
    if not is_on_trial():
        raise BenchmarkFailed("The trial has ended during the measurement.")


def _become(pods: psutil.Popen, fleet: Fleet) -> None:
    print(msgspec.json.encode(fleet).decode(), file=pods.stdin, flush=True)
    if not pods.stdout.readline():
        raise BenchmarkFailed("The program of the workers has ended.")
