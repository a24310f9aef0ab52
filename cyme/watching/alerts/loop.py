"""Gathers this branch's findings every few seconds, and sends alerts for those that last.

A muted alert fires and is resolved as usual, but is not sent. It is sent if it outlasts its mute.
A target that got an alert also gets its end, or the incident would stay open there.

A watch may have an empty disk, so it continues the alerts that its predecessor has stored at the
broker. That leaves out the loss of the broker itself, whose incident it resolves without a record.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import Final

from cyme.base.greenlets.cooperation import give_way
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.models.alerts import Alert, AlertKey
from cyme.models.catalogue import ALERT_KINDS, NamedAlert
from cyme.store.journal.event import EventFilter
from cyme.store.journal.log import Journal
from cyme.values import replace
from cyme.watching.alerts.copies import AlertCopies
from cyme.watching.alerts.facts import OF_INSTANCES, AlertSources, OwnFindings, stable_key_of
from cyme.watching.alerts.rules.firing import ALERTS_MAX, AlertBook, AlertState, Notice
from cyme.watching.alerts.rules.incidents import Incidents
from cyme.watching.alerts.rules.links import link_to
from cyme.watching.alerts.stored import StoredAlerts
from cyme.watching.alerts.targets import AlertTargets
from cyme.watching.diagnosis.rules.findings import Cause, Finding
from cyme.watching.diagnosis.rules.observations import observed
from cyme.watching.mutes.rules import marked
from cyme.watching.mutes.shared import SharedMutes

ALERT_CHECK_PERIOD_S: Final = timer_s(5.0)
#: The checks have stopped if none has ended for this many seconds.
STALLED_AFTER_S: Final = 60.0

#: While one of these holds, Cyme may miss a problem, or fail to report it.
_BLINDING: Final = frozenset({NamedAlert.BROKER_LOST, Cause.DATABASE_LOST, Cause.ALERT_UNDELIVERED})


class AlertMonitor(PeriodicTask):
    """Gathers the findings, and fires and resolves alerts.

    Args:
        watched_app: The app that an alert without one names, on a branch that watches workers.
    """

    def __init__(
        self,
        sources: AlertSources,
        *,
        cluster: str,
        journal: Journal,
        targets: AlertTargets,
        mutes: SharedMutes,
        stored: StoredAlerts,
        watched_app: str | None,
    ) -> None:
        super().__init__(self.poll, period_s=ALERT_CHECK_PERIOD_S, what="checking for alerts")
        self._sources = sources
        self._cluster = cluster
        self._journal = journal
        self._targets = targets
        self._mutes = mutes
        self._stored = stored
        self._incidents = Incidents()
        self._may_inherit_loss = watched_app is not None
        self._watched_app = watched_app
        self._checked_at = sources.clock.monotonic()
        self._sent: set[str] = set()  # the ids of the open alerts that the targets have got
        self._kept_back: set[str] = set()  # the ids of those that wait for the end of a mute
        self._me = sources.records.branch_id
        self._book = AlertBook(cluster, self._me, self._life_of, self._stable_key_of)
        self.copies = AlertCopies(sources.peers, self._resolved)

    def start(self) -> None:
        self._targets.start()
        self._stored.start()
        self.resume()
        super().start()

    def stop(self, timeout_s: float) -> None:
        """Stop checking. Waiting alerts have ``timeout_s`` seconds to be delivered."""
        super().stop(timeout_s)
        self._stored.stop(timeout_s)
        self._targets.stop(timeout_s)

    def resume(self) -> None:
        """Resume the open alerts from before a restart, so that they are eventually resolved."""
        event_filter = EventFilter(kinds=("alert.*",), branches=(self._me,))
        open_alerts: dict[object, Alert] = {}
        for event in self._journal.find(event_filter, ALERTS_MAX):
            kind = str(event.data.get("alert"))
            alert_id = str(event.data.get("id"))
            if event.kind == f"alert.{AlertState.RESOLVED}":
                open_alerts.pop(alert_id, None)
            elif kind in ALERT_KINDS:  # a later version may have more kinds
                if not event.data.get("muted"):
                    self._sent.add(alert_id)
                open_alerts[alert_id] = Alert(
                    id=alert_id,
                    kind=kind,
                    subject=str(event.data.get("subject")),
                    app=event.app,
                    reason=event.reason,
                    since=_seconds(event.data.get("since")) or event.at,
                    stable_key=str(event.data.get("key", "")),
                )
        self._book.resume(open_alerts.values(), self._sources.clock.monotonic())

    def firing(self) -> tuple[Alert, ...]:
        """Return this branch's open alerts, the most severe first."""
        return self._marked(self._book.firing())

    def lasting_findings(self) -> list[Finding]:
        """Return the findings that have raised an alert, and have not ended."""
        return self._book.findings(each for each in self._book.firing() if each.holds)

    def obstacle(self) -> str:
        """Return why a problem might raise no alert now; empty if all is running."""
        if self._sources.clock.monotonic() - self._checked_at > STALLED_AFTER_S:
            return "the checks for alerts have stopped"
        for alert in self.firing():
            if alert.kind in _BLINDING and alert.holds and not alert.is_muted:
                return f"the alert {alert.kind} is firing"
        return ""

    def _marked(self, alerts: Sequence[Alert]) -> tuple[Alert, ...]:
        return marked(alerts, self._book.findings(alerts), self._mutes.lasting())

    def _life_of(self, branch: str) -> str:
        info = self._sources.peers.info(branch)  # a branch that returns has a new incarnation
        return f"{info.boot}.{info.incarnation}" if info else ""

    def _stable_key_of(self, key: AlertKey) -> str:
        # A watch derives the name of its cluster from details that an update may change.
        return stable_key_of(self._sources, key, "" if self._watched_app else self._cluster)

    def _resolved(self) -> set[object]:
        resolved = EventFilter(kinds=(f"alert.{AlertState.RESOLVED}",))
        return {event.data.get("id") for event in self._journal.find(resolved, ALERTS_MAX)}

    def poll(self) -> None:
        self._share()  # first, so that alerts resolved during an absence are not sent again
        self._mutes.share()  # a branch that has just joined must know them before it sends
        self._continue_orphans()
        clock = self._sources.clock
        own = OwnFindings(self._sources, self._book)
        undelivered = (observed(Cause.ALERT_UNDELIVERED, *it) for it in self._targets.failures())
        findings = [*own.all(), *undelivered]
        notices = self._book.see(
            findings,
            own.unseen,
            now=clock.monotonic(),
            wall=clock.wall(),
            diagnosed_at=self._sources.diagnosed_at(),
        )
        self._notify(notices)
        unsent = (each for each in self.firing() if each.holds and each.id in self._kept_back)
        self._notify((AlertState.FIRING, alert) for alert in unsent if not alert.is_muted)
        left = list(self.copies.left_behind())
        self._sent |= {alert.id for alert in left if not alert.is_muted}
        self._notify((AlertState.RESOLVED, alert) for alert in left)
        open_ids = {alert.id for alert in self._book.firing()}
        self._sent &= open_ids
        self._kept_back &= open_ids
        self._share()
        self._end_inherited_loss(own)
        self._follow_incidents()
        self._checked_at = clock.monotonic()

    def _continue_orphans(self) -> None:
        """Treat the alerts of a watch that is gone like those from before a restart."""
        for alert in self._stored.orphans(self._book.firing()):
            if not self._book.is_open(alert.key):
                self._book.resume([alert], self._sources.clock.monotonic())
                self._stored.adopt(alert)
                self._sent.add(alert.id)

    def _end_inherited_loss(self, own: OwnFindings) -> None:
        """Resolve the incident of the watched broker once. A pager ignores an unknown key."""
        broker = self._sources.default_broker
        key = AlertKey(NamedAlert.BROKER_LOST, broker.masked_url)
        over_after_s = ALERT_KINDS[key.kind].over_after_s
        if not (self._may_inherit_loss and self._targets.has_pager()):
            return
        if self._book.is_met(key) or not own.is_steady(broker, over_after_s):
            return
        self._may_inherit_loss = False
        if stable := self._stable_key_of(key):
            now = self._sources.clock.wall()
            loss = Alert(
                id=stable, kind=key.kind, subject=key.subject, app=None, reason="", since=now
            )
            self._incidents.end(loss)

    def _follow_incidents(self) -> None:
        sent = [each for each in self._book.firing() if each.id in self._sent]
        self._stored.keep(sent, has_targets=self._targets.has_any())
        elsewhere = self.copies.open_keys() | self._stored.open_keys()
        for state, alert in self._incidents.due(sent, elsewhere):
            self._targets.page(self._payload(state, alert), except_to=_failing_target(alert))

    def _share(self) -> None:
        """Copy the open alerts to other branches, and resolve those that they have resolved."""
        self._notify(self._book.end(self.copies.give(self._copied())))

    def _copied(self) -> list[Alert]:
        """In a copy, ``is_muted`` means that no target got the alert, and none expects its end."""
        return [replace(it, is_muted=it.id not in self._sent) for it in self._book.firing()]

    def _notify(self, notices: Iterable[Notice]) -> None:
        due = list(notices)
        for (state, _), alert in zip(due, self._marked([each for _, each in due]), strict=True):
            give_way()
            is_firing = state is AlertState.FIRING
            is_sent = not alert.is_muted if is_firing else alert.id in self._sent
            is_instance = alert.kind in OF_INSTANCES
            self._journal.record(
                f"alert.{state}",
                alert.reason,
                app=alert.app,
                instance=alert.subject if is_instance else None,
                alert=alert.kind,
                subject=alert.subject,
                id=alert.id,
                key=alert.dedup_key,
                since=_moment(alert.since),
                **({} if is_sent else {"muted": True}),
            )
            if not is_sent:
                self._kept_back.add(alert.id)
                continue
            self._kept_back.discard(alert.id)
            self._sent.add(alert.id)
            payload = self._payload(state, alert)
            self._targets.send(payload, except_to=_failing_target(alert))
            if is_firing:
                self._targets.page(payload, except_to=_failing_target(alert))
            else:
                self._incidents.end(alert)

    def _payload(self, state: AlertState, alert: Alert) -> dict[str, object]:
        return {
            "id": alert.id,
            "key": alert.dedup_key,
            "kind": alert.kind,
            "state": state,
            "subject": alert.subject,
            "app": alert.app or self._watched_app,
            "reason": alert.reason,
            "since": _moment(alert.since),
            "at": _moment(self._sources.clock.wall()),
            "branch": self._me,
            "cluster": self._cluster,
            "url": self._link_to(alert),
        }

    def _link_to(self, alert: Alert) -> str | None:
        if (page := self._targets.page_url()) is None:
            return None
        return link_to(alert, self._book.findings([alert]), page)


def _failing_target(alert: Alert) -> str | None:
    return alert.subject if alert.kind == Cause.ALERT_UNDELIVERED else None


def _moment(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat().replace("+00:00", "Z")


def _seconds(moment: object) -> float | None:
    """Parse the result of ``_moment``. Returns None if an earlier version omitted the value."""
    return datetime.fromisoformat(moment).timestamp() if isinstance(moment, str) else None
