"""Plain values that describe the embedded broker."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from cyme.models.records import Broker


@dataclass(frozen=True, slots=True)
class EmbeddedService:
    """A running embedded broker.

    Attributes:
        result_backend: URL of the database that keeps the results of tasks.
        started: Whether the call that returned this started the server.
        former: The server's addresses before it had to move, oldest first. An app that names one of
            them must be changed to ``broker``.
    """

    broker: Broker
    result_backend: str = field(repr=False)
    pid: int
    started: bool = False
    former: tuple[Broker, ...] = ()


class EmbeddedState(StrEnum):
    """The state of the embedded broker."""

    STOPPED = "stopped"
    RUNNING = "running"
    SILENT = "silent"  # alive, but loading its data or hung


@dataclass(frozen=True, slots=True)
class EmbeddedStatus:
    """The state of the embedded broker, and the server if it answers."""

    state: EmbeddedState
    directory: Path
    service: EmbeddedService | None = None
