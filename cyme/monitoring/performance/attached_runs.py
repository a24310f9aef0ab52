"""Gives each run of a watched worker the number of the release that the worker announces.

A new worker ends its first tasks before its release has a record. Those runs wait here, because
their errors would otherwise count as errors of the earlier code.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from cyme.monitoring.performance.runs import FIRST_CODE

#: At most this many runs wait, for at most this many seconds. Then they belong to no release.
UNNUMBERED_MAX: Final = 10_000
UNNUMBERED_S: Final = 15.0


class UnnumberedRun(NamedTuple):
    """``enter`` takes the number of the release, and the time."""

    node: str
    label: str  # from its worker's heartbeats; empty without any
    at: float
    enter: Callable[[int, float], None]


class AttachedRuns:
    def __init__(self) -> None:
        self._labels: Mapping[str, str] = {}
        self._numbers: Mapping[str, int] = {}
        self._waiting: deque[UnnumberedRun] = deque()

    def number_of(self, node: str, label: str) -> int | None:
        """Return the release of a worker; None while that is not known."""
        announced = self._labels.get(node)
        if announced == "" or not (label or self._numbers):
            return FIRST_CODE
        return self._numbers.get(label or announced or "")

    def put_off(self, run: UnnumberedRun) -> None:
        self._waiting.append(run)
        if len(self._waiting) > UNNUMBERED_MAX:
            self._waiting.popleft().enter(FIRST_CODE, run.at)

    def learn(self, labels: Mapping[str, str], numbers: Mapping[str, int], now: float) -> None:
        """Take the label of each node, which may be empty, and the number of each label."""
        self._labels, self._numbers = labels, numbers
        waiting, self._waiting = self._waiting, deque()
        for run in waiting:
            number = self.number_of(run.node, run.label)
            if number is None and 0 <= now - run.at < UNNUMBERED_S:
                self._waiting.append(run)
            else:
                run.enter(number or FIRST_CODE, now)
