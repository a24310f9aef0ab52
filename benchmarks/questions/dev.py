"""The question about the start of ``cyme dev``."""

from __future__ import annotations

import sys
import time
from pathlib import Path

from benchmarks.run import Run

#: Two ways to spend five seconds on an import.
_LOADS = {
    "sleeps": "time.sleep(5)",
    "computes": "end = time.process_time() + 5\nwhile time.process_time() < end: pass",
}

_SHOP = """
import pathlib, time
from celery import Celery
{load}
app = Celery("shop", broker={broker!r})
app.conf.task_default_queue = {queue!r}
app.conf.beat_schedule = {{"tick": {{"task": "shop.tick", "schedule": 1}}}}

@app.task
def tick():
    pathlib.Path("ticked").touch()
"""


def dev(run: Run) -> None:
    """How much later than 'celery worker -B' does 'cyme dev' run the first periodic task?

    The application needs five seconds to load, and its task is due every second.
    """
    run.branches("one")  # for its broker
    state = ("--state-dir", str(run.directory / "dev"))
    by_cyme = ("-m", "cyme.cli", "dev", "--port", "0", "--python", sys.executable, *state)
    by_celery = ("-m", "celery", "-A", "shop", "worker", "-B")

    def first_task_s(name: str, load: str, command: tuple[str, ...]) -> float:
        (project := run.directory / name).mkdir()
        (project / "shop.py").write_text(_SHOP.format(load=load, broker=run.broker, queue=name))
        return _until_ticked_s(run, project, command)

    for number in range(run.either(3, 1)):
        for name, load in _LOADS.items():
            ours_s = first_task_s(f"cyme-{name}-{number}", load, by_cyme)
            peer_s = first_task_s(f"celery-{name}-{number}", load, by_celery)
            run.add(f"cyme dev with an import that {name}, s", ours_s)
            run.add(f"celery worker -B with an import that {name}, s", peer_s)
            run.add(f"later with an import that {name}, s", ours_s - peer_s)


def _until_ticked_s(run: Run, project: Path, command: tuple[str, ...]) -> float:
    began = time.monotonic()
    process = run.start(*command, cwd=project)
    run.wait_until((project / "ticked").exists, "the first task has run")
    took_s = time.monotonic() - began
    run.stop(process)
    return took_s
