"""Questions about the memory of workers."""

from __future__ import annotations

import os
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

import psutil
from celery import Celery

from benchmarks.run import ROOT, BenchmarkFailed, Run
from benchmarks.traffic import at_random, sending

MIB = 1024**2


def leak(run: Run) -> None:
    """Does max_memory contain a worker that leaks 50 MB a minute, and is a task lost?

    A prefork worker of 8 processes runs 5 tasks a second. They take 0.7 s on average, at most 20.
    """
    minutes, limit_mib = run.either((30, 300), (3, 220))
    per_s = 5.0
    leaked_bytes_per_s = 50e6 / 60
    client = run.branches("one")[0].client
    app = client.add("leaks", run.broker, celery_app="benchmarks.leaks", workdir=str(ROOT))
    app.update(min_concurrency=8, max_concurrency=8, max_memory=limit_mib * MIB)
    app.instances.add("leaky", wait_s=120)
    celery = Celery(broker=run.broker, set_as_current=False)

    def send(number: int, seconds: float) -> None:
        arguments = (number, seconds, int(leaked_bytes_per_s / per_s))
        celery.send_task("benchmarks.leaks.leak", arguments, queue="naps")

    workers: set[int] = set()
    until = time.monotonic() + 60.0 * minutes
    with sending(at_random(per_s, median_s=0.3, sigma=1.3, longest_s=20.0), send) as sent:
        while time.monotonic() < until:
            if sizes := _memory_by_session(run.directory / "one" / "workers"):
                workers.update(sizes)
                run.add("the largest worker, % of its limit", max(sizes.values()) / limit_mib * 100)
                run.add("a worker and its successor, MiB", sum(sizes.values()))
            time.sleep(1.0)
    ended = run.directory / "ended"
    with suppress(BenchmarkFailed):  # a task that has not ended by then is lost
        run.wait_until(lambda: len({*ended.read_text().split()}) == len(sent), "all end", 1.0)
    times = Counter(ended.read_text().split())
    run.add("workers replaced", len(workers) - 1)
    run.add("tasks", len(sent))
    run.add("tasks lost", len(sent) - len(times))
    run.add("tasks run twice", times.total() - len(times))


def _memory_by_session(directory: Path) -> dict[int, float]:
    """Return the PSS of each worker under a directory in MiB, without asking its branch."""
    sizes: dict[int, float] = {}
    for process in psutil.process_iter(["environ"]):
        if (process.info["environ"] or {}).get("CYME_WORKER", "").startswith(str(directory)):
            with suppress(psutil.Error, OSError):
                session, memory = os.getsid(process.pid), process.memory_full_info()
                sizes[session] = sizes.get(session, 0.0) + (memory.pss + memory.swap) / MIB
    return sizes
