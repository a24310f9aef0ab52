"""The workers that are to be asked for the arguments of their tasks in full depth.

A worker reports in each heartbeat how long it still does that, and one without heartbeats is asked
in good time. Nobody tells it to stop. So a branch that shows no arguments does not work against
another one that does.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from cyme.models.latest import Latest
from cyme.models.names import node_of
from cyme.models.records import Broker
from cyme.models.task_events import WorkerEvent
from cyme.worker_protocol.arguments import DEEP_S

DUE_MAX: Final = 10_000


class ArgumentDepths:
    """Collects those workers."""

    def __init__(self, shows_arguments: Callable[[str], bool]) -> None:
        self._shows_arguments = shows_arguments
        self._due: Latest[tuple[Broker, str], None] = Latest(DUE_MAX)
        self._asked_at: Latest[str, float] = Latest(DUE_MAX)
        self._listeners: list[Callable[[], None]] = []

    def listen(self, on_due: Callable[[], None]) -> None:
        """Call a function whenever a worker is to be asked. It must not wait."""
        self._listeners.append(on_due)

    def note(self, broker: Broker, event: WorkerEvent) -> None:
        is_ending = event.deep_s is not None and event.deep_s < DEEP_S / 2
        if is_ending and event.online and self._shows_arguments(event.worker_id):
            self._add(broker, event.node)

    def note_quiet(self, broker: Broker, worker_id: str, now: float) -> None:
        """Note that a worker without heartbeats runs, and has the addition."""
        is_ending = not 0 <= now - self._asked_at.get(worker_id, -inf) < DEEP_S / 2
        if is_ending and self._shows_arguments(worker_id):
            self._asked_at[worker_id] = now
            self._add(broker, node_of(worker_id))

    def _add(self, broker: Broker, node: str) -> None:
        self._due[broker, node] = None
        for on_due in self._listeners:
            on_due()

    def pop_due(self) -> dict[Broker, list[str]]:
        """Return the nodes to ask on each broker, and forget them."""
        nodes: dict[Broker, list[str]] = {}
        for broker, node in self._due:
            nodes.setdefault(broker, []).append(node)
        self._due.clear()
        return nodes
