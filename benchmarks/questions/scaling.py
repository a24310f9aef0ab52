"""A question about scaling by waiting time."""

from __future__ import annotations

import time
from collections import Counter
from pathlib import Path

from celery import Celery

from benchmarks.run import ROOT, BenchmarkFailed, Run
from benchmarks.traffic import evenly, sending

WAIT_UNDER_S = 30.0


def flood(run: Run) -> None:
    """How soon after a flood do tasks wait less than their bound, and does the app shrink again?

    10,000 tasks of one second arrive at once at one gevent worker of 10 slots. The app may have 12
    workers of 50 slots on two branches. A probe task is sent every second, and one task in 500
    takes two minutes. A stop drops tasks at once, so ending a busy worker would lose some.
    """
    tasks, calm_s, longest_s = run.either((10_000, 600.0, 120.0), (3_000, 20.0, 20.0))
    client = run.branches("one", "two")[0].client
    app = client.add("naps", run.broker, celery_app="benchmarks.naps", workdir=str(ROOT))
    app.update(pool="gevent", max_concurrency=10, stop_timeout=0)
    app.instances.add("w1", wait_s=60)
    app.scaling.set(wait_under=WAIT_UNDER_S, min=1, max=12, max_concurrency=50, calm=calm_s)
    celery = Celery(broker=run.broker, set_as_current=False)
    ended = run.directory / "ended"
    ended.touch()
    sent_at: dict[int, float] = {}

    def send(name: object, seconds: float, **options: object) -> None:
        celery.send_task("benchmarks.naps.nap", (name, seconds), queue="naps", **options)

    def probe(number: int, seconds: float) -> None:
        sent_at[number] = time.time()
        send(f"probe-{number}", seconds)

    # The queue is paused while it fills, so the tasks arrive at once however slow the sender is.
    queue = app.queues.get("naps")
    queue.pause()
    worker = app.instances.get("w1")
    run.wait_until(
        lambda: "instance.cancel" in {each.kind for each in worker.events()}, "the pause"
    )
    time.sleep(2.0)
    with celery.producer_or_acquire() as producer:
        for number in range(tasks):
            send(number, 1.0 if number % 500 else longest_s, producer=producer)
    began = time.time()
    queue.resume()
    seen_at: dict[str, float] = {}
    with sending(evenly(1.0), probe):
        run.wait_until(
            lambda: _noted(ended, seen_at) and "probe-0" in seen_at, "the backlog goes", 0.5
        )
    run.wait_until(lambda: _noted(ended, seen_at) == tasks + len(sent_at), "all tasks end", 0.5)
    waits = {at - began: seen_at[f"probe-{number}"] - at for number, at in sent_at.items()}
    late = [at for at, wait_s in waits.items() if wait_s >= WAIT_UNDER_S]
    run.add(
        "until new tasks wait under 30 s, s", min(at for at in waits if at > max(late, default=-1))
    )
    run.add("until the backlog is gone, s", seen_at["probe-0"] - began)
    run.add("the most workers", len(app.instances.values()))
    for what, kind in (
        ("a pool has grown", "instance.autoscale"),
        ("a new worker runs", "instance.started"),
    ):
        events = (event for each in app.instances.values() for event in each.events())
        moments = (each.at.timestamp() - began for each in events if each.kind == kind)
        run.add(f"until {what}, s", min(each for each in moments if each > 0))
    calm_at = time.time()
    while len(app.instances.values()) > 1:
        if time.time() - calm_at > calm_s + 300:
            raise BenchmarkFailed("The app has not shrunk to its minimum.")
        time.sleep(2.0)
    run.add("from the last task to the minimum, s", time.time() - calm_at)
    times = Counter(ended.read_text().split())
    run.add("tasks lost or cut", tasks + len(sent_at) - len(times))
    run.add("tasks run twice", times.total() - len(times))


def _noted(ended: Path, seen_at: dict[str, float]) -> int:
    """Note when each task was first seen to have ended; return how many have."""
    now = time.time()
    for name in ended.read_text().split("\n")[:-1]:
        seen_at.setdefault(name, now)
    return len(seen_at)
