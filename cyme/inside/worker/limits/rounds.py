"""Runs a function in a worker's event loop: at intervals, and soon after any thread asks."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any


class Rounds:
    """The rounds on one connection of a consumer.

    Args:
        run_round: Returns the seconds until its next round. Two rounds never overlap.
        alarm: A pipe, because Celery's event loop has no call for other threads.
    """

    def __init__(
        self, consumer: Any, run_round: Callable[[], float], alarm: tuple[int, int]
    ) -> None:
        self._hub = consumer.hub
        self._timer = consumer.timer
        self._run_round = run_round
        self._alarm = alarm
        self._pause_s = 1.0
        self._is_stopped = self._is_running = self._is_wanted = False

    def start(self) -> None:
        if self._hub is not None:
            self._hub.add_reader(self._alarm[0], self._on_alarm)
        self._timer.call_after(0, self._on_time)

    def stop(self) -> None:
        self._is_stopped = True  # the timer's last entry does nothing
        if self._hub is not None:
            self._hub.remove(self._alarm[0])

    def soon(self) -> None:
        if self._is_wanted or self._is_stopped:
            return
        self._is_wanted = True
        if self._hub is None:
            self._timer.call_after(0, self._run)
        else:
            with suppress(BlockingIOError):
                os.write(self._alarm[1], b".")

    def _on_alarm(self) -> None:
        with suppress(BlockingIOError):
            os.read(self._alarm[0], 4096)
        self._run()

    def _on_time(self) -> None:
        try:
            self._run()
        finally:
            if not self._is_stopped:
                self._timer.call_after(self._pause_s, self._on_time)

    def _run(self) -> None:
        if self._is_stopped or self._is_running:
            return
        self._is_running = True
        self._is_wanted = False
        try:
            self._pause_s = self._run_round()
        finally:
            self._is_running = False
            if self._is_wanted and self._hub is None:  # its greenlet may have come too early
                self._timer.call_after(0, self._run)


def new_alarm() -> tuple[int, int]:
    ends = os.pipe()
    for each in ends:
        os.set_blocking(each, False)
    return ends
