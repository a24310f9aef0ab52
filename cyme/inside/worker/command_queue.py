"""Lets a worker receive commands on RabbitMQ while a dead connection has the queue for them.

That queue is named after the node. RabbitMQ keeps a connection that was never closed, as after a
power cut or a network fault, until its heartbeats have been missing for minutes. Since Celery 5.7
the queue is exclusive, so the next worker of that name would end with ``RESOURCE_LOCKED``. In
earlier versions the dead connection would get every second command.

Commands go to a fanout exchange and name their receivers, so a queue of any name gets them.
"""

from __future__ import annotations

import logging
from copy import copy
from typing import Any
from uuid import uuid4

from amqp.channel import Channel
from amqp.exceptions import ResourceLocked

logger = logging.getLogger(__name__)


class SpareQueue:
    """A mixin for ``kombu.pidbox.Node``."""

    hostname: str
    mailbox: Any
    channel: Any

    def Consumer(self, channel: Any = None, *args: Any, **options: Any) -> Any:  # noqa: N802 - Kombu's name
        node = self
        channel = channel or self.channel
        if isinstance(channel, Channel) and _is_taken(
            self.mailbox.get_queue(self.hostname), channel
        ):
            logger.warning(
                "Cyme: another connection has the queue for the commands to %s, so this worker "
                "uses a spare one. That connection is dead, or two workers have this name.",
                self.hostname,
            )
            node = copy(self)  # it only names the queue; this node handles the commands
            node.hostname = f"{self.hostname}.{uuid4().hex[:8]}"
        return super(SpareQueue, node).Consumer(channel, *args, **options)  # type: ignore[misc]


def _is_taken(queue: Any, channel: Channel) -> bool:
    # A passive declaration would leave an error in RabbitMQ's log at every ordinary start.
    try:
        return bool(queue(channel).queue_declare().consumer_count)
    except ResourceLocked:  # py-amqp opens the channel again
        return True
