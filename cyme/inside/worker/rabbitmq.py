"""Adapts a worker to quorum queues and to RabbitMQ 4, whatever version of Celery it runs.

* A quorum queue refuses a consumer on a channel with global QoS, and RabbitMQ 4.3 refuses global
  QoS altogether. Celery avoids it only for queues that the application declares as quorum queues.
* A quorum queue drops a message after ``delivery-limit`` deliveries, 20 by default since RabbitMQ
  4.0. A task that a stopping worker gives back must not use them up.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any

from amqp import spec
from amqp.channel import Channel
from amqp.exceptions import AMQPNotImplementedError

from cyme.inside.worker.hooks import Hooks
from cyme.worker_protocol.rabbitmq import copy_of, is_worn, version_of

logger = logging.getLogger(__name__)

_NO_GLOBAL_QOS = "does not support global qos"
NO_GLOBAL_QOS_SINCE = (4, 3)

#: How long the broker may take to accept a connection, or a copy of a message, in seconds.
RABBITMQ_TIMEOUT_S = 5


class GlobalQos:
    """Whether a queue of this worker refuses global QoS."""

    is_refused = False


def install(hooks: Hooks) -> None:
    hooks.extend_consumer(ChosenQos)


class ChosenQos:
    """A mixin for Celery's ``Consumer``, which learns the type of a queue from a refusal."""

    qos_global: bool | None = None  # Celery sets it since 5.7

    def connect(self) -> Any:
        connection = super().connect()  # type: ignore[misc]
        self.prepare_queues()
        if connection.transport.driver_type == "amqp":
            self.qos_global = choose_qos(connection)
        return connection

    def prepare_queues(self) -> None:
        """A subclass can find a quorum queue here, before the broker refuses its consumer."""

    def on_connection_error_after_connected(self, exc: BaseException) -> None:
        if isinstance(exc, AMQPNotImplementedError) and _NO_GLOBAL_QOS in str(exc):
            GlobalQos.is_refused = True
        super().on_connection_error_after_connected(exc)  # type: ignore[misc]


def choose_qos(connection: Any) -> bool:
    """Keep a new connection from global QoS if that would fail; return whether Celery uses it.

    Otherwise Kombu chooses, as for a plain worker. Without global QoS, a raised prefetch count does
    not reach a consumer, so tasks with a countdown can block the worker.
    """
    if GlobalQos.is_refused or version_of(connection.connection) >= NO_GLOBAL_QOS_SINCE:
        connection.transport.qos_semantics_matches_spec = lambda _: True
    return not connection.qos_semantics_matches_spec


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


def _nack(message: Any) -> None:
    # py-amqp has no basic.nack. The arguments are the tag, "multiple" and "requeue".
    message.channel.send_method(spec.Basic.Nack, "Lbb", (message.delivery_tag, False, True))


def _replace(app: Any, messages: list[tuple[Any, str]]) -> None:
    """Put a copy of each message at the end of its queue, where its count begins anew."""
    try:
        with app.connection_for_read(connect_timeout=RABBITMQ_TIMEOUT_S) as connection:
            connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
            channel = connection.channel()
            while messages:
                message, queue = messages[0]
                channel.basic_publish_confirm(
                    copy_of(channel, message), "", queue, timeout=RABBITMQ_TIMEOUT_S
                )
                del messages[0]
                message.ack()
    except Exception:  # whatever the broker does, the other messages go back as they are
        logger.warning(
            "Returning tasks to their queue counts towards their delivery limit", exc_info=True
        )
    for message, _ in messages:
        _nack(message)
