"""Adapts a worker to quorum queues and to RabbitMQ 4, whatever version of Celery it runs.

* A quorum queue refuses a consumer on a channel with global QoS, and RabbitMQ 4.3 refuses global
  QoS altogether. Celery avoids it only for queues that the application declares as quorum queues.
* A quorum queue drops a message after ``delivery-limit`` deliveries, 20 by default since RabbitMQ
  4.0. A task that a stopping worker gives back must not use them up.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping, Sequence
from typing import Any

from amqp import spec
from amqp.channel import Channel
from amqp.exceptions import AMQPNotImplementedError, PreconditionFailed
from kombu.transport import pyamqp

from cyme.tasks.failed_tasks import body_sent

logger = logging.getLogger(__name__)

#: How RabbitMQ names the first argument in which a declaration differs from its queue.
_DIFFERENCE = re.compile(
    r"inequivalent arg '(?P<name>x-[\w-]+)'.* but current is "
    r"(?:none|(?:the value )?'(?P<value>.*?)'(?: of type '(?P<type>\w+)')?)$"
)
#: A queue has fewer arguments that RabbitMQ compares.
_ARGUMENTS_MAX = 20
#: How it says in a 404 that a queue exists and cannot be reached.
_IS_UNREACHABLE = re.compile(
    "down or inaccessible|has crashed|stopped by supervisor|due to timeout"
)
_BOOLEANS: Mapping[str, object] = {"true": True, "false": False}
_NO_GLOBAL_QOS = "does not support global qos"

#: The header in which a quorum queue counts the earlier deliveries of a message.
_DELIVERY_COUNT = "x-delivery-count"
#: From this version on, ``basic.nack`` does not count as a delivery.
_NACK_IS_FREE = (4, 3)

#: How long the broker may take to accept a connection, or a copy of a message, in seconds.
ANSWER_S = 5


class GlobalQos:
    """Whether this process may use global QoS; Celery asks kombu each time that it connects."""

    is_refused = False


def avoid_global_qos(_app: Any) -> None:
    """Have the worker limit each consumer, and not its channel, if its broker needs that."""
    matches_spec, consume = pyamqp.Transport.qos_semantics_matches_spec, Channel.basic_consume

    def is_per_consumer(self: Any, connection: Any) -> bool:
        is_new = version_of(connection) >= (4,)
        return GlobalQos.is_refused or is_new or bool(matches_spec(self, connection))

    # For a queue whose type could not be found out. The worker connects again after this error.
    def consume_and_learn(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            return consume(self, *args, **kwargs)
        except AMQPNotImplementedError as exc:
            GlobalQos.is_refused |= _NO_GLOBAL_QOS in str(exc)
            raise

    pyamqp.Transport.qos_semantics_matches_spec = is_per_consumer
    Channel.basic_consume = consume_and_learn


def leave_global_qos(consumer: Any) -> None:
    """Move a running worker to a limit for each consumer; it keeps the tasks that it has."""
    tasks = consumer.task_consumer
    # A limit for each consumer applies only to new consumers.
    for queue in tasks.queues:
        if not queue.auto_delete:  # the broker would delete it with its messages
            tasks.cancel_by_queue(queue.name)
            tasks.add_queue(queue)
    tasks.qos(prefetch_count=0, apply_global=True)
    consumer.qos.callback = lambda prefetch_count: tasks.qos(prefetch_count=prefetch_count)
    consumer.qos.callback(consumer.qos.value)
    consumer.qos_global = False
    tasks.consume()


def version_of(connection: Any) -> tuple[int, ...]:
    """Return the version of RabbitMQ behind a connection of py-amqp; empty for another broker."""
    properties = connection.server_properties or {}
    if properties.get("product") != "RabbitMQ":
        return ()
    return tuple(map(int, re.findall(r"\d+", str(properties.get("version")))[:2]))


def is_absent(not_found: Exception) -> bool:
    """Return whether a 404 means that a queue or an exchange does not exist."""
    return _IS_UNREACHABLE.search(str(not_found)) is None


def is_quorum(connection: Any, name: str, arguments: Mapping[str, Any] | None = None) -> bool:
    """Return whether an existing queue is a quorum queue.

    AMQP reveals the type only when it refuses to declare the queue as a classic one. A refusal
    names one argument, so each is corrected until the type's turn comes.
    """
    classic = {**(arguments or {}), "x-queue-type": "classic"}
    for _ in range(_ARGUMENTS_MAX):
        with connection.channel() as channel:
            try:
                channel.queue_declare(name, durable=True, auto_delete=False, arguments=classic)
            except PreconditionFailed as exc:
                found = _DIFFERENCE.search(exc.reply_text or "")
            else:
                found = None
        if found is None or found["name"] == "x-queue-type":
            return found is not None and found["value"] == "quorum"
        before = classic.pop(found["name"], None)
        if found["value"] is not None:
            classic[found["name"]] = _typed(found["value"], found["type"])
        if classic.get(found["name"]) == before:
            break
    return False


def _typed(value: str, kind: str | None) -> object:
    """Return the value of an argument from the text of a refusal."""
    if kind == "longstr":
        return value
    return int(value) if value.lstrip("-").isdecimal() else _BOOLEANS.get(value, value)


def give_back(app: Any, messages: Sequence[tuple[Any, str]]) -> None:
    """Return messages that were not begun, each to the queue named, using up no deliveries."""
    worn = []
    for message, queue in messages:
        if not isinstance(message.channel, Channel) or not message.channel.connection:
            message.requeue()
        elif is_worn(message) and queue:
            worn.append((message, queue))
        else:
            _nack(message)
    if worn:
        _replace(app, worn)


def is_worn(message: Any) -> bool:
    """Return whether a message has used up deliveries, and returning it would use one more."""
    counts = version_of(message.channel.connection) < _NACK_IS_FREE
    return counts and bool((message.headers or {}).get(_DELIVERY_COUNT))


def _nack(message: Any) -> None:
    # py-amqp has no basic.nack. The arguments are the tag, "multiple" and "requeue".
    message.channel.send_method(spec.Basic.Nack, "Lbb", (message.delivery_tag, False, True))


def _replace(app: Any, messages: list[tuple[Any, str]]) -> None:
    """Put a copy of each message at the end of its queue, where its count begins anew."""
    try:
        with app.connection_for_read(connect_timeout=ANSWER_S) as connection:
            connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
            channel = connection.channel()
            while messages:
                message, queue = messages[0]
                channel.basic_publish_confirm(
                    copy_of(channel, message), "", queue, timeout=ANSWER_S
                )
                del messages[0]
                message.ack()
    except Exception:  # whatever the broker does, the other messages go back as they are
        logger.warning(
            "Returning tasks to their queue counts towards their delivery limit", exc_info=True
        )
    for message, _ in messages:
        _nack(message)


def copy_of(channel: Any, message: Any) -> Any:
    """Return a copy of a message whose count of deliveries begins anew."""
    # RabbitMQ accepts a user's name from that user alone.
    left_out = {"application_headers", "content_type", "content_encoding", "priority", "user_id"}
    return channel.prepare_message(
        body_sent(message),
        message.properties.get("priority"),
        content_type=message.content_type,
        content_encoding=message.content_encoding,
        headers={name: each for name, each in message.headers.items() if name != _DELIVERY_COUNT},
        properties={
            name: each for name, each in message.properties.items() if name not in left_out
        },
    )
