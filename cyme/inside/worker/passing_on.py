"""Makes Celery drop a task that has not begun, because the broker gives it to another worker."""

from __future__ import annotations

from typing import Any

from celery.worker import state
from kombu.transport import virtual

from cyme.inside.worker.running_jobs import take_back


def pass_on(request: Any) -> None:
    """Drop a request wherever it waits, and leave its message at the broker alone."""
    request.cyme_is_passed_on = True  # first, because a gate in another thread reads it last
    request.acknowledged = True
    # Celery would otherwise mark a task as expired that another worker has run.
    request.execute_using_pool = lambda pool, **_: pool.offer_process()
    if isinstance(request.message.channel, virtual.Channel):
        virtual.QoS.ack(request.message.channel.qos, request.message.delivery_tag)
    forget(request)


def pass_on_waiting(pool: Any) -> list[Any]:
    """Drop and return the requests that wait for a consumer which hangs.

    A revoked or expired one stays. The consumer may hang because of it, and so would the next.
    """
    waiting = dict.fromkeys(waiting_requests())
    held = dict.fromkeys([*waiting, *(state.reserved_requests - state.active_requests)])
    passed = [
        each
        for each in held
        if each.id not in state.revoked and (each in waiting or _take_from_pool(pool, each))
    ]
    for request in passed:
        pass_on(request)
    return passed


def _take_from_pool(pool: Any, request: Any) -> bool:
    """Keep a pool from beginning a task that it has received; return False if that is too late."""
    if pool.uses_semaphore:
        return take_back(pool, request)
    return not vars(request).setdefault("cyme_may_begin", False)  # the gate of ``handover`` obeys


def waiting_requests() -> list[Any]:
    """Return the tasks that the pool has not received: they wait for a slot or their ETA."""
    held = dict.fromkeys([*state.reserved_requests, *getattr(state, "scheduled_requests", ())])
    return [
        each
        for each in held
        if each not in state.active_requests and each._apply_result is None  # noqa: SLF001 - nothing else shows it
        if not (hasattr(each, "cyme_may_begin") or is_passed_on(each))
    ]


def is_passed_on(request: Any) -> bool:
    """A gate asks this, because a pool of threads or greenlets may have the task already."""
    return hasattr(request, "cyme_is_passed_on")


def forget(request: Any) -> None:
    state.reserved_requests.discard(request)
    if state.requests.get(request.id) is request:  # and not a new delivery of the task
        del state.requests[request.id]


def slots_of(worker: Any) -> int:
    return int(worker.max_concurrency or worker.concurrency)
