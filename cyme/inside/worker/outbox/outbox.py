"""A worker's senders, which several additions share: their report, and their end."""

from __future__ import annotations

import time
from collections import Counter
from typing import Any

from celery import bootsteps

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.outbox.backlog import Item
from cyme.inside.worker.outbox.events import FAILURES, is_of_task
from cyme.inside.worker.outbox.sender import Sender, Trouble
from cyme.worker_protocol.outbox import OUTBOX_KEY

#: A worker that ends waits this many seconds for its last items.
LAST_ITEMS_TIMEOUT_S = 3.0
#: The event of a failure waits this many seconds for the copy of its task.
COPY_FIRST_TIMEOUT_S = 1.0


class Outbox:
    """The senders that the additions have created.

    Attributes:
        events: The first leads to the branch. On a relayed Redis, a second serves other monitors.
        does_batch: Whether the worker has the addition ``event-batches``.
    """

    def __init__(self) -> None:
        self.events: list[Sender] = []
        self.copies: Sender | None = None
        self.does_batch = False

    def wait_for_copies(self, events: list[Item]) -> None:
        """Let copies go before their failures, so that a retry finds each task that is listed."""
        failures = [item for item in events if item.kind == "task-failed"]
        if failures and self.copies is not None:
            self.copies.wait_for(failures[-1], COPY_FIRST_TIMEOUT_S)

    def reconnect(self, _connection: object) -> None:
        """Follow the consumer, which has found the broker again, or another server."""
        for sender in self._senders():
            sender.reconnect()

    def finish(self) -> None:
        deadline = time.monotonic() + LAST_ITEMS_TIMEOUT_S
        for sender in self._senders():
            sender.hurry()
        for sender in self._senders():
            sender.finish(deadline)

    def report(self) -> dict[str, object]:
        """Return the fields of ``cyme.worker_protocol.outbox``."""
        waiting, given_up, trouble = _state_of(self.events[0] if self.events else None)
        _, given_up_copies, copies_trouble = _state_of(self.copies)
        return {
            "waiting_events": sum(count for kind, count in waiting.items() if is_of_task(kind)),
            "dropped_events": sum(count for kind, count in given_up.items() if is_of_task(kind)),
            "dropped_failures": sum(given_up[kind] for kind in FAILURES),
            "dropped_copies": sum(given_up_copies.values()),
            "events_trouble": trouble.cause,
            "events_error": trouble.error,
            "copies_trouble": copies_trouble.cause,
            "copies_error": copies_trouble.error,
        }

    def _senders(self) -> list[Sender]:
        return [*self.events, self.copies] if self.copies else self.events


def outbox_of(hooks: Hooks) -> Outbox:
    """Return the worker's outbox. The first addition that is installed with it connects it."""
    outbox: Outbox | None = getattr(hooks.worker, "cyme_outbox", None)
    if outbox is None:
        outbox = Outbox()
        hooks.add_step("worker", OutboxReport, outbox=outbox)
        hooks.shared.on(LifecycleEvent.CONNECTED, outbox.reconnect)
        hooks.shared.on(LifecycleEvent.ENDED, outbox.finish)
        hooks.after(lambda: setattr(hooks.worker, "cyme_outbox", outbox))
    return outbox


def _state_of(sender: Sender | None) -> tuple[Counter[str], Counter[str], Trouble]:
    if sender is None:
        return Counter(), Counter(), Trouble()
    return sender.waiting(), sender.given_up(), sender.trouble


class OutboxReport(bootsteps.StartStopStep):  # type: ignore[misc]
    """Adds the report to the answer to ``stats``."""

    outbox: Outbox

    def info(self, _worker: Any) -> dict[str, object]:
        return {OUTBOX_KEY: self.outbox.report()}
