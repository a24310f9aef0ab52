"""Asks for the leases of the brokers that carry scheduled runs.

Any branch may hold any lease, so no particular branch is needed. All branches compute the same
order, and the first one asks most often. The order only reduces the load on the brokers; the broker
decides which branch gets the lease.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

import gevent

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.runtime.timers import timer_s
from cyme.brokers.keys import Access, broker_key
from cyme.brokers.schedules.interfaces import Lease
from cyme.controller.application.specs import broker_of
from cyme.controller.leaders.leader import brokers_in_use
from cyme.errors import NotSupported
from cyme.models.application import FindApplication
from cyme.models.branches import BranchState
from cyme.models.cluster import Members
from cyme.models.moments import Moments, app_key
from cyme.models.records import App, AppName, Broker, Record, Schedule
from cyme.peers.peers import Peers
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.watching.schedules.application_sender import Applications, ApplicationSender
from cyme.watching.schedules.broker_schedules import BrokerSchedules
from cyme.watching.schedules.rules.timetable import LATE_S_MAX, Run
from cyme.watching.schedules.run_sender import ScheduledApp, SenderParts
from cyme.watching.schedules.unsent import ScheduleTrouble, UnsentRuns

#: Seconds between checks of which brokers carry runs.
JUDGE_PERIOD_S: Final = timer_s(5.0)
GATHER_CHANGES_S: Final = 0.05

#: Seconds between the first branch's requests for a lease. The second branch asks half as often,
#: and so on. The interval has a maximum, because the last branch may be the only one left and must
#: take the lease before a run is missed.
LEASE_REQUEST_PERIOD_S: Final = 1.5
LEASE_REQUEST_PERIOD_S_MAX: Final = 3.0

#: Maximum number of brokers whose lease one branch asks for.
BROKERS_MAX: Final = 64

STOP_TIMEOUT_S: Final = 2.0


class Scheduler(PeriodicTask):
    """Sends the runs of schedules, on each broker whose lease this branch has."""

    def __init__(
        self,
        *,
        records: RecordStore,
        find_application: FindApplication,
        members: Members,
        peers: Peers,
        lease_of: Callable[[Broker], Lease],
        clock: Clock,
        journal: Journal,
        default_broker: Broker,
        reaches: Callable[[str], bool],  # whether this machine has the broker of an app
        overlapping: Callable[[Sequence[Run]], Collection[str]],
        on_sent: Callable[[Broker, Sequence[Run]], None],
        align: Callable[[Sequence[Schedule]], None],
        applications: Applications,
        unsent_runs: UnsentRuns,
    ) -> None:
        self.records = records
        self.find_application = find_application
        self.members = members
        self.peers = peers
        self.lease_of = lease_of
        self.clock = clock
        self.journal = journal
        self.default_broker = default_broker
        self.reaches = reaches
        self.overlapping = overlapping
        self.on_sent = on_sent
        self.align = align
        self.applications = applications
        self.unsent_runs = unsent_runs
        super().__init__(
            self.judge,
            period_s=JUDGE_PERIOD_S,
            what="finding out which brokers carry schedules",
            is_due=True,
            gather_s=GATHER_CHANGES_S,
        )
        unsent = self.unsent_runs
        self._parts = SenderParts(
            schedules_of=self.records.schedules_of,
            overlapping=self.overlapping,
            on_sent=self.on_sent,
            align=self.align,
            clock=self.clock,
            unsent=unsent,
            applications=ApplicationSender(
                send=self.applications.send, on_sent=self.on_sent, unsent=unsent, clock=self.clock
            ),
        )
        self._brokers: dict[Access, BrokerSchedules] = {}
        self._apps: Mapping[AppName, Access] = {}
        self._moved_at: dict[AppName, float] = {}
        self._accompanied_at = float("-inf")
        self._without_lease: Sequence[ScheduleTrouble] = ()

    def start(self) -> None:
        self.records.listen(self._on_records)
        super().start()

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        _stop(self._brokers.values(), timeout_s)
        self._brokers.clear()
        self._parts.applications.stop(timeout_s)

    def held(self) -> Sequence[Broker]:
        """Return the brokers whose lease this branch has."""
        return [each.broker for each in self._brokers.values() if each.is_held]

    def has_replica(self, app: str) -> bool:
        """Return whether a branch outside this cluster has lately asked for an app's lease."""
        has_peers = bool(self.peers.others())
        candidates = (each for each in self._brokers.values() if app in each.apps)
        return any(each.has_met_stranger(has_peers=has_peers) for each in candidates)

    def unsent(self) -> Sequence[ScheduleTrouble]:
        """Return the schedules that this branch knows are not being sent; never waits."""
        # The lease of a branch that has just failed or left is free only a moment later.
        is_alone = self._alone_s() > LATE_S_MAX
        misses_others = any(each.state is BranchState.FAILED for each in self.peers.infos())
        blocked = (
            row
            for each in self._brokers.values()
            for row in each.blocked(is_alone=is_alone, misses_others=misses_others)
        )
        return [*blocked, *self._without_lease, *self._parts.unsent.schedules()]

    def _alone_s(self) -> float:
        """Return the seconds since this branch last saw another one in the cluster."""
        now = self._parts.clock.monotonic()
        if self.peers.others():
            self._accompanied_at = now
        return now - self._accompanied_at

    def _on_records(self, records: Sequence[Record], _here: bool) -> None:
        for record in records:
            if isinstance(record, App):
                self.wake()
            elif isinstance(record, Schedule):
                self._parts.unsent.forget(record)
                access = self._apps.get(record.app)
                if access in self._brokers:
                    self._brokers[access].note(record)
                else:
                    self.wake()

    def judge(self) -> None:
        """Ask for the leases of the brokers that carry runs, and release the others."""
        default = self.default_broker
        lookup = self.find_application
        apps = [
            app
            for app in self.records.apps()
            if self.records.has_schedules(app.name)
            and self.reaches(app.name)
            # The application may name the broker, and its settings may not have been read yet.
            and (app.spec.broker or not app.spec.application_name or lookup(None, app) is not None)
        ]
        brokers, _ = brokers_in_use(apps, (), default, lookup)
        carried = self._assign(
            {app.name: (app, broker_of(None, app, default, lookup)) for app in apps}
        )
        # Reconnect to a broker whose credentials have changed.
        left = [key for key, each in self._brokers.items() if each.broker != brokers.get(key)]
        _stop([self._brokers.pop(access) for access in left], 2 * STOP_TIMEOUT_S)
        without_lease = []
        for access, own_apps in carried.items():
            try:
                self._candidate(access, brokers[access]).carry(own_apps)
            except NotSupported as exc:  # the app got this broker after its schedules
                without_lease += [
                    ScheduleTrouble(app=name, schedule="", reason=exc.detail, since=app.updated_at)
                    for name, app in own_apps.items()
                ]
        self._without_lease = without_lease
        remembered = self._parts.sent_until
        for key in remembered.keys() - Moments(remembered).advanced({}).by_key.keys():
            del remembered[key]  # the bounds of the broker's moments apply here too
        serving = (each for each in self._brokers.values() if each.is_held or each.host)
        self.applications.keep_loaded([app for each in serving for app in each.apps])

    def _assign(
        self, apps: Mapping[AppName, tuple[App, Broker]]
    ) -> Mapping[Access, Mapping[AppName, ScheduledApp]]:
        """Group apps by the way in which they reach their broker, and note which have moved."""
        before = self._apps
        self._apps = {name: (broker_key(used), used.options) for name, (_, used) in apps.items()}
        self._moved_at = {name: at for name, at in self._moved_at.items() if name in apps}
        carried: dict[Access, dict[AppName, ScheduledApp]] = {}
        for name, (app, broker) in apps.items():
            access = self._apps[name]
            if before.get(name, access) != access:
                self._moved_at[name] = app.updated_at
            carried.setdefault(access, {})[name] = ScheduledApp(
                key=app_key(app),
                broker=broker,
                updated_at=app.updated_at,
                moved_at=self._moved_at.get(name, 0.0),
            )
        return carried

    def _candidate(self, access: Access, broker: Broker) -> BrokerSchedules:
        """Return the candidate for a broker; raise ``NotSupported`` if there can be none."""
        if access not in self._brokers:
            if len(self._brokers) >= BROKERS_MAX:
                raise NotSupported(f"A cluster sends schedules to at most {BROKERS_MAX} brokers.")
            self._brokers[access] = BrokerSchedules(
                broker,
                self.lease_of(broker),
                self._parts,
                siblings=self._brokers.values,
                pause_s=partial(self._pause_s, access[0]),
                is_up_to_date=self.members.is_unfenced,
                journal=self.journal,
            )
            self._brokers[access].start()
        return self._brokers[access]

    def _pause_s(self, key: str) -> float:
        ranked = [*self.peers.ranking(key), self.peers.here]
        return min(
            LEASE_REQUEST_PERIOD_S * (1 + ranked.index(self.peers.here)), LEASE_REQUEST_PERIOD_S_MAX
        )


def _stop(schedules: Iterable[BrokerSchedules], timeout_s: float) -> None:
    """Release leases concurrently, because a broker may hang."""
    gevent.joinall(
        [gevent.spawn(each.stop, STOP_TIMEOUT_S) for each in schedules], timeout=timeout_s
    )
