"""Records a task as a message, for ``cyme.models.prepared_tasks``.

Laws:

* only Celery's own code runs: no hook of the application, and no result backend;
* nothing is published, and a connection is opened only to declare the queue;
* if a hook takes part in sending, the plan in the message leaves each run to the application.
"""

# ruff: noqa: PLC0415, UP017 - Celery may be missing, and Python may be an old one

from __future__ import annotations

import inspect
import json
import time
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime, timezone
from functools import partial
from typing import Any, NamedTuple

from cyme.inside.programs.sender.hooks import Hook, hooks_of, is_stock

#: As in ``cyme.models.prepared_tasks``, which needs a newer Python.
PLAN_HEADER = "cyme_plan"
COUNTDOWN_HEADER = "cyme_countdown"

#: Options of a single publication, which are no part of the message.
_PUBLISHING = (
    *("confirm_timeout", "expiration", "immediate", "mandatory", "retry", "retry_policy"),
    "timeout",
)

_LAZY = Hook("its arguments are computed for each run", may_change_arguments=True)


class TaskCall(NamedTuple):
    """A task by its name, with the arguments of ``apply_async``."""

    task: str
    args: Sequence[Any]
    kwargs: dict[str, Any]
    options: dict[str, Any]


class _Published(BaseException):
    """Ends the sending of a task at the moment when Celery would publish it."""


def written_down(
    app: Any, call: TaskCall, plan: dict[str, Any], *, declares: bool, further: Sequence[Hook] = ()
) -> dict[str, Any]:
    """Return the message of a call, with its plan. The body is null if a hook must build it.

    Raises:
        TypeError: The task takes other arguments.
        EncodeError: The serializer cannot write them.
    """
    from celery.beat import BeatLazyFunc

    hooks = [*hooks_of(app, call.task, call.options), *further]
    if any(isinstance(each, BeatLazyFunc) for each in [*call.args, *call.kwargs.values()]):
        hooks.append(_LAZY)
    message = None
    try:
        check_arguments(app.tasks.get(call.task), call)
        if all(each.is_optional for each in hooks):
            message = _recorded(app, call, declares=declares)
    except _refusals():
        if not any(each.may_change_arguments for each in hooks):
            raise
    message = message or {"headers": {}, "properties": {}, "body": None}
    if hooks:
        plan = {**plan, "hook": hooks[0].reason, "may_lock": hooks[0].may_lock}
    message["headers"][PLAN_HEADER] = json.dumps(plan, sort_keys=True)
    return message


def _refusals() -> tuple[type[Exception], ...]:
    from kombu.exceptions import EncodeError

    return TypeError, EncodeError


def check_arguments(task: Any, call: TaskCall) -> None:
    if task is not None and task.typing and hasattr(task, "__header__"):
        task.__header__(*call.args, **call.kwargs)


def _recorded(app: Any, call: TaskCall, *, declares: bool) -> dict[str, Any] | None:
    """Return the message that Celery's own code builds; None if a library replaced that code."""
    from celery import Celery, signals
    from celery.app.task import Task
    from celery.backends.base import DisabledBackend

    class Stock:
        apply_async = inspect.unwrap(vars(Task)["apply_async"])
        send_task = inspect.unwrap(vars(Celery)["send_task"])

    if not (is_stock(Stock, "apply_async") and is_stock(Stock, "send_task")):
        return None

    def publish(body: Any, **options: Any) -> None:
        raise _Published(body, options)

    task = app.tasks.get(call.task)
    send_task = partial(Stock.send_task, app)
    send = partial(send_task, call.task) if task is None else partial(Stock.apply_async, task)
    producer = app.amqp.Producer(app.connection_for_write(), auto_declare=False)  # not connected
    producer.publish = publish
    try:
        with _replaced(type(app), "backend", DisabledBackend(app)):  # noqa: SIM117 - Python 3.8
            with _replaced(signals.before_task_publish, "receivers", []):
                with _replaced(app, "send_task", send_task):
                    send(call.args, call.kwargs, producer=producer, **call.options)
    except _Published as published:
        body, options = published.args
    else:
        return None
    queues = [each for each in options.pop("declare", None) or () if each is not None]
    message = _message(body, options, queues)
    if call.options.get("countdown"):  # the countdown restarts with each run
        message["headers"].update({"eta": None, COUNTDOWN_HEADER: float(call.options["countdown"])})
    if declares:
        _declare(app, queues)
    return message


def _message(body: Any, options: dict[str, Any], queues: Sequence[Any]) -> dict[str, Any]:
    """Return the arguments of ``Producer.publish`` as the fields of ``PreparedTask``."""
    from kombu.compression import compress
    from kombu.serialization import dumps

    exchange = options.pop("exchange", None) or ""
    headers = dict(options.pop("headers", None) or {})
    content_type, content_encoding, data = dumps(body, serializer=options.pop("serializer", None))
    compression = options.pop("compression", None)
    if compression:
        data, headers["compression"] = compress(data, compression)
    for each in _PUBLISHING:
        options.pop(each, None)
    types = [each.exchange.type for each in queues if hasattr(each, "exchange")]
    return {
        "exchange": getattr(exchange, "name", exchange),
        "exchange_type": (types or [getattr(exchange, "type", "direct")])[0],
        "routing_key": options.pop("routing_key", None) or "",
        "content_type": content_type,
        "content_encoding": content_encoding,
        "headers": headers,
        "priority": options.pop("priority", None),
        "expires_s": _seconds_until(headers.get("expires")),
        "properties": {name: each for name, each in options.items() if each is not None},
        "body": b64encode(data if isinstance(data, bytes) else data.encode()).decode(),
    }


def _declare(app: Any, queues: Sequence[Any]) -> None:
    """Declare queues as the first task would, since a branch declares none for a stored message."""
    from kombu.common import maybe_declare

    try:
        with app.producer_or_acquire() as producer:
            producer.connection.ensure_connection(max_retries=1, interval_start=0)  # few retries
            for each in queues:
                maybe_declare(each, producer.channel)
    finally:
        end_transaction(app)


def end_transaction(app: Any) -> None:
    """End what a declaration or a failed message has left open at a database that is the broker.

    MySQL answers all reads of a transaction from the snapshot of the first. So Kombu would miss a
    queue that another process has created since, insert it, and fail with a duplicate key.
    """
    # A connection that cannot roll back is lost, and its transaction with it.
    with suppress(Exception), app.producer_or_acquire() as producer:
        if producer.connection.transport.driver_type == "sql":
            channel = producer.connection._default_channel  # noqa: SLF001 - the public one connects
            if getattr(channel, "_session", None) is not None:
                channel.session.rollback()


def _seconds_until(moment: Any) -> float | None:
    """Return the seconds until a moment that Celery has written into a header."""
    if moment is None:
        return None
    at = moment if isinstance(moment, datetime) else datetime.fromisoformat(str(moment))
    at = at if at.tzinfo else at.replace(tzinfo=timezone.utc)
    return float(round(at.timestamp() - time.time()))


@contextmanager
def _replaced(owner: Any, name: str, value: Any) -> Iterator[None]:
    before = {name: vars(owner)[name]} if name in vars(owner) else {}
    setattr(owner, name, value)
    try:
        yield
    finally:
        if before:
            setattr(owner, name, before[name])
        else:
            delattr(owner, name)
