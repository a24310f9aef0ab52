"""What is known of the embedded broker: plain values."""

from __future__ import annotations

from dataclasses import field
from enum import StrEnum
from pathlib import Path

from cyme.lazy_dataclasses import dataclass
from cyme.models.records import Broker


@dataclass(frozen=True, slots=True)
class EmbeddedService:
    """A running embedded broker.

    Attributes:
        result_backend: URL of the database that keeps the results of tasks.
        started: Whether the call that returned this started the server.
        former: The brokers that it was before it had to move, oldest first. An app that names
            one of them is to be given ``broker`` instead.
    """

    broker: Broker
    result_backend: str = field(repr=False)
    pid: int
    started: bool = False
    former: tuple[Broker, ...] = ()


class EmbeddedState(StrEnum):
    """What the embedded broker does."""

    STOPPED = "stopped"
    RUNNING = "running"
    SILENT = "silent"  # it lives, and is loading its data or hangs


@dataclass(frozen=True, slots=True)
class EmbeddedStatus:
    """What the embedded broker does, and the server if it answers."""

    state: EmbeddedState
    directory: Path
    service: EmbeddedService | None = None
