"""Shows other monitors one ``task-received`` for a limited task, however often it has waited.

Flower counts a task as prefetched from its receipt until that worker starts it. A parked task may
start on any worker, or never. So at first only Cyme gets the event. The others get a copy from the
worker that starts or discards the task, and to them a line is a part of the queue. A busy worker
often still has the first event then, and shows that one in place of a copy.

A task with an ETA is shown at once, because it may stay in the worker for days. So is a task whose
limit begins after its receipt. A header tells the next worker who knows of a parked task.
"""

from __future__ import annotations

from typing import Any

from cyme.inside.worker.hooks import Points
from cyme.worker_protocol.commands import COPIED_RECEIPT, RECEIPT_FIELD, REPEATED_RECEIPT

#: The header of a message that a worker has received before: whether other monitors know of that.
SHOWN_HEADER = "cyme_shown"

_RECEIVED = "task-received"


def note_limited(message: Any) -> None:
    """Note that Celery is about to receive a message of a limited task."""
    message.cyme_was_shown = (message.headers or {}).pop(SHOWN_HEADER, None)


def on_received(points: Points, request: Any, fields: dict[str, Any]) -> None:
    if not hasattr(request.message, "cyme_was_shown"):
        return
    was_shown = request.message.cyme_was_shown
    if was_shown is not None:
        fields[RECEIPT_FIELD] = REPEATED_RECEIPT
    if points.identity and (was_shown or not request.eta):  # only the outbox can hide an event
        fields["cyme_type"] = _RECEIVED
        request.cyme_unshown = None if was_shown else fields


def show(request: Any, _fields: object = None) -> None:
    """Send the receipt of a task that will not wait again, if other monitors lack it."""
    fields = vars(request).pop("cyme_unshown", None)
    if fields and not request.eventer.cyme_timing.reveal(_RECEIVED, request.id):
        public = {name: each for name, each in fields.items() if name != "cyme_type"}
        request.eventer.send(_RECEIVED, **{**public, RECEIPT_FIELD: COPIED_RECEIPT})


def note_parked(request: Any) -> None:
    request.message.headers[SHOWN_HEADER] = not vars(request).pop("cyme_unshown", None)
