"""Makes a worker's task events more complete.

Celery's workers name no queue and no group, so both would be unknown for a task that a web server
sent. Nor do they name the rest of a chain or a chord's callback, which a failure leaves unsent.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

from cyme.inside.worker.deliveries import queue_of, workflow_of
from cyme.inside.worker.hooks import Hooks

FOLLOWERS_MAX = 50


def install(hooks: Hooks) -> None:
    def add_queue(request: Any, fields: dict[str, Any]) -> None:
        name = queue_of(hooks.worker.consumer, request.message)
        # A broadcast has a queue with a new name in every worker, and one alias.
        fields["queue"] = getattr(hooks.app.amqp.queues.get(name), "alias", None) or name

    hooks.on_event(["task-received"], add_queue)
    hooks.on_event(["task-started"], _add_group)
    hooks.on_event(["task-failed", "task-revoked"], _add_followers)


def _add_group(request: Any, fields: dict[str, Any]) -> None:
    if request.group:
        fields["group_id"] = request.group


def _add_followers(request: Any, fields: dict[str, Any]) -> None:
    # A sender may put anything into a message.
    with suppress(AttributeError, LookupError, RecursionError, TypeError, ValueError):
        followers = list(islice(_followers(workflow_of(request.message)), FOLLOWERS_MAX))
        if followers:
            fields["cyme_followers"] = followers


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
