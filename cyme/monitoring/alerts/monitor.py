"""Looks every few seconds for trouble that is this branch's to tell of, and tells it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from cyme.events.event import EventFilter
from cyme.events.log import Journal
from cyme.greenlets.periodic_task import PeriodicTask
from cyme.models.records import BranchId
from cyme.monitoring.alerts.conditions import OF_INSTANCES, AlertSources, Observed
from cyme.monitoring.alerts.copies import AlertCopies
from cyme.monitoring.alerts.rules import (
    ALERTS_MAX,
    Alert,
    AlertBook,
    AlertKey,
    AlertKind,
    AlertState,
    Condition,
    Notice,
)
from cyme.monitoring.deliveries.targets import AlertTargets

PERIOD_S: Final = 5.0


class AlertMonitor(PeriodicTask):
    """Looks for trouble, and tells of it."""

    def __init__(
        self,
        sources: AlertSources,
        *,
        cluster: str,
        journal: Journal,
        targets: AlertTargets,
    ) -> None:
        super().__init__(self.poll, period_s=PERIOD_S, what="checking the conditions of alerts")
        self._sources = sources
        self._cluster = cluster
        self._journal = journal
        self._targets = targets
        self._me = sources.records.branch_id
        self._book = AlertBook(cluster, self._me)
        self._copies = AlertCopies(sources.members, self._me)

    def start(self) -> None:
        self._targets.start()
        self.resume()
        super().start()

    def stop(self, timeout_s: float) -> None:
        """Look no more; what is to be told has ``timeout_s`` seconds to arrive."""
        super().stop(timeout_s)
        self._targets.stop(timeout_s)

    def resume(self) -> None:
        """Go on with what an earlier life of this branch told, so that it is over some time."""
        told = EventFilter(kinds=("alert.*",), branches=(self._me,))
        open_alerts: dict[object, Alert] = {}
        for event in self._journal.find(told, ALERTS_MAX):
            kind, alert_id = event.data.get("alert"), str(event.data.get("id"))
            if event.kind == f"alert.{AlertState.RESOLVED}":
                open_alerts.pop(alert_id, None)
            elif kind in tuple(AlertKind):  # a later version may know more
                open_alerts[alert_id] = Alert(
                    id=alert_id,
                    kind=AlertKind(str(kind)),
                    subject=str(event.data.get("subject")),
                    app=event.app,
                    reason=event.reason,
                    since=_seconds(event.data.get("since")) or event.at,
                )
        self._book.resume(open_alerts.values(), self._sources.clock.monotonic())

    def firing(self) -> tuple[Alert, ...]:
        """Return the trouble that this branch told of and that is not over, the gravest first."""
        return self._book.firing()

    def keep(self, branch: BranchId, alerts: Sequence[Alert]) -> tuple[str, ...]:
        """Keep the open alerts of another branch; return the ids of those that were ended here."""
        self._copies.keep(branch, alerts)
        if not alerts:
            return ()
        resolved = EventFilter(kinds=(f"alert.{AlertState.RESOLVED}",))
        ended = {event.data.get("id") for event in self._journal.find(resolved, ALERTS_MAX)}
        return tuple(alert.id for alert in alerts if alert.id in ended)

    def poll(self) -> None:
        self._share()  # what was ended while this branch was away is not to be told again
        clock = self._sources.clock
        observed = Observed(self._sources, self._book.is_open)
        conditions = [*observed.conditions(), *self._undelivered()]
        self._tell(
            self._book.see(conditions, observed.unseen, now=clock.monotonic(), wall=clock.wall())
        )
        self._tell((AlertState.RESOLVED, alert) for alert in self._copies.left_behind())
        self._share()

    def _undelivered(self) -> Iterator[Condition]:
        for name, reason in self._targets.failures():
            yield Condition(AlertKey(AlertKind.ALERT_UNDELIVERED, name), reason)

    def _share(self) -> None:
        """Let others have copies of what is open, and end what they ended."""
        self._tell(self._book.end(self._copies.give(self._book.firing())))

    def _tell(self, notices: Iterable[Notice]) -> None:
        for state, alert in notices:
            is_instance = alert.kind in OF_INSTANCES.values()
            self._journal.record(
                f"alert.{state}",
                alert.reason,
                app=alert.app,
                instance=alert.subject if is_instance else None,
                alert=alert.kind.value,
                subject=alert.subject,
                id=alert.id,
                since=_moment(alert.since),
            )
            told = {
                "id": alert.id,
                "kind": alert.kind,
                "state": state,
                "subject": alert.subject,
                "app": alert.app,
                "reason": alert.reason,
                "since": _moment(alert.since),
                "at": _moment(self._sources.clock.wall()),
                "branch": self._me,
                "cluster": self._cluster,
            }
            is_of_target = alert.kind is AlertKind.ALERT_UNDELIVERED
            self._targets.send(told, except_to=alert.subject if is_of_target else None)


def _moment(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat().replace("+00:00", "Z")


def _seconds(moment: object) -> float | None:
    """Return what ``_moment`` was given; None where an earlier version left that out."""
    return datetime.fromisoformat(moment).timestamp() if isinstance(moment, str) else None
