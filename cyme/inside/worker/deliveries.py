"""Reads where a worker's message came from, and which workflow its task belongs to."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from cyme.inside.worker.hooks import Hooks, look_up


class _Delivered(dict):  # type: ignore[type-arg]
    """A raw message of Redis, with the queue from which it came."""

    queue = ""


def note_queues(hooks: Hooks) -> None:
    """Keep the queue of each message from Redis, which has no consumer tags. Kombu drops it."""

    def deliver(original: Any, transport: Any, raw: Any, queue: str) -> Any:
        # Each addition that needs the queue installs this.
        if isinstance(raw, dict) and getattr(raw, "queue", None) != queue:
            raw = _Delivered(raw)
            raw.queue = queue
        return original(transport, raw, queue)

    hooks.wrap(look_up("kombu.transport.virtual:Transport"), "_deliver", deliver)


def queue_of(consumer: Any, message: Any) -> str:
    """Return the name of the queue that delivered a message; empty if it cannot be found."""
    name = getattr(message, "cyme_queue", "") or getattr(
        getattr(message, "_raw", None), "queue", ""
    )
    message.cyme_queue = name or _by_consumer_tag(consumer, message) or _by_route(consumer, message)
    return str(message.cyme_queue)


def _by_consumer_tag(consumer: Any, message: Any) -> str:
    tag = (message.delivery_info or {}).get("consumer_tag")
    tags = getattr(consumer.task_consumer, "_active_tags", None) or {}
    for name, each in tags.items():
        if each == tag:
            return str(name)
    return ""


def _by_route(consumer: Any, message: Any) -> str:
    """Return the one queue of this worker to which a message's exchange and key lead."""
    delivery = message.delivery_info or {}
    exchange = delivery.get("exchange")
    key = delivery.get("routing_key") or ""
    if not exchange:
        return str(key)
    names = {
        queue.name
        for queue in consumer.app.amqp.queues.consume_from.values()
        for binding in (queue, *queue.bindings)
        if binding.exchange and binding.exchange.name == exchange
        if binding.exchange.type == "fanout" or _routes(binding.routing_key or "", key)
    }
    return str(names.pop()) if len(names) == 1 else ""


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
    return embedded if isinstance(embedded, dict) else {}


def chain_options(message: Any) -> list[Mapping[str, Any]]:
    """Return the options of the tasks that follow a task in its chain."""
    chain = workflow_of(message).get("chain")
    if not isinstance(chain, (list, tuple)):
        return []
    options = [link.get("options") for link in chain if isinstance(link, Mapping)]
    return [each for each in options if isinstance(each, Mapping)]


def fields_of(message: Any) -> Mapping[str, Any]:
    """Return a task's name, id and group; Celery's first protocol has them in the body."""
    headers: Mapping[str, Any] = message.headers or {}
    return headers if "task" in headers and "id" in headers else {**workflow_of(message), **headers}


def groups_of(message: Any) -> list[str]:
    """Return the ids of a task's groups. In a group of chains only the last links name theirs."""
    fields = fields_of(message)
    own = fields.get("group") or fields.get("taskset")
    if own is None and not workflow_of(message).get("chain"):
        return []
    ids = [own, *(options.get("group_id") for options in chain_options(message))]
    return [each for each in ids if isinstance(each, str)]
