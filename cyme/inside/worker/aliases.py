"""Lets remote control add and cancel a queue by its alias, as ``-Q`` selects it.

``Broadcast("all")`` is a queue with a new name in every worker, and ``all`` is its alias. Asked to
consume from ``all``, Celery would declare a second queue of that name, which all workers share.
"""

from __future__ import annotations

from typing import Any


class AliasedQueues:
    """A mixin for Celery's ``Consumer``."""

    app: Any
    task_consumer: Any

    def add_task_queue(self, queue: str, *args: Any, **options: Any) -> None:
        queues = self.app.amqp.queues
        aliased = queues.aliases.get(queue)
        if aliased is not None and queue not in queues:
            queue = aliased.name
            queues.select_add(aliased)  # up to Celery 5.5 it would be gone after a reconnect
        super().add_task_queue(queue, *args, **options)  # type: ignore[misc]
        channel = self.task_consumer.channel
        if getattr(channel, "_in_listen", None):
            # Redis: a channel subscribes to its fanout exchanges only when it begins to listen.
            channel._subscribe()  # noqa: SLF001

    def cancel_task_queue(self, queue: str) -> None:
        queues = self.app.amqp.queues
        aliased = queues.aliases.get(queue)
        if aliased is not None and queue not in queues:
            queues.deselect([queue])  # up to Celery 5.5, -Q selects it under its alias
            queue = aliased.name
        super().cancel_task_queue(queue)  # type: ignore[misc]
