"""A double of the scaler's view of a broker."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cyme.errors import CymeError
from cyme.models.scaling import WorkerLoad
from cyme.values import replace


class FakeLoadProbe:
    """The ``LoadProbe`` port.

    Attributes:
        queues: The depth of each queue that is not empty.
        workers: The answers, by the names of the instances, or of unmanaged workers.
        failure: Raised instead of a measurement, unless it is None.
    """

    def __init__(self) -> None:
        self.queues: dict[str, int] = {}
        self.workers: dict[str, WorkerLoad] = {}
        self.failure: CymeError | None = None

    def depths(self, queues: Sequence[str], *, timeout_s: float) -> Mapping[str, int]:
        del timeout_s
        if self.failure is not None:
            raise self.failure
        return {name: self.queues.get(name, 0) for name in queues}

    def loads(
        self, nodes: Sequence[str], *, with_scheduled: bool, timeout_s: float
    ) -> Mapping[str, WorkerLoad]:
        del timeout_s
        loads = {node: self.workers.get(node.partition("@")[0]) for node in nodes}
        return {
            node: replace(load, scheduled=(load.scheduled or 0) if with_scheduled else None)
            for node, load in loads.items()
            if load is not None
        }

    def close(self) -> None:
        """There is no connection."""
