"""Keeps the heartbeats of the event connection from slowing down a pool of greenlets.

With gevent or eventlet on RabbitMQ, Celery 5.7 waits 0.1 s for a heartbeat on that connection after
each message. A worker that sends events then takes at most ten tasks a second.
"""

from __future__ import annotations

import time
from math import inf
from typing import Any

from celery import bootsteps
from celery.worker import loops

#: The connection is read this often, and for this long, in seconds. Heartbeats come far less often.
READ_PERIOD_S = 0.25
READ_S = 0.002


def read_heartbeats_briefly(app: Any) -> None:
    app.steps["worker"].add(BriefHeartbeatReads)


class BriefHeartbeatReads(bootsteps.Step):  # type: ignore[misc]
    """Replaces Celery's function for that read. Other pools use it for another purpose."""

    def __init__(self, worker: Any, **_: object) -> None:
        self._read_at = -inf
        self._drain: Any = getattr(loops, "_quick_drain", None)
        if worker.pool_cls.is_green and self._drain is not None:
            vars(loops)["_quick_drain"] = self._read

    def _read(self, connection: Any, timeout: float = READ_S) -> None:
        if (now := time.monotonic()) - self._read_at >= READ_PERIOD_S:
            self._read_at = now
            self._drain(connection, timeout)
