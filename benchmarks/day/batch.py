"""Plays both sides of several days at the same time, each side in its own process.

No day begins before all sides are ready. So no start disturbs a measurement, and both sides of a
day see the same load of the machine.
"""

from __future__ import annotations

import gc
import multiprocessing
import os
import signal
import time
import traceback
from collections.abc import Mapping
from contextlib import ExitStack
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from benchmarks.day.side import Outcome, Side
from benchmarks.run import TIMEOUT_S, BenchmarkFailed, Run
from tests.support.days import Day

SIDES = ("cyme", "plain")
#: The workers that answered last finish their start in this time.
LEAD_TIME_S = 3.0


def play(
    days: Mapping[Path, Day], checkout: Path, idle_s: float, *, has_readers: bool
) -> list[list[Outcome | BenchmarkFailed]]:
    """Play each day in its new directory, and return the outcomes of its ``SIDES``."""
    # A fork spares each side a second of imports.
    context = multiprocessing.get_context("fork")
    pipes: list[Connection] = []
    with ExitStack() as stack:
        for directory, day in days.items():
            for name in _sides(day):
                run = Run(directory=directory / name, checkout=checkout)
                run.directory.mkdir(parents=True)
                ours, theirs = context.Pipe()
                side = Side(run, day, is_managed=name == "cyme", has_readers=has_readers)
                process = context.Process(target=_play_side, args=(run, side, idle_s, theirs))
                process.start()
                theirs.close()
                stack.callback(process.join, TIMEOUT_S)
                stack.callback(process.terminate)
                pipes.append(stack.enter_context(ours))
        failures = {pipe: _receive(pipe, 3 * TIMEOUT_S) for pipe in pipes}
        began_at = time.time() + LEAD_TIME_S
        for pipe in pipes:
            if not failures[pipe]:
                pipe.send(began_at)
        timeout_s = max(day.traffic.length_s for day in days.values()) + idle_s + 3 * TIMEOUT_S
        outcomes = [failures[pipe] or _receive(pipe, timeout_s) for pipe in pipes]
    return [[outcomes.pop(0) for _ in _sides(day)] for day in days.values()]


def _sides(day: Day) -> tuple[str, ...]:
    """A day with gaps checks only what Cyme tells, so it needs no plain side."""
    return SIDES[:1] if day.setup.scenario == "gaps" else SIDES


def _receive(pipe: Connection, timeout_s: float) -> Any:
    try:
        return pipe.recv() if pipe.poll(timeout_s) else BenchmarkFailed("A side hangs.")
    except EOFError:
        return BenchmarkFailed("The process of a side has died.")


def _play_side(run: Run, side: Side, idle_s: float, pipe: Connection) -> None:
    os.setsid()  # Linux would give all senders of one session the processor time of one worker.
    # These variables would win over the settings, and send the day to somebody's real broker.
    for name in [each for each in os.environ if each.startswith(("CELERY_", "BROKER_", "RESULT_"))]:
        del os.environ[name]
    outcome: Outcome | BenchmarkFailed
    try:
        side.prepare()
        pipe.send(None)
        outcome = side.play(_receive(pipe, 4 * TIMEOUT_S), idle_s)
    except Exception:  # noqa: BLE001 - the other days go on
        outcome = BenchmarkFailed(f"{run.directory.name}: {traceback.format_exc()}")
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        gc.freeze()  # A collected result of Celery would call its backend, which ends now.
        run.end()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    pipe.send(outcome)
