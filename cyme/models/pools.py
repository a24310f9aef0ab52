"""The pools of a Celery worker, and the features of each.

This was read from, and tried with, Celery 5.7. ``threads`` and ``solo`` lack ``grow`` and
``shrink``. A ``threads`` worker with ``--autoscale`` crashes when it first tries to grow, and a
``solo`` worker applies the command only in part.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from cyme.lazy_dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Pool:
    """What a pool can do."""

    name: str
    option: str  # as it is given to ``celery worker -P``
    can_autoscale: bool
    concurrency_max: int  # more tasks at a time than that are a slip of the hand
    #: Whether its main process answers while tasks run. That of greenlets does not, while one of
    #: them waits in C code that is not patched.
    answers_when_busy: bool = True
    #: Whether tasks run in the event loop of its main process: one that is silent and waits for
    #: events then does not wait for a task.
    runs_greenlets: bool = False


_ALL = (
    # Celery takes "-P prefork" for "whatever the application says"; only its alias insists.
    Pool("prefork", "processes", can_autoscale=True, concurrency_max=1_000),
    Pool("threads", "threads", can_autoscale=False, concurrency_max=10_000),
    Pool("gevent", "gevent", True, 100_000, answers_when_busy=False, runs_greenlets=True),
    Pool("eventlet", "eventlet", True, 100_000, answers_when_busy=False, runs_greenlets=True),
    Pool("solo", "solo", can_autoscale=False, concurrency_max=1, answers_when_busy=False),
    # The class in the variable CELERY_CUSTOM_WORKER_POOL, which need not be able to grow.
    Pool("custom", "custom", can_autoscale=False, concurrency_max=100_000),
)

#: A solo worker sends no heartbeat while a task runs. RabbitMQ ends its connection after some
#: minutes, and delivers the task again: one that takes longer would be run for ever.
_NO_HEARTBEAT = {"broker_heartbeat": "(int)0"}

POOLS = {pool.name: pool for pool in _ALL}

#: Pools for which Celery patches the standard library, if it is told of them by an option.
PATCHING_POOLS = frozenset({"eventlet", "gevent"})


def pool_name(text: str) -> str:
    """Return Cyme's name for a pool that is written in capitals, or by Celery's other name."""
    name = text.strip().lower()
    return "prefork" if name == "processes" else name


def settings_of(pool: Pool) -> Mapping[str, str]:
    """Return the settings that a worker with this pool needs, whatever its application says."""
    return _NO_HEARTBEAT if pool.name == "solo" else {}


def pool_named(name: str | None) -> Pool:
    """Return what a pool can do; of one that an application brings with it nothing is expected."""
    known = POOLS.get(name or "prefork")
    return known if known is not None else replace(POOLS["threads"], name=name or "", option="")
