"""Keeps the alerts that a watch has sent at its broker, for its replicas and its successor.

``rules.stored`` describes the document. A watch without a target neither reads nor writes it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Final

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.surveys import OpenRules
from cyme.errors import CymeError
from cyme.models.alerts import Alert
from cyme.models.records import Broker
from cyme.watching.alerts.rules import stored
from cyme.watching.mirroring.merging import MIRROR_TIMEOUT_S, can_store, update_document

logger = logging.getLogger(__name__)

#: While no watch has an open alert, the document is read this often, in seconds.
QUIET_READ_PERIOD_S: Final = 60.0


class StoredAlerts(PeriodicTask):
    """Merges in the background, so that a broker that hangs delays no alert.

    Args:
        app: The watch's own app; None on any other branch, which stores nothing.
        broker: Returns the watched broker.
    """

    def __init__(
        self, app: str | None, broker: Callable[[], Broker], open_rules: OpenRules, clock: Clock
    ) -> None:
        super().__init__(self.merge, period_s=self._pause_s, what="storing the open alerts")
        self._app = app
        self._broker = broker
        self._open_rules = open_rules
        self._clock = clock
        self._has_targets = False
        self._own: dict[str, Alert] = {}
        self._closed: stored.Entries = {}  # the broker may lack these
        self._entries: stored.Entries = {}
        self._read_at = 0.0  # seconds since 1970 UTC

    def keep(self, alerts: Sequence[Alert], *, has_targets: bool) -> None:
        """Set the open alerts that the targets have got."""
        if self._app is None:
            return
        own = {each.id: each for each in alerts}
        if (own.keys(), has_targets) != (self._own.keys(), self._has_targets):
            self.wake()
        now = self._clock.wall()
        ended = (alert for each, alert in self._own.items() if each not in own)
        closed = {each.id: stored.entry_of(each, now, is_open=False) for each in ended}
        self._closed = stored.merged_alerts([self._closed, closed])
        self._entries = stored.merged_alerts([self._entries, closed])
        self._own = own
        self._has_targets = has_targets

    def open_keys(self) -> set[str]:
        """Return the keys of the alerts that other watches have open."""
        return stored.open_keys(self._entries, self._own, self._clock.wall())

    def orphans(self, own: Sequence[Alert]) -> list[Alert]:
        """Return the alerts of watches that were gone at the last reading."""
        return stored.orphans(self._entries, own, self._read_at)

    def adopt(self, orphan: Alert) -> None:
        """Renew or close an entry from now on."""
        self._own[orphan.id] = orphan
        self.wake()

    def merge(self) -> None:
        if self._app is None or not self._has_targets or not can_store(broker := self._broker()):
            return
        document = stored.alerts_document(self._app)
        now = self._clock.wall()
        closed = self._closed
        own = {each: stored.entry_of(it, now, is_open=True) for each, it in self._own.items()}
        entries: stored.Entries = {}
        try:
            with self._open_rules(broker, MIRROR_TIMEOUT_S) as store:
                if own or store.exists(document):
                    entries = update_document(store, document, own | closed, stored.merged_alerts)
        except CymeError as exc:  # the broker's monitor reports an outage
            logger.debug("cannot store the open alerts: %s", exc.detail)
            return
        self._closed = {each: it for each, it in self._closed.items() if each not in closed}
        self._entries = stored.merged_alerts([entries, self._closed])
        self._read_at = now

    def _pause_s(self) -> float | None:
        if not self._has_targets:
            return None
        is_any_open = any(each["is_open"] for each in self._entries.values())
        is_busy = is_any_open or self._own or self._closed or not self._read_at
        return stored.RENEW_ALERTS_PERIOD_S if is_busy else QUIET_READ_PERIOD_S
