"""Uses the application's broker for a branch that cannot open it. ``main`` has the requests."""

# ruff: noqa: PLC0415, SLF001 - Celery may be missing; kombu has no public way to measure a queue

from __future__ import annotations

import time
import traceback
from base64 import b64decode
from contextlib import suppress
from itertools import takewhile
from typing import Any, NamedTuple

from cyme.inside import sqs_errors
from cyme.inside.programs.sender.sending import last_line
from cyme.inside.sqs_requests import BATCH_MAX, TRY_AGAIN, change_visibility, numbers_of

#: Each request to SQS costs money, so the depth of a queue is kept for this many seconds. That
#: makes fewer than ten requests a minute.
DEPTH_KEPT_S = 7.0
#: A queue is busy while it has messages and its depth has changed within ``BUSY_WINDOW_S``. Its
#: depth is kept more briefly, or tasks that workers have taken since would count twice. Both in
#: seconds.
BUSY_WINDOW_S = 30.0
BUSY_DEPTH_KEPT_S = 1.0

#: The attributes of a queue at SQS that count its waiting messages, and its hidden ones.
_VISIBLE = "ApproximateNumberOfMessages"
_HIDDEN = ("ApproximateNumberOfMessagesNotVisible", "ApproximateNumberOfMessagesDelayed")

#: The program remembers this many messages that it has released.
RELEASED_MAX = 1_000


class _Reading(NamedTuple):
    """What is known of a queue. Times are monotonic seconds."""

    depth: int | str | None = None  # None if the queue is missing, or why it cannot be read
    visibility_timeout_s: int | None = None
    hidden: int | None = None
    read_at: float = 0.0
    changed_at: float = 0.0

    def is_fresh(self, now: float) -> bool:
        is_busy = (
            isinstance(self.depth, int) and self.depth and now - self.changed_at < BUSY_WINDOW_S
        )
        return now - self.read_at < (BUSY_DEPTH_KEPT_S if is_busy else DEPTH_KEPT_S)


#: The connections for reading and for writing, which may lead to different servers.
_connections: dict[str, Any] = {}
_readings: dict[str, _Reading] = {}  # by queue, on SQS
_released: dict[str, str] = {}  # why SQS refused each receipt handle; empty if it did not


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
    """Return the depth of each queue. Without queues, check the broker by the default queue."""
    readings = _readings_of(app, queues or [app.conf.task_default_queue], until)
    return {queue: each.depth for queue, each in readings.items()}


def _visibility_timeouts(app: Any, queues: list[str], until: float) -> dict[str, int | None]:
    readings = _readings_of(app, queues, until)
    return {queue: each.visibility_timeout_s for queue, each in readings.items()}


def _hidden(app: Any, queues: list[str], until: float) -> dict[str, int | None]:
    return {queue: each.hidden for queue, each in _readings_of(app, queues, until).items()}


def _readings_of(app: Any, queues: list[str], until: float) -> dict[str, _Reading]:
    now = time.monotonic()
    readings = {}
    for queue in [name for name, each in _readings.items() if now - each.read_at > BUSY_WINDOW_S]:
        del _readings[queue]
    for queue in queues:
        before = _readings.get(queue)
        if before is not None and before.is_fresh(now):
            readings[queue] = before
        elif time.monotonic() < until:
            channel = _channel(app, "read")
            readings[queue] = new = _read(channel, queue)
            if _is_sqs(channel):
                at = time.monotonic()
                changed_at = before.changed_at if before and before.depth == new.depth else at
                _readings[queue] = new._replace(read_at=at, changed_at=changed_at)
    return readings


def _read(channel: Any, queue: str) -> _Reading:
    from cyme.worker_protocol.depths import depth_of

    try:
        if _is_sqs(channel):
            return _read_at_sqs(channel, queue)
        return _Reading(depth_of(channel, queue))
    except Exception as exc:
        if sqs_errors.is_missing(exc):
            return _Reading()
        if sqs_errors.is_refused(exc):
            return _Reading(last_line(exc))
        if not channel._has_queue(queue):  # pgmq cannot measure a missing queue
            return _Reading()
        raise


def _is_sqs(channel: Any) -> bool:
    return bool(channel.connection.driver_type == "sqs")


