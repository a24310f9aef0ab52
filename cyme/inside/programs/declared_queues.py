"""Describes an application's queues and routes, as part of ``cyme.inside.programs.reader``."""

from __future__ import annotations

from typing import Any

from cyme.inside.programs.literals import detail, literal_entries
from cyme.worker_protocol.built_in_tasks import CELERY_TASKS

#: The placeholder for the name in the declaration of a missing queue.
ANY_QUEUE = "<queue>"


def arguments_of(queue: Any) -> dict[str, Any]:
    """Return a queue's arguments as the broker gets them; kombu keeps some of them apart."""
    from kombu.transport.base import to_rabbitmq_queue_arguments  # noqa: PLC0415 - may be missing

    apart = ("expires", "message_ttl", "max_length", "max_length_bytes", "max_priority")
    own = {name: getattr(queue, name, None) for name in apart}
    return dict(to_rabbitmq_queue_arguments(queue.queue_arguments or {}, **own))


def declaration(queue: Any) -> dict[str, Any]:
    """Return the declaration of a queue; options are left out where they are the usual ones."""
    exchange = queue.exchange
    # Each worker makes up a name for a queue of its own, such as its end of a broadcast.
    is_private = exchange.type == "fanout" or queue.auto_delete or queue.exclusive
    name = queue.alias if queue.alias and is_private else queue.name
    options = {
        "queue_arguments": arguments_of(queue),
        "exchange_arguments": exchange.arguments,
        "binding_arguments": queue.binding_arguments,
        "consumer_arguments": queue.consumer_arguments,
        "queue_auto_delete": queue.auto_delete,
        "exchange_auto_delete": exchange.auto_delete,
        "exclusive": queue.exclusive,
        "no_ack": queue.no_ack,
        "queue_durable": None if queue.durable else False,
        "exchange_durable": None if exchange.durable else False,
    }
    return {
        "name": name,
        "exchange": exchange.name,
        "exchange_type": exchange.type,
        "routing_key": queue.routing_key,
        "options": {
            name: literal_entries(value)[0] if isinstance(value, dict) else value
            for name, value in options.items()
            if value or (value is False and name.endswith("durable"))
        },
    }


def destinations(app: Any) -> set[str]:
    """Return the queues that the application sends its tasks to, where no function chooses them."""
    from celery.app.routes import MapRoute  # noqa: PLC0415 - Celery may be missing

    maps = [each for each in app.amqp.router.routes if isinstance(each, MapRoute)]
    queues = {getattr(task, "queue", None) for task in app.tasks.values()}
    queues.update((each(name) or {}).get("queue") for each in maps for name in app.tasks)
    return {name for name in queues if isinstance(name, str)}


def routes(app: Any) -> dict[str, str]:
    """Return the queue of each task, where no function and no routing key chooses it."""
    from celery.app.routes import MapRoute  # noqa: PLC0415 - Celery may be missing

    def queue_of(task: Any) -> Any:
        if queue := getattr(task, "queue", None):
            return queue
        for each in app.amqp.router.routes:
            if not isinstance(each, MapRoute):
                return None
            if (route := each(task.name) or {}).keys() & {"queue", "exchange", "routing_key"}:
                return route.get("queue")
        has_key = getattr(task, "exchange", None) or getattr(task, "routing_key", None)
        return None if has_key else app.conf.task_default_queue

    queues = {name: queue_of(task) for name, task in app.tasks.items() if name not in CELERY_TASKS}
    return {name: it if isinstance(it, str) else it.name for name, it in queues.items() if it}


def queues_of(app: Any, options: dict[str, Any]) -> dict[str, Any]:
    """Return the declared queues, the consumed ones, and the template for missing ones."""
    queues = app.amqp.queues
    queues.select(options.get("queues"))
    queues.deselect(options.get("exclude_queues"))
    consumed = [declaration(queue)["name"] for queue in queues.consume_from.values()]
    if queues.create_missing:
        for name in sorted(detail(destinations, app, ())):
            queues[name]  # declares it, as the first task that is sent there does
    declared = [declaration(queue) for queue in dict(queues).values()]
    missing = None
    if queues.create_missing:
        missing = declaration(queues.add(queues.new_missing(ANY_QUEUE)))
    return {"queues": declared, "consumed": consumed, "missing_queue": missing}
