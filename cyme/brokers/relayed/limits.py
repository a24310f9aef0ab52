"""Reads the figures of limits, through the application's interpreter where a broker is relayed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from cyme.brokers.relay import Relay
from cyme.brokers.surveys import LimitReader
from cyme.models.limits import LimitUsage, TaskLimit
from cyme.models.records import Broker


@dataclass(frozen=True, slots=True)
class RelayedLimitReader:
    """The ``LimitReader`` port. ``direct`` reads all other brokers, and refuses unsuitable ones."""

    direct: LimitReader
    relay: Relay

    def check(self, broker: Broker, app: str, limit: TaskLimit, *, timeout_s: float) -> None:
        if not _is_relayed(broker):
            self.direct.check(broker, app, limit, timeout_s=timeout_s)

    def usage(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> Sequence[LimitUsage]:
        if not _is_relayed(broker):
            return self.direct.usage(broker, app, limits, timeout_s=timeout_s)
        asked = [each.for_workers(app) for each in limits]
        found = self.relay.at_broker(broker, "limits", asked, timeout_s=timeout_s)
        return [LimitUsage(**each) for each in found]

    def lines(
        self, broker: Broker, app: str, limits: Sequence[TaskLimit], *, timeout_s: float
    ) -> AbstractContextManager[Mapping[str, str]]:
        if not _is_relayed(broker):
            return self.direct.lines(broker, app, limits, timeout_s=timeout_s)
        return nullcontext({})  # their tasks cannot be read


def _is_relayed(broker: Broker) -> bool:
    return broker.kind.is_relayed and broker.kind.has_limits
