"""Late binding for the parts of a branch that need each other, so that none can be built first.

The wiring builds every other part after all that it uses. Four dependencies are circular:

* **Serializers.** The adapters of brokers serialize their messages with the application's own
  serializer. The use case that does this finds and asks the application through those adapters.
  ``LateSerializers`` stands between them.
* **Alerts.** The vitals show the open alerts, and the diagnosis the findings behind them. The
  monitor of alerts also reads that diagnosis. ``LateAlerts`` stands between them.
* **Queues.** The task history stores the figures of queues, and the monitor that polls them needs
  the events of tasks. ``QueuePollers`` stands between them: the monitor fills it, and the history
  reads it.
* **Ownership.** The supervisor asks the cluster whether it may act, and the cluster asks the
  supervisor to prepare the workers that move here. The cluster also starts first, so it works
  without a supervisor until ``Driver.attach`` gives it one. ``Driver.serve`` does the same for the
  calls of other branches.

The part that is built first gets a ``LateBound``. The wiring binds that to the
other part, before the branch answers any request. ``hosting_binding`` has those between the two
halves.
"""

from __future__ import annotations

from typing import Generic, Protocol, TypeVar

from cyme.brokers.connection.serializers import Decode, Serialized
from cyme.models.alerts import Alert
from cyme.models.records import Broker
from cyme.watching.diagnosis.rules.findings import Finding

T = TypeVar("T")


class Serializers(Protocol):
    """Writes and reads the messages of workers, whatever serializer they accept."""

    def serialize(self, body: object, broker: Broker) -> Serialized: ...

    def decoder_of(self, broker: Broker) -> Decode | None: ...


class OpenAlerts(Protocol):
    """Knows the alerts of this branch that have fired and are not resolved."""

    def firing(self) -> tuple[Alert, ...]: ...

    def lasting_findings(self) -> list[Finding]: ...


class LateBound(Generic[T]):
    """Stands for a part that is built after its users."""

    def __init__(self) -> None:
        self._bound: T | None = None

    def bind(self, part: T) -> None:
        assert self._bound is None, f"{type(self).__name__} is bound twice"
        self._bound = part

    @property
    def is_bound(self) -> bool:
        return self._bound is not None

    @property
    def _part(self) -> T:
        assert self._bound is not None, f"{type(self).__name__} is used before it is bound"
        return self._bound


class LateSerializers(LateBound[Serializers]):
    """The ``Serializers`` of the adapters of brokers."""

    def serialize(self, body: object, broker: Broker) -> Serialized:
        return self._part.serialize(body, broker)

    def decoder_of(self, broker: Broker) -> Decode | None:
        return self._part.decoder_of(broker)


class LateAlerts(LateBound[OpenAlerts]):
    """The ``OpenAlerts`` of the use cases."""

    def firing(self) -> tuple[Alert, ...]:
        return self._part.firing()

    def lasting_findings(self) -> list[Finding]:
        return self._part.lasting_findings()
