"""Gives each run of a watched worker the number of the release that the worker announces.

A new worker ends its first tasks before its release has a record. Those runs wait here, because
their errors would otherwise count as errors of the earlier code.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from cyme.watching.performance.runs import FIRST_CODE

#: At most this many runs wait, for at most this many seconds. Then only their label counts.
UNNUMBERED_MAX: Final = 10_000
UNNUMBERED_S: Final = 20.0


class UnnumberedRun(NamedTuple):
    """``enter`` takes the app, the number of the release, and the time."""

    worker_id: str
    app: str  # as far as it is known
    label: str  # from its worker's heartbeats; empty without any
    at: float
    enter: Callable[[str, int, float], None]


class Announced(NamedTuple):
    """The app of a worker, and the names of its release and its group, which may be empty."""

    app: str
    label: str
    group: str = ""


class AttachedRuns:
    def __init__(self) -> None:
        self._workers: Mapping[str, Announced] = {}
        self._numbers: Mapping[str, Mapping[str, int]] = {}
        self._waiting: deque[UnnumberedRun] = deque()

    def number_of(self, worker_id: str, app: str, label: str) -> int | None:
        """Return the release of a worker; None while that is not known."""
        worker = self._workers.get(worker_id)
        if worker is None:  # it may be of another app, which has a release of the same name
            return None if label or any(self._numbers.values()) else FIRST_CODE
        if worker.app != app:
            return None
        if not worker.label:
            return FIRST_CODE
        return self._numbers.get(app, {}).get(label or worker.label)

    def group_of(self, worker_id: str) -> str:
        """Return the group of a worker; empty while that is not known."""
        worker = self._workers.get(worker_id)
        return "" if worker is None else worker.group

    def put_off(self, run: UnnumberedRun) -> None:
        self._waiting.append(run)
        if len(self._waiting) > UNNUMBERED_MAX:
            oldest = self._waiting.popleft()
            oldest.enter(oldest.app, FIRST_CODE, run.at)

    def learn(
        self, workers: Mapping[str, Announced], numbers: Mapping[str, Mapping[str, int]], now: float
    ) -> None:
        """Take the workers by their ids, and for each app the number of each label."""
        self._workers = workers
        self._numbers = numbers
        waiting = self._waiting
        self._waiting = deque()
        for run in waiting:
            app = workers[run.worker_id].app if run.worker_id in workers else run.app
            number = self.number_of(run.worker_id, app, run.label)
            if number is None and 0 <= now - run.at < UNNUMBERED_S:
                self._waiting.append(run)
            else:  # a worker that finishes its last tasks may have left the list
                number = numbers.get(app, {}).get(run.label) if number is None else number
                run.enter(app, number or FIRST_CODE, now)
