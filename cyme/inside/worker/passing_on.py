"""Makes Celery drop a task that has not begun, because the broker gives it to another worker."""

from __future__ import annotations

from typing import Any

from celery.worker import state
from kombu.transport import virtual


def pass_on(request: Any) -> None:
    """Drop a request wherever it waits, and leave its message at the broker alone."""
    request.cyme_is_passed_on = True  # first, because a gate in another thread reads it last
    request.acknowledged = True
    # Celery would otherwise mark a task as expired that another worker has run.
    request.execute_using_pool = lambda pool, **_: pool.offer_process()
    virtual.QoS.ack(request.message.channel.qos, request.message.delivery_tag)
    forget(request)


def is_passed_on(request: Any) -> bool:
    """A gate asks this, because a pool of threads or greenlets may have the task already."""
    return hasattr(request, "cyme_is_passed_on")


def forget(request: Any) -> None:
    state.reserved_requests.discard(request)
    if state.requests.get(request.id) is request:  # and not a new delivery of the task
        del state.requests[request.id]


def slots_of(worker: Any) -> int:
    return int(worker.max_concurrency or worker.concurrency)
