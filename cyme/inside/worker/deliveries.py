"""Reads where a worker's message came from, and which workflow its task belongs to."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any


def queue_of(consumer: Any, message: Any) -> str:
    """Return the name of the queue that delivered a message; empty if it cannot be found."""
    delivery = message.delivery_info or {}
    tags = getattr(consumer.task_consumer, "_active_tags", None) or {}
    for name, tag in tags.items():
        if tag == delivery.get("consumer_tag"):
            return str(name)
    # Redis has no consumer tags.
    exchange, key = delivery.get("exchange"), delivery.get("routing_key") or ""
    if not exchange:
        return str(key)
    queues = consumer.app.amqp.queues.consume_from.values()
    bound = [queue for queue in queues if queue.exchange and queue.exchange.name == exchange]
    matching = [queue for queue in bound if _routes(queue.routing_key or "", key)]
    return next((str(queue.name) for queue in (*matching, *bound)), "")


def _routes(pattern: str, key: str) -> bool:
    """Return whether a routing key matches the key or the topic pattern of a binding."""
    wildcards = {"*": r"[^.]+", "#": r".*"}
    words = [wildcards.get(word) or re.escape(word) for word in pattern.split(".")]
    return re.fullmatch(r"\.".join(words), key) is not None


def workflow_of(message: Any) -> Mapping[str, Any]:
    """Return the part of a task's body that has its ``chain``, ``chord`` and callbacks."""
    payload = message.payload
    # Celery's first protocol has them beside the arguments.
    embedded = payload[-1] if isinstance(payload, (list, tuple)) and payload else payload
    return embedded if isinstance(embedded, Mapping) else {}


def chain_options(message: Any) -> list[Mapping[str, Any]]:
    """Return the options of the tasks that follow a task in its chain."""
    chain = workflow_of(message).get("chain")
    links = chain if isinstance(chain, (list, tuple)) else ()
    options = [link.get("options") for link in links if isinstance(link, Mapping)]
    return [each for each in options if isinstance(each, Mapping)]


def fields_of(message: Any) -> Mapping[str, Any]:
    """Return a task's name, id and group; Celery's first protocol has them in the body."""
    headers: Mapping[str, Any] = message.headers or {}
    return headers if "task" in headers and "id" in headers else {**workflow_of(message), **headers}


def groups_of(message: Any) -> list[str]:
    """Return the ids of a task's groups. In a group of chains only the last links name theirs."""
    fields = fields_of(message)
    later = (options.get("group_id") for options in chain_options(message))
    ids = [fields.get("group") or fields.get("taskset"), *later]
    return [each for each in ids if isinstance(each, str)]
