"""The pools of a Celery worker, and the features of each.

These facts were read from Celery 5.7 and tested with it. ``threads`` and ``solo`` lack ``grow`` and
``shrink``. A ``threads`` worker with ``--autoscale`` crashes when it first tries to grow, and a
``solo`` worker applies the command only in part.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace


@dataclass(frozen=True, slots=True)
class Pool:
    """The features of a pool."""

    name: str
    option: str  # as it is given to ``celery worker -P``
    can_autoscale: bool
    concurrency_max: int  # a higher concurrency is probably a typing error
    #: Whether its main process answers while tasks run. A greenlet pool does not answer while a
    #: task waits in unpatched C code.
    answers_when_busy: bool = True
    #: Whether tasks run in the event loop of its main process. If such a worker is silent and waits
    #: for events, it is not waiting for a task.
    runs_greenlets: bool = False

    @property
    def can_terminate(self) -> bool:
        """Whether it can end one task and go on with the others."""
        return self.runs_greenlets or self.name == "prefork"


_ALL = (
    # Celery lets the application's setting override "-P prefork", but not the alias "processes".
    Pool("prefork", "processes", can_autoscale=True, concurrency_max=1_000),
    Pool("threads", "threads", can_autoscale=False, concurrency_max=10_000),
    Pool("gevent", "gevent", True, 100_000, answers_when_busy=False, runs_greenlets=True),
    Pool("eventlet", "eventlet", True, 100_000, answers_when_busy=False, runs_greenlets=True),
    Pool("solo", "solo", can_autoscale=False, concurrency_max=1, answers_when_busy=False),
    # The class in the variable CELERY_CUSTOM_WORKER_POOL, which need not be able to grow.
    Pool("custom", "custom", can_autoscale=False, concurrency_max=100_000),
)

#: A solo worker sends no heartbeat while a task runs. RabbitMQ closes its connection after some
#: minutes and redelivers the task, so a longer task would repeat forever.
_NO_HEARTBEAT = {"broker_heartbeat": "(int)0"}

POOLS = {pool.name: pool for pool in _ALL}

#: Pools for which Celery patches the standard library, if a command-line option names them.
PATCHING_POOLS = frozenset({"eventlet", "gevent"})


def pool_name(text: str) -> str:
    """Return Cyme's name for a pool, ignoring case and resolving Celery's alias."""
    name = text.strip().lower()
    return "prefork" if name == "processes" else name


def settings_of(pool: Pool) -> Mapping[str, str]:
    """Return the settings that this pool needs, regardless of the application's settings."""
    return _NO_HEARTBEAT if pool.name == "solo" else {}


def pool_named(name: str | None) -> Pool:
    """Return a pool's features. An application's own pool is assumed to be like ``threads``."""
    pool = POOLS.get(name or "prefork")
    return pool if pool is not None else replace(POOLS["threads"], name=name or "", option="")
