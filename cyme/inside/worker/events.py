"""Makes a worker's task events more complete.

Celery's workers name no queue and no group, so both would be unknown for a task that a web server
sent. Nor do they name the rest of a chain or a chord's callback, which a failure leaves unsent.
They send no event for a task that raises ``Ignore``, which would count as lost with its worker.
And only their log shows that a task has declared an exception in ``throws``. A task with a shadow
name has only that name in their events.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from celery.exceptions import Ignore
from celery.worker import state

from cyme.inside.worker.deliveries import queue_of, workflow_of
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.running_jobs import keep_running_jobs
from cyme.inside.worker.workflows import describe, outline_of
from cyme.worker_protocol.commands import IGNORED_EVENT
from cyme.worker_protocol.workflows import UNLOCK_TASK

FOLLOWERS_MAX = 50


def install(hooks: Hooks) -> None:
    def on_received(request: Any, fields: dict[str, Any]) -> None:
        message = request.message
        name = queue_of(hooks.worker.consumer, message)
        # A broadcast has a queue with a new name in every worker, and one alias.
        queue = hooks.app.amqp.queues.get(name)
        fields["queue"] = getattr(queue, "alias", None) or name
        if queue and queue.auto_delete and getattr(queue.exchange, "type", "") == "fanout":
            fields["cyme_broadcast"] = True
        if group := request.request_dict.get("group"):
            fields["group_id"] = group
        describe(message, fields)
        _add_real_name(request, fields)

    hooks.on_event(["task-received"], on_received)
    hooks.on_event(["task-failed", "task-revoked"], _add_followers)
    hooks.on_event(["task-revoked"], _add_real_name)
    hooks.on_failure(_report_ignored)
    hooks.on_failure(_note_expected)
    hooks.on_event(["task-failed"], _add_expected)
    keep_running_jobs(hooks)


def _add_real_name(request: Any, fields: dict[str, Any]) -> None:
    """Name the task itself. Celery's ``name`` is the shadow, which other monitors show."""
    if request.type != request.name:
        fields["cyme_task"] = request.type


def _error_in(exc_info: Any) -> Any:
    return getattr(exc_info.exception, "exc", exc_info.exception)  # the pool may have wrapped it


def _note_expected(request: Any, exc_info: Any) -> None:
    with suppress(TypeError):  # ``throws`` is no tuple of classes
        request.cyme_is_expected = isinstance(_error_in(exc_info), request.task.throws)


def _add_expected(request: Any, fields: dict[str, Any]) -> None:
    if getattr(request, "cyme_is_expected", False):
        fields["cyme_expected"] = True


def _report_ignored(request: Any, exc_info: Any) -> None:
    # A replacement has the same id, and this worker may have received it already.
    is_replaced_here = state.requests.get(request.id, request) is not request
    if isinstance(_error_in(exc_info), Ignore) and not is_replaced_here:
        request.send_event(IGNORED_EVENT)


def _add_followers(request: Any, fields: dict[str, Any]) -> None:
    outline = outline_of(request.message)
    if outline is not None and request.type != UNLOCK_TASK:
        is_callback = not workflow_of(request.message).get("chain")
        followers = [(each.uuid, each.name, is_callback) for each in outline.later if each.name]
        if followers:
            fields["cyme_followers"] = followers[:FOLLOWERS_MAX]
