"""Makes a worker's task events more complete and timely.

Celery's events name no group, so the progress of a group that a web server sent would be unknown.
Nor do they name the rest of a chain or the callback of a chord, which a failure leaves unsent.

Celery buffers task events and sends them from its event loop. A solo worker runs tasks in that
loop, so a task's events would arrive only after it has ended.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

from celery import bootsteps
from celery.worker import request as worker_request

_SOLO = "celery.concurrency.solo"

FOLLOWERS_MAX = 50


def tell_at_once(app: Any) -> None:
    app.steps["consumer"].add(PromptEvents)


def tell_groups(_app: Any) -> None:
    """Add the group to a task's start event, and its followers to a failure event."""
    request_class = worker_request.Request
    send_event = request_class.send_event

    def send_event_with_group(self: Any, type: str, **fields: Any) -> Any:  # noqa: A002 - Celery's
        if type == "task-started" and self.group:
            fields["group_id"] = self.group
        elif type in {"task-failed", "task-revoked"}:
            # A sender may put anything into a message.
            with suppress(AttributeError, LookupError, RecursionError, TypeError, ValueError):
                followers = list(islice(_followers(self._payload[2]), FOLLOWERS_MAX))
                if followers:
                    fields["cyme_followers"] = followers
        return send_event(self, type, **fields)

    request_class.send_event = send_event_with_group


def _followers(embedded: Any) -> Iterator[tuple[str, str, bool]]:
    """Yield the id and name of each task that is to follow, and whether it is a callback."""
    for signature in reversed(embedded.get("chain") or ()):  # the next task is the last
        yield from _tasks_in(signature, is_callback=False)
    if embedded.get("chord"):
        yield from _tasks_in(embedded["chord"], is_callback=True)


def _tasks_in(signature: Any, *, is_callback: bool) -> Iterator[tuple[str, str, bool]]:
    if not signature.get("subtask_type"):
        yield str(signature["options"].get("task_id") or ""), str(signature["task"]), is_callback
        return
    for key in ("tasks", "header", "body"):
        part = signature["kwargs"].get(key) or ()
        for each in [part] if isinstance(part, dict) else part:
            yield from _tasks_in(each, is_callback=is_callback)


class PromptEvents(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step that runs after each connect, which creates a new event dispatcher."""

    requires = ("celery.worker.consumer.events:Events",)

    def start(self, consumer: Any) -> None:
        """Turn off the buffering of events in a solo worker."""
        # A worker that sends neither events nor heartbeats has no dispatcher.
        if consumer.event_dispatcher and type(consumer.pool).__module__ == _SOLO:
            consumer.event_dispatcher.buffer_group = frozenset()
