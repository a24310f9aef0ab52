"""Ports that survey a broker: all of its workers, managed or not, and all tasks that wait."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from cyme.models.records import Broker
from cyme.models.unmanaged_workers import WorkerProfile


class WorkerSurveys(Protocol):
    """Questions to workers, which change nothing; a worker that is late is left out.

    Every method raises ``BrokerUnavailable`` if the broker cannot be reached.
    """

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        """Return the names of all workers that answer a ping; takes the whole of ``wait_s``."""

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        """Return the queues, the registered tasks and the statistics of workers."""
