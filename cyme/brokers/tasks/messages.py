"""Builds Celery's task messages."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from kombu import Queue as Declaration

from cyme.base.text.urls import masked
from cyme.brokers.connection.serializers import Serialized
from cyme.brokers.moments import moment_of
from cyme.models.prepared_tasks import PreparedTask
from cyme.models.tasks import SENT_AT_HEADER, SendOptions, TaskRequest, WebhookRequest
from cyme.worker_protocol.failed_tasks import ROUTE_HEADER

TASK = "cyme.tasks.webhook"
FANOUT = "fanout"

#: Headers with the times before which a task waits, or after which it is discarded.
_MOMENTS = ("eta", "expires")


def webhook_task(
    app: Any, task_id: str, request: WebhookRequest, options: SendOptions, *, now: float
) -> Any:
    """Build the task for a queued URL. Any Celery application can build the message."""
    task = app.amqp.as_task_v2(
        task_id,
        TASK,
        kwargs={
            "method": request.method,
            "url": request.url,
            "body": base64.b64encode(request.body).decode(),
            "content_type": request.content_type,
            "timeout_s": request.timeout_s,
            "retries": request.retries,
        },
        countdown=options.countdown_s,
        eta=options.eta,
        expires=options.expires_s if options.expires_s is not None else options.expires_at,
        # These show up in logs and events, where no password, token or body belongs.
        argsrepr="()",
        kwargsrepr=repr({"method": request.method, "url": masked(request.url).partition("?")[0]}),
    )
    task.headers[SENT_AT_HEADER] = round(now, 3)
    return task


def application_task(app: Any, request: TaskRequest) -> Any:
    """Build the message for a task of a user's application."""
    args, kwargs = json.loads(request.arguments)
    eta, expires = (
        None if at is None else datetime.fromtimestamp(at, UTC)
        for at in (request.eta, request.expires)
    )
    return app.amqp.as_task_v2(
        request.id, request.name, args=args, kwargs=kwargs, eta=eta, expires=expires
    )


def addressed(
    task: Any, priority: int | None, body: Serialized, queue: Declaration
) -> PreparedTask:
    """Return a task as the message that brings it to a queue."""
    # The default exchange takes a message to the queue that the routing key names.
    is_fanout = queue.exchange.type == FANOUT
    return PreparedTask(
        exchange=queue.exchange.name if is_fanout else "",
        exchange_type=queue.exchange.type,
        routing_key=queue.routing_key if is_fanout else queue.name,
        headers=task.headers,
        properties=task.properties,
        priority=priority,
        body=body.body,
        content_type=body.content_type,
        content_encoding=body.content_encoding,
    )


def readdressed(kept: Mapping[str, Any], now: float) -> tuple[str, str, dict[str, Any]]:
    """Return the exchange, routing key and headers that bring a kept message to its queue alone."""
    headers = renewed(kept["headers"], now)
    route = (kept["exchange"], kept["routing_key"])
    if not kept.get("queue"):
        return *route, headers
    headers.pop("CC", None)  # RabbitMQ would route by these keys too
    if kept["exchange"]:
        headers[ROUTE_HEADER] = list(route)
    return "", kept["queue"], headers


def renewed(headers: Mapping[str, Any], now: float) -> dict[str, Any]:
    """Return the headers for rerunning a failed task: reset retries, clear past ETA and expiry."""
    fresh = dict(headers)
    if fresh.get("retries"):
        fresh["retries"] = 0
    for name in _MOMENTS:
        moment = moment_of(fresh.get(name))
        if moment is not None and moment <= now:
            fresh[name] = None
    if SENT_AT_HEADER in fresh:
        fresh[SENT_AT_HEADER] = round(now, 3)
    return fresh
