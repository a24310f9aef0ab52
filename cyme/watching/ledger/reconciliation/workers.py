"""Hands the events and the answers of a broker's workers to the count of each process."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from math import inf
from typing import Final

from cyme.models.inspection import OwnCount
from cyme.models.task_events import SENT, STARTED, TaskEvent, WorkerEvent
from cyme.watching.history.missing_periods import Span
from cyme.watching.ledger.heard_workers import WORKER_KEPT_S, WORKERS_MAX
from cyme.watching.ledger.reconciliation.losses import Losses
from cyme.watching.ledger.reconciliation.worker import CountedWorker, Sends, Shortfall

#: A worker that has not reported for this many seconds will not make up for its deficit.
VANISHED_S: Final = 180.0

#: The start of a task that a heartbeat has counted arrives within this many seconds, or never.
ENDED_S: Final = 10.0


class Reconciliation:
    """The counts of one broker's workers. ``now`` is always in seconds since 1970 UTC."""

    def __init__(self) -> None:
        self._workers: dict[tuple[str, int | None], CountedWorker] = {}
        self._losses: list[Span] = []
        self._since: float = inf  # the workers have all starts after this moment

    def begin(self, now: float) -> None:
        """Excuse all deficits, after a gap of the branch. ``now`` is ``inf`` while that lasts."""
        self._since = now
        for worker in self._workers.values():
            worker.note_early_runs()
            worker.balance = None

    def take(self, events: Iterable[TaskEvent | WorkerEvent], now: float) -> None:
        """Count events as they arrive, also those that the ledger will skip."""
        for event in events:
            if isinstance(event, WorkerEvent):
                if event.own_state is not None:  # a process of the pool may have sent it
                    continue
                worker = self._heard(event.node, event.pid, now)
                # The last heartbeat of a process may come after the first of its successor.
                if event.started is not None and event.online:
                    worker.take_heartbeat(event, event.started, now)
                elif event.started is not None:
                    worker.note_unanswered_runs(event.started)
            elif event.kind is STARTED:
                self._heard(event.node, event.pid, now).take_start(event.clock, now)
            elif event.kind is not SENT and (known := self._workers.get((event.node, event.pid))):
                known.arrivals.heard_at = now

    def take_answer(self, node: str, answer: OwnCount, sends: Sends, now: float) -> None:
        """Compare a worker's answer to ``stats``. The branch must not be behind with its events."""
        worker = self._workers.get((node, answer.pid)) or self._open(node, answer.pid, now)
        worker.take_answer(answer, sends, now - self._since, now)

    def distrust(self, nodes: Container[str], now: float) -> None:
        """Excuse node names whose events were off, or whose workers' counts would be mixed up."""
        self._since = max(self._since, now)
        for (name, _), worker in self._workers.items():
            if name in nodes:
                worker.balance = None

    def note_ended(self, nodes: Container[str], now: float) -> None:
        """Record the events that waited in some workers as lost, because those have ended."""
        for (node, _), worker in self._workers.items():
            if worker.delay is not None and node in nodes:
                worker.give_up(now)

    def _heard(self, node: str, pid: int | None, now: float) -> CountedWorker:
        worker = self._workers.get((node, pid)) or self._open(node, pid, now)
        worker.arrivals.heard_at = now
        return worker

    def _open(self, node: str, pid: int | None, now: float) -> CountedWorker:
        if len(self._workers) >= 2 * WORKERS_MAX:
            by_age = sorted(each.seen_at for each in self._workers.values())
            self._forget(min(now, by_age[len(by_age) // 10]))
        worker = self._workers[node, pid] = CountedWorker(Losses(self._losses))
        return worker

    def _forget(self, until: float) -> None:
        for key in [key for key, each in self._workers.items() if each.seen_at <= until]:
            self._since = max(self._since, self._workers.pop(key).arrivals.start_at)

    def expire(self, now: float) -> None:
        """Give up on the workers that have vanished, and forget those that are long gone."""
        for worker in self._workers.values():
            if now - worker.reported_at > VANISHED_S:
                worker.give_up()
            if now - worker.arrivals.heard_at > ENDED_S:
                worker.note_unanswered_runs()
        self._forget(now - WORKER_KEPT_S)

    # --- results --------------------------------------------------------------------------------

    def pop_losses(self) -> list[Span]:
        """Return the periods that were found or have grown since the last call."""
        losses = self._losses[:]
        self._losses.clear()
        return losses

    def delays(self, now: float) -> Iterator[Span]:
        """Yield the periods whose events still wait in an outbox."""
        return (it.delay.span._replace(until=now) for it in self._workers.values() if it.delay)

    def lacking_since(self, moment: float) -> set[str]:
        """Return the workers whose events wait, or were lost after a moment."""
        workers = self._workers.items()
        return {node for (node, _), it in workers if it.delay or it.losses.lost_at > moment}

    def has_overdue(self, for_s: float, now: float, *, since: float = -inf) -> bool:
        """Return whether the starts of some worker have been overdue for a number of seconds.

        Only the reports from the moment ``since`` on count.
        """
        workers = (it for it in self._workers.values() if it.pending and it.pending.at >= since)
        return any(each.overdue(for_s, now) for each in workers)

    def shortfalls(self, now: float) -> dict[str, Shortfall]:
        """Return what is missing of the latest process of each worker that has answered."""
        answered = [(node, it, it.answer) for (node, _), it in self._workers.items() if it.answer]
        latest = {each[0]: each for each in sorted(answered, key=lambda each: each[2].at)}
        return {node: worker.shortfall(answer, now) for node, worker, answer in latest.values()}
