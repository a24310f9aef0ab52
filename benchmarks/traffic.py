"""Sends generated traffic by the real clock, while a question does something else."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Lock, Thread
from typing import Any

from tests.support.days import Burst, Flow, Span, TaskKind, Traffic

DAY_S = 86_400
#: One sender waits for each of the broker's answers, and falls behind on a busy machine.
SENDERS = 8


def at_random(per_s: float, **kind: Any) -> Traffic:
    """Return random arrivals of tasks with some fields of ``TaskKind``."""
    return Traffic(seed=1, flows=(Flow(TaskKind(name="task", **kind), per_s),))


def evenly(per_s: float, run_s: float = 0.0) -> Traffic:
    """Return equal tasks at equal distances, for probes and for measuring a cost."""
    kind = TaskKind(name="task", median_s=run_s, sigma=0.0)
    return Traffic(seed=1, bursts=(Burst(kind, round(per_s * DAY_S), Span(0, DAY_S)),))


@contextmanager
def sending(traffic: Traffic, send: Callable[[int, float], object]) -> Iterator[list[int]]:
    """Call ``send`` with each task's number and duration within a block; yield the sent numbers."""
    is_over = Event()
    turn = Lock()
    began = time.monotonic()
    tasks = enumerate((job.at_s, task.run_s) for job in traffic.jobs() for task in job.tasks)
    sent: list[int] = []

    def take() -> tuple[int, tuple[float, float]] | None:
        with turn:
            return next(tasks, None)

    def keep_sending() -> None:
        for number, (at_s, run_s) in iter(take, None):
            if is_over.wait(began + at_s - time.monotonic()):
                return
            send(number, run_s)
            sent.append(number)

    senders = [Thread(target=keep_sending) for _ in range(SENDERS)]
    for sender in senders:
        sender.start()
    try:
        yield sent
    finally:
        is_over.set()
        for sender in senders:
            sender.join()
