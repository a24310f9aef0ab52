"""Uses the application's broker for a branch that cannot open it. ``main`` has the requests."""

# ruff: noqa: PLC0415, SLF001 - Celery may be missing; kombu has no public way to measure a queue

from __future__ import annotations

import time
import traceback
from base64 import b64decode
from contextlib import suppress
from typing import Any

from cyme.inside import sqs_errors
from cyme.inside.programs.sender.sending import last_line

#: Each request to SQS costs money, so the depth of a queue is kept for this many seconds. That
#: makes fewer than ten requests a minute.
DEPTH_KEPT_S = 7.0

#: The connections for reading and for writing, which may lead to different servers.
_connections: dict[str, Any] = {}
#: The depth of a queue, and until when it is kept.
_depths: dict[str, tuple[int | str | None, float]] = {}
#: The visibility timeout of a queue, which is kept with its depth.
_timeouts: dict[str, int] = {}


def at_broker(app: Any, request: dict[str, Any]) -> dict[str, Any]:
    """Return the ``answer`` to a request, or why the broker is ``unavailable``.

    A request whose time is over is not begun, and its reply is empty.
    """
    action = _ACTIONS[request["action"]]
    reply: dict[str, Any] = {}
    # An idle connection may have been closed. Reading again does no harm.
    for _ in range(2 if _connections and action is _depths_of else 1):
        if time.monotonic() > request["until"]:
            break
        try:
            return {"answer": action(app, request["of"], request["until"])}
        except Exception as exc:  # noqa: BLE001 - drivers share no exception class
            traceback.print_exc()
            _disconnect()
            reply = {"unavailable": sqs_errors.explained(exc) or last_line(exc)}
    return reply


def _channel(app: Any, purpose: str) -> Any:
    if purpose not in _connections:
        connection = _connections[purpose] = getattr(app, f"connection_for_{purpose}")()
        connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
    return _connections[purpose].default_channel


def _disconnect() -> None:
    while _connections:
        with suppress(Exception):
            _connections.popitem()[1].collect()


def _depths_of(app: Any, queues: list[str], until: float) -> dict[str, int | str | None]:
    """Return the depth of each queue, None if it is missing, or why it cannot be read.

    Without queues, this checks the broker by the application's default queue.
    """
    now, found = time.monotonic(), {}
    for queue in [each for each, (_, kept_until) in _depths.items() if now >= kept_until]:
        del _depths[queue]
        _timeouts.pop(queue, None)
    for queue in queues or [app.conf.task_default_queue]:
        if queue in _depths:
            found[queue] = _depths[queue][0]
        elif time.monotonic() < until:
            channel = _channel(app, "read")
            found[queue] = _depth(channel, queue)
            if _is_sqs(channel):
                _depths[queue] = found[queue], time.monotonic() + DEPTH_KEPT_S
    return found


def _depth(channel: Any, queue: str) -> int | str | None:
    try:
        return _depth_at_sqs(channel, queue) if _is_sqs(channel) else int(channel._size(queue))
    except Exception as exc:
        if sqs_errors.is_missing(exc):
            return None
        if sqs_errors.is_refused(exc):
            return last_line(exc)
        raise


def _is_sqs(channel: Any) -> bool:
    return hasattr(channel, "canonical_queue_name")


def _depth_at_sqs(channel: Any, queue: str) -> int | None:
    """Read a depth and a visibility timeout in one request. Kombu would create a missing queue."""
    name = channel.canonical_queue_name(queue)
    if name not in channel._queue_cache:
        channel._update_queue_cache(name)
    if name not in channel._queue_cache:
        return None
    attributes = channel.sqs(queue=name).get_queue_attributes(
        QueueUrl=channel._queue_cache[name],
        AttributeNames=["ApproximateNumberOfMessages", "VisibilityTimeout"],
    )["Attributes"]
    if "VisibilityTimeout" in attributes:  # imitations of SQS may lack it
        _timeouts[queue] = int(attributes["VisibilityTimeout"])
    return int(attributes["ApproximateNumberOfMessages"])


def _visibility_timeouts(app: Any, queues: list[str], until: float) -> dict[str, int]:
    """Return the visibility timeouts of queues at SQS, in seconds."""
    return {each: _timeouts[each] for each in _depths_of(app, queues, until) if each in _timeouts}


def _purge(app: Any, queue: str, _until: float) -> int | str:
    """Return how many messages were removed, or why the broker refuses."""
    channel = _channel(app, "read")
    _depths.pop(queue, None)
    depth = _depth(channel, queue)
    if not isinstance(depth, int):
        return depth or 0
    try:
        removed = channel.queue_purge(queue)
    except Exception as exc:
        if sqs_errors.is_refused(exc):
            return last_line(exc)
        raise
    # Kombu adds up ten readings of the depth on SQS.
    return depth if _is_sqs(channel) or removed is None else int(removed)


def _limits(app: Any, limits: list[dict[str, Any]], _until: float) -> list[dict[str, Any]]:
    from cyme.worker_protocol.limits.definitions import Limit
    from cyme.worker_protocol.limits.usage import reading_session, usage_of

    with app.connection_for_read() as connection:
        connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
        session = reading_session(connection)
        return [usage_of(session, Limit(**each)) for each in limits]


def _publish(app: Any, messages: list[dict[str, Any]], until: float) -> list[str]:
    """Publish messages as ``PreparedTask.as_text`` writes them. Return why each was not sent."""
    _disconnect_if_stale(app)
    reasons: list[str] = []
    for message in messages:
        try:
            if time.monotonic() > until:
                raise TimeoutError("the broker took too long")  # noqa: TRY301 - as its own timeout
            _publish_one(app, message)
        except Exception as exc:
            if not (reasons or sqs_errors.is_refused(exc)):
                raise
            reasons.append(last_line(exc))
        else:
            reasons.append("")
    return reasons


def _disconnect_if_stale(app: Any) -> None:
    """Replace a connection that the server may have closed, because a message is sent only once."""
    if "write" in _connections and not _is_sqs(_channel(app, "write")):
        with suppress(Exception):
            _connections.pop("write").release()


def _publish_one(app: Any, message: dict[str, Any]) -> None:
    from kombu import Producer

    channel, exchange, key = _channel(app, "write"), message["exchange"], message["routing_key"]
    queues = app.amqp.queues
    # Most of these transports know only the bindings that this process has declared.
    bound = [each for each in queues.values() if exchange and each.exchange.name == exchange]
    if not exchange and key in queues and not _is_sqs(channel):
        bound = [queues[key]]
    properties = {"delivery_mode": 2, **message["properties"]}
    if "expiration" in properties:  # kombu takes seconds
        properties["expiration"] = int(properties["expiration"]) / 1000
    Producer(channel, auto_declare=False).publish(
        b64decode(message["body"]),
        exchange=exchange,
        routing_key=key,
        headers=message["headers"],
        priority=message["priority"] or 0,
        content_type=message["content_type"],
        content_encoding=message["content_encoding"],
        declare=bound,
        **properties,
    )


_ACTIONS: dict[str, Any] = {
    "depths": _depths_of,
    "limits": _limits,
    "publish": _publish,
    "purge": _purge,
    "visibility_timeouts": _visibility_timeouts,
}
