"""Returns a message to Redis that the worker took just before it lost its connection.

Kombu takes a message with one command, and records it as unacknowledged with another. It drops the
message if the second command fails, and that command may first have to wait for its turn.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import LifecycleEvent


def install(hooks: Hooks, channel_class: Any) -> None:
    unrecorded: list[Any] = []
    hooks.wrap(channel_class.QoS, "append", partial(_record, hooks.worker, unrecorded))
    hooks.on(LifecycleEvent.CONNECTED, partial(_return, unrecorded))


def _record(
    worker: Any, unrecorded: list[Any], append: Any, qos: Any, message: Any, delivery_tag: str
) -> None:
    try:
        append(qos, message, delivery_tag)
    except qos.channel.connection_errors:
        tasks = worker.consumer.task_consumer
        if tasks is not None and tasks.channel is qos.channel:
            unrecorded.append(message)
        raise


def _return(unrecorded: list[Any], connection: Any) -> None:
    while unrecorded:
        # Redis may have the record already. Writing it again leaves one copy either way.
        qos = connection.default_channel.qos
        message = unrecorded[0]
        qos.append(message, message.delivery_tag)
        qos.reject(message.delivery_tag, requeue=True)
        del unrecorded[0]