def _read_at_sqs(channel: Any, queue: str) -> _Reading:
    """Read the counts and the visibility timeout at once. Kombu would create a missing queue."""
    name = channel.canonical_queue_name(queue)
    if name not in channel._queue_cache:
        channel._update_queue_cache(name)
    if name not in channel._queue_cache:
        return _Reading()
    url = channel._queue_cache[name]
    attributes = numbers_of(channel, queue, url, _VISIBLE, *_HIDDEN, "VisibilityTimeout")
    hidden = [attributes[each] for each in _HIDDEN if each in attributes]
    return _Reading(
        attributes.get(_VISIBLE, "the broker gives no count"),
        attributes.get("VisibilityTimeout"),
        sum(hidden) if hidden else None,
    )


def _release(app: Any, handles: list[list[Any]], until: float) -> list[str]:
    """Show hidden messages again. Each is given as queue, URL, receipt handle and delay.

    Return why each was refused, as far as SQS has answered. A repeated request does not reach SQS,
    because another worker may have the message by then.
    """
    by_queue: dict[tuple[str, str, int], list[str]] = {}
    for queue, url, receipt, delay_s in handles:
        if receipt not in _released:
            by_queue.setdefault((queue, url, delay_s), []).append(receipt)
    for (queue, url, delay_s), receipts in by_queue.items():
        _readings.pop(queue, None)
        while receipts and time.monotonic() < until:
            _release_batch(_channel(app, "read"), queue, url, receipts[:BATCH_MAX], delay_s)
            del receipts[:BATCH_MAX]
    answered = takewhile(_released.__contains__, (receipt for _, _, receipt, _ in handles))
    answers = [_released[each] for each in answered]
    for receipt in list(_released)[:-RELEASED_MAX]:
        del _released[receipt]
    return answers


def _release_batch(channel: Any, queue: str, url: str, receipts: list[str], delay_s: int) -> None:
    try:
        refused = change_visibility(channel, queue, url, dict.fromkeys(receipts, delay_s))
    except Exception as exc:
        if not (sqs_errors.is_refused(exc) or sqs_errors.is_missing(exc)):
            raise
        refused = dict.fromkeys(receipts, last_line(exc))
    answers = {each: refused.get(each, "") for each in receipts}
    _released.update({each: why for each, why in answers.items() if why != TRY_AGAIN})


def _purge(app: Any, queue: str, _until: float) -> int | str:
    """Return how many messages were removed, or why the broker refuses."""
    channel = _channel(app, "read")
    _readings.pop(queue, None)
    depth, _, hidden, *_ = _read(channel, queue)
    if not isinstance(depth, int):
        return depth or 0
    try:
        removed = channel.queue_purge(queue)
    except Exception as exc:
        if sqs_errors.is_refused(exc):
            return last_line(exc)
        raise
    # Kombu adds up ten readings of the depth on SQS. Up to version 5.5 it counts delivered rows.
    is_wrong = removed is None or channel.connection.driver_type in {"sqs", "sql"}
    return depth + (hidden or 0) if is_wrong else int(removed)


def _limits(app: Any, limits: list[dict[str, Any]], _until: float) -> list[dict[str, Any]]:
    from cyme.worker_protocol.limits.definitions import Limit
    from cyme.worker_protocol.limits.usage import reading_session, usage_of

    with app.connection_for_read() as connection:
        connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
        session = reading_session(connection)
        return [usage_of(session, Limit.of(each)) for each in limits]


def _give_back(app: Any, asked: dict[str, Any], until: float) -> dict[str, int]:
    from cyme.worker_protocol.limits.definitions import Limit
    from cyme.worker_protocol.limits.unserved import give_back

    halfway = (time.monotonic() + until) / 2  # the last step needs its time too
    with app.connection_for_read() as connection:
        connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
        return give_back(connection, Limit.of(asked["limit"]), asked["queues"], halfway)


def _purge_lines(app: Any, asked: dict[str, Any], _until: float) -> int:
    from cyme.worker_protocol.limits.definitions import Limit
    from cyme.worker_protocol.limits.usage import purge_lines, reading_session

    with app.connection_for_read() as connection:
        connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
        limits = map(Limit.of, asked["limits"])
        return purge_lines(reading_session(connection), limits, asked["queue"])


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

    channel = _channel(app, "write")
    exchange = message["exchange"]
    key = message["routing_key"]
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
    "give_back": _give_back,
    "hidden": _hidden,
    "limits": _limits,
    "publish": _publish,
    "purge": _purge,
    "purge_lines": _purge_lines,
    "release": _release,
    "visibility_timeouts": _visibility_timeouts,
}
