"""Workers that answer surveys as a test says."""

# ruff: noqa: ARG002 - the ports decide the signatures

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cyme.models.records import Broker
from cyme.models.unmanaged_workers import WorkerProfile


class FakeSurveys:
    """The ``WorkerSurveys`` port.

    Attributes:
        workers: The workers that answer, by node name.
        pings: How often all workers were pinged.
    """

    def __init__(self) -> None:
        self.workers: dict[str, WorkerProfile] = {}
        self.pings = 0

    def nodes(self, broker: Broker, *, wait_s: float) -> frozenset[str]:
        self.pings += 1
        return frozenset(self.workers)

    def profiles(
        self, broker: Broker, nodes: Sequence[str], *, timeout_s: float
    ) -> Mapping[str, WorkerProfile]:
        return {node: self.workers[node] for node in nodes if node in self.workers}
