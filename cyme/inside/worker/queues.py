"""Adapts a worker's queues to its broker, and declares those that ``-Q`` cannot."""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any

from amqp.exceptions import NotFound, PreconditionFailed, RecoverableConnectionError
from kombu import Queue
from kombu.exceptions import OperationalError

from cyme.inside.worker.aliases import AliasedQueues
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.rabbitmq import ChosenQos, GlobalQos, choose_qos, leave_global_qos
from cyme.worker_protocol.rabbitmq import is_quorum

logger = logging.getLogger(__name__)

#: Queues to consume from beside those of ``-Q``: a JSON list of declarations.
QUEUES_VARIABLE = "CYME_QUEUES"
#: The timeout for the connection on which declarations are tried, in seconds.
TRIAL_S = 5


def install(hooks: Hooks) -> None:
    # The queues come first, because a quorum queue makes Celery add a boot step.
    hooks.after(partial(consume_declared, hooks.app))
    hooks.extend_consumer(TriedQueues)
    hooks.extend_consumer(AliasedQueues)


def consume_declared(app: Any) -> None:
    """Make a starting worker consume from its queues, as they exist on the broker.

    An unusable declaration is logged and left out, so that it does not end the worker.
    """
    queues = app.amqp.queues
    try:
        declarations = json.loads(os.environ.get(QUEUES_VARIABLE) or "[]")
    except ValueError:
        logger.exception("%s is not JSON; its queues are left out", QUEUES_VARIABLE)
        declarations = []
    if declarations and queues._consume_from is None:  # noqa: SLF001 - as select() begins
        # Without -Q Celery would add them to those that the application consumes from by itself.
        queues._consume_from = {}  # noqa: SLF001
    for declaration in declarations:
        try:
            queues.select_add(declared_queue(declaration))
            consumed = queues.consume_from
            for later in list(consumed)[declaration.get("position", -1) : -1]:
                consumed[later] = consumed.pop(later)
        except Exception:  # whatever is wrong with one queue, the others work
            logger.exception("the queue %r cannot be declared and is left out", declaration)
    _take_as_they_are(app, queues.consume_from.values())


class TriedQueues(ChosenQos):
    """A mixin for Celery's ``Consumer``, which tries a new queue, and all after a reconnect.

    The broker may have been away at the start, and a queue may have got another type since.
    """

    app: Any
    restart_count: int
    task_consumer: Any

    def prepare_queues(self) -> None:
        queues = self.app.amqp.queues
        if self.restart_count > 0 or not getattr(queues, "were_tried", False):
            _take_as_they_are(self.app, queues.consume_from.values())

    def add_task_queue(self, queue: str, *args: Any, **kwargs: Any) -> None:
        queues = self.app.amqp.queues
        if queue in queues and not self.task_consumer.consuming_from(queue):
            if _take_as_they_are(self.app, [queues[queue]]):
                return
            if GlobalQos.is_refused and self.qos_global:
                leave_global_qos(self)
        super().add_task_queue(queue, *args, **kwargs)  # type: ignore[misc]


def declared_queue(declaration: Mapping[str, Any]) -> Queue:
    """Return the queue that a declaration describes.

    Args:
        declaration: ``name``, ``exchange``, ``exchange_type``, ``routing_key`` and ``options``,
            which are those of ``kombu.compat.entry_to_queue``; what is None has its default.
    """
    name = declaration["name"]
    return Queue.from_dict(
        name,
        **{
            **(declaration.get("options") or {}),
            "exchange": declaration.get("exchange") or name,
            "exchange_type": declaration.get("exchange_type") or "direct",
            "routing_key": declaration.get("routing_key") or name,
        },
    )


def _take_as_they_are(app: Any, queues: Iterable[Queue]) -> list[str]:
    """Try each queue on a separate connection, because a refusal would close the worker's.

    A broker that is away cannot be asked; the worker waits for it and tries the queues then.

    Returns:
        The names of the queues that are left out.
    """
    left_out: list[str] = []
    with app.connection_for_read(connect_timeout=TRIAL_S) as connection:
        if connection.transport.driver_type != "amqp":
            return left_out
        for queue in list(queues):
            try:
                connection.ensure_connection(max_retries=1, interval_start=0, interval_step=0)
                _take_as_it_is(queue, connection)
            except (OperationalError, OSError, RecoverableConnectionError):
                logger.warning("the broker cannot be reached, so its queues were not checked")
                return left_out
            except Exception:  # whatever is wrong with one queue, the others work
                logger.exception("the queue %s cannot be declared and is left out", queue.name)
                app.amqp.queues.deselect([queue.name])
                left_out.append(queue.name)
    app.amqp.queues.were_tried = True
    return left_out


def _take_as_it_is(queue: Queue, connection: Any) -> None:
    """Declare a queue, or use the existing one if its arguments differ."""
    queue.no_declare = vars(queue).setdefault("was_no_declare", queue.no_declare)
    arguments = queue.queue_arguments or {}
    try:
        queue(connection.default_channel).declare()  # a new channel would cost two round trips
    except PreconditionFailed as exc:
        logger.warning(
            "the queue %s is used as the broker has it, not as declared: %s", queue.name, exc
        )
        try:
            connection.channel().queue_declare(queue.name, passive=True)
        except NotFound:
            # The exchange exists with another type, so bind the queue to it as it is.
            queue(connection.channel()).queue_declare()
            queue(connection.channel()).queue_bind()
        queue.no_declare = True
        if is_quorum(connection, queue.name, arguments):
            GlobalQos.is_refused = True
            queue.queue_arguments = {**arguments, "x-queue-type": "quorum"}
    else:
        # The default type of the virtual host applies to a durable queue that names none.
        is_lasting = queue.durable and not queue.auto_delete and not queue.no_declare
        is_open = not GlobalQos.is_refused and choose_qos(connection)
        if is_lasting and is_open and arguments.get("x-queue-type") != "classic":
            GlobalQos.is_refused = is_quorum(connection, queue.name, arguments)
