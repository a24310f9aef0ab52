"""Makes a worker's task events more complete.

Celery's workers name no queue and no group, so both would be unknown for a task that a web server
sent. Nor do they name the rest of a chain or a chord's callback, which a failure leaves unsent.
"""

from __future__ import annotations

from typing import Any

from cyme.inside.worker.deliveries import queue_of, workflow_of
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.workflows import describe, outline_of
from cyme.worker_protocol.workflows import UNLOCK_TASK

FOLLOWERS_MAX = 50


def install(hooks: Hooks) -> None:
    def on_received(request: Any, fields: dict[str, Any]) -> None:
        name = queue_of(hooks.worker.consumer, request.message)
        # A broadcast has a queue with a new name in every worker, and one alias.
        fields["queue"] = getattr(hooks.app.amqp.queues.get(name), "alias", None) or name
        if request.group:
            fields["group_id"] = request.group
        describe(request.message, fields)

    hooks.on_event(["task-received"], on_received)
    hooks.on_event(["task-failed", "task-revoked"], _add_followers)


def _add_followers(request: Any, fields: dict[str, Any]) -> None:
    outline = outline_of(request.message)
    if outline is not None and request.type != UNLOCK_TASK:
        is_callback = not workflow_of(request.message).get("chain")
        followers = [(each.uuid, each.name, is_callback) for each in outline.later if each.name]
        if followers:
            fields["cyme_followers"] = followers[:FOLLOWERS_MAX]
