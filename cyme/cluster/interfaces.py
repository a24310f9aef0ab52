"""The interfaces of the cluster: its branches, and the sockets between them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Protocol


class Inlet(Protocol):
    """Takes in what arrives at the sockets of the cluster; must neither wait nor raise."""

    def on_published(self, frames: Sequence[bytes]) -> None:
        """Take a message that another branch published."""

    def on_directed(self, link: bytes, frames: Sequence[bytes]) -> None:
        """Take a message that was sent to this branch; ``link`` leads back to its sender."""

    def on_found(self, endpoint: str) -> None:
        """Take note of a branch's endpoint that the beacon found."""


class Links(Protocol):
    """The sockets of the cluster. No method waits; what cannot be sent now is dropped."""

    @property
    def calls_at(self) -> str:
        """The endpoint of the ROUTER socket as others reach it, ``tcp://host:port``."""

    @property
    def heartbeats_at(self) -> str:
        """The endpoint of the PUB socket as others reach it."""

    def start(self, inlet: Inlet) -> None:
        """Begin to read, and to announce this branch by the beacon."""

    def stop(self, timeout_s: float) -> None:
        """Close all sockets; what waits to be sent has that long to go."""

    def publish(self, frames: Sequence[bytes]) -> None:
        """Publish a message to all who listen."""

    def send(self, endpoint: str, frames: Sequence[bytes]) -> None:
        """Send a message to the ROUTER socket at an endpoint."""

    def reply(self, link: bytes, frames: Sequence[bytes]) -> None:
        """Send a message back by the connection that one came by."""

    def listen(self, endpoints: Collection[str]) -> None:
        """Listen to the PUB sockets at these endpoints, and to no others."""
