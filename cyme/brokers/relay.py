"""The interfaces for a *relayed* broker, which the branch does not open itself.

Commands and events pass through the local channel of each worker's branch. Everything else passes
through the application's interpreter. ``cyme.controller.relay`` finds the right branch for both.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, Protocol

from cyme.errors import BrokerUnavailable
from cyme.models.prepared_tasks import AppCode
from cyme.models.records import BranchId, Broker

#: A remote control command of Celery, and its arguments.
Command = tuple[str, Mapping[str, object]]

#: The event leader reads the event files of each branch at least this often, in seconds.
EVENTS_PERIOD_S: Final = 10.0


class BrokerLate(BrokerUnavailable):
    """A request outlasted its caller's timeout, and nothing shows that the broker has failed.

    The application may still be loading, or the broker may be far away.
    """


class LocalChannels(Protocol):
    """The local channels of this branch, by the names of ``keys.channel_name``."""

    def ask(
        self, channel: str, nodes: Sequence[str] | None, commands: Sequence[Command], wait_s: float
    ) -> Mapping[str, Sequence[object]]:
        """Send commands to workers, or to all. Return the answers that came in time, by node."""

    def names(self, channel: str, folder: str) -> Sequence[str]:
        """Return the names of the files in a folder, the oldest first."""

    def read(self, channel: str, folder: str, names: Sequence[str] | None) -> Mapping[str, bytes]:
        """Return the files of these names, or the oldest ones, as far as one call can carry them.

        A file that is too large by itself is returned as empty.
        """

    def remove(self, channel: str, folder: str, names: Collection[str]) -> None: ...


class BrokerClients(Protocol):
    """The interpreters of this branch in which applications use their relayed brokers."""

    def at_broker(
        self, code: AppCode, request: Mapping[str, object], *, timeout_s: float
    ) -> Mapping[str, object]:
        """Have an application use its relayed broker. It stays loaded.

        Raises:
            BrokerUnavailable: It cannot be loaded. A failure of the broker is part of the answer.
        """


class Relay(Protocol):
    """Reaches the workers of relayed brokers on all branches, and those brokers themselves."""

    def ask_workers(
        self,
        broker: Broker,
        nodes: Sequence[str] | None,
        commands: Sequence[Command],
        wait_s: float,
    ) -> Mapping[str, Sequence[object]]:
        """Do as ``LocalChannels.ask`` on the branches of the workers.

        Raises:
            BrokerUnavailable: No worker answers, and the application cannot reach the broker.
        """

    def at_broker(self, broker: Broker, action: str, of: object, *, timeout_s: float) -> Any:
        """Ask ``inside.programs.sender.broker``. Raises ``BrokerUnavailable`` or ``BrokerLate``."""

    def branches(self, broker: Broker) -> Mapping[BranchId, bool]:
        """Return the present branches, each with whether it has an instance of the broker's app."""

    def names(self, broker: Broker, branch: BranchId, folder: str) -> Sequence[str]:
        """Do as ``LocalChannels.names`` on a branch. It and the next two raise as ``Peers.ask``."""

    def read(
        self, broker: Broker, branch: BranchId, folder: str, names: Sequence[str] | None = None
    ) -> Mapping[str, bytes]: ...

    def remove(
        self, broker: Broker, branch: BranchId, folder: str, names: Sequence[str]
    ) -> None: ...
