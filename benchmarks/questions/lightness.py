"""The part of the question ``watch`` that compares a start, a low rate and the memory."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, suppress
from functools import partial
from tempfile import mkdtemp
from urllib.request import urlopen
from uuid import uuid4

import psutil
from celery import Celery

from benchmarks.run import Run, used_s

BARS = {
    "Cyme's page, s beside Flower's page, s": "median <= 1.3",
    "Cyme's start, processor s beside Flower's start, processor s": "median <= 1.5",
    "Cyme idle, %": "median <= 0.5",
    "Cyme with 10 tasks a second, % beside Flower with 10 tasks a second, %": "median <= 0.5",
    "Cyme, MiB beside Flower, MiB": "median <= 1.3",
    "Cyme after many tasks, MiB beside Flower after many tasks, MiB": "median <= 1",
}

#: Both programs have found the worker after this many seconds.
SETTLE_S = 15.0

#: Flower keeps 100,000 tasks by default, and follows this many a second.
PLAYED_PER_S = 500
_BATCH = 50


def measure(run: Run, ten_a_second: Callable[[], AbstractContextManager[object]]) -> None:
    """Add the figures. A plain worker must run, and ``ten_a_second`` sends tasks to it."""
    for _ in range(run.either(4, 1)):
        for process in _start_both(run).values():
            run.stop(process)
    programs = _start_both(run)
    run.compare("Cyme's page, s", "Flower's page, s")
    run.compare("Cyme's start, processor s", "Flower's start, processor s")
    time.sleep(SETTLE_S)
    window_s = run.either(60.0, 30.0)
    _add_shares(run, programs, "idle", window_s)
    with ten_a_second():
        _add_shares(run, programs, "with 10 tasks a second", window_s)
    run.compare("Cyme with 10 tasks a second, %", "Flower with 10 tasks a second, %")
    _add_memory(run, programs, "")
    _play(run, run.either(100_000, 20_000))
    _add_memory(run, programs, " after many tasks")
    for process in programs.values():
        run.stop(process)


def _start_both(run: Run) -> dict[str, psutil.Popen]:
    state = mkdtemp(dir=run.directory)  # a first start, as in a container without a volume
    return {
        "Cyme": _start(run, "Cyme", "/admin/", "cyme.cli", "watch", "--state-dir", state),
        "Flower": _start(run, "Flower", "/", "celery", "flower", "--address=127.0.0.1"),
    }


def _start(run: Run, name: str, page: str, *command: str) -> psutil.Popen:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    process = run.start("-m", *command, f"--port={port}")
    answers = partial(_answers, f"http://127.0.0.1:{port}{page}")
    run.add(f"{name}'s page, s", run.wait_until(answers, f"the page of {name} answers"))
    run.add(f"{name}'s start, processor s", sum(process.cpu_times()[:4]))
    return process


def _answers(url: str) -> bool:
    with suppress(OSError), urlopen(url, timeout=30) as reply:
        return bool(reply.read())
    return False


def _add_shares(run: Run, programs: Mapping[str, psutil.Popen], what: str, window_s: float) -> None:
    for name, used in zip(programs, used_s(window_s, programs.values()), strict=True):
        run.add(f"{name} {what}, %", 100.0 * used / window_s)


def _add_memory(run: Run, programs: Mapping[str, psutil.Popen], when: str) -> None:
    for name, process in programs.items():
        family = [process, *process.children(recursive=True)]
        run.add(f"{name}{when}, MiB", sum(each.memory_full_info().pss for each in family) / 2**20)
    run.compare(f"Cyme{when}, MiB", f"Flower{when}, MiB")


def _play(run: Run, tasks: int) -> None:
    """Send the events of tasks as a plain worker does, which is far cheaper than running them."""
    app = Celery(broker=run.broker, set_as_current=False)
    began = time.monotonic()
    with app.connection() as connection:
        events = app.events.Dispatcher(
            connection, hostname="played@here", buffer_group=["task"], buffer_limit=3 * _BATCH
        )
        for number in range(tasks):
            uuid = str(uuid4())
            events.send("task-received", uuid=uuid, name="played", args=f"({number},)", kwargs="{}")
            events.send("task-started", uuid=uuid)
            events.send("task-succeeded", uuid=uuid, result=str(number), runtime=0.01)
            if number % _BATCH == 0:
                time.sleep(max(0.0, began + number / PLAYED_PER_S - time.monotonic()))
        events.flush()
    time.sleep(SETTLE_S)
