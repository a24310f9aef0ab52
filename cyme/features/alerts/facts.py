"""The alert conditions that are true at one moment, and which branch reports each.

Exactly one branch reports each condition. A branch reports its own instances and its database. The
event leader of a broker reports the broker and its queues. A failed branch is reported by the first
living branch in a rendezvous hash.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from cyme.application.launch import broker_of
from cyme.brokers.monitor import Brokers
from cyme.features.alerts.rules.firing import Unseen
from cyme.features.diagnosis.rules.catalogue import DIAGNOSED
from cyme.features.diagnosis.rules.findings import Finding
from cyme.models.alerts import AlertKey, AlertKind, Condition
from cyme.models.application import FindApplication
from cyme.models.branches import BranchState
from cyme.models.clock import Clock
from cyme.models.load_failures import LoadFailure
from cyme.models.records import App, Broker, Instance, Release, Schedule
from cyme.models.releases import OPEN, needs_attention
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.worker_options import runs_beat
from cyme.monitoring.vitals import QueueVitals
from cyme.peers.peers import Peers
from cyme.peers.ranking import RANKED
from cyme.store.records import RecordStore
from cyme.timers import timer_s

#: A queue stops being deep when its depth falls to this fraction of its threshold.
SHALLOW_PART: Final = 0.8

#: The alert of a release waits for its rollback, unless that makes no progress for this long.
ROLLBACK_S: Final = 30.0

#: The alert of a failed branch waits this long for the signs that it runs behind a partition.
SIGNS_S: Final = timer_s(15.0)


OF_INSTANCES: Final = {
    InstanceState.DISABLED: AlertKind.INSTANCE_DISABLED,
    InstanceState.UNRESPONSIVE: AlertKind.INSTANCE_UNRESPONSIVE,
}

#: The owner of an instance raises these.
_BY_OWNER: Final = {*OF_INSTANCES.values(), AlertKind.BEAT_DOUBLED, AlertKind.MEMORY_GROWING}


@dataclass(frozen=True, slots=True)
class Thresholds:
    """The queue depths above which an alert fires.

    Attributes:
        depth: The default threshold; 0 for no limit.
        by_queue: Overrides the default, by queue name.
    """

    depth: int = 10_000
    by_queue: Mapping[str, int] = field(default_factory=dict)

    def of(self, queue: str) -> int:
        return self.by_queue.get(queue, self.depth)


@dataclass(frozen=True, slots=True, kw_only=True)
class AlertSources:
    """The sources of alert conditions.

    Attributes:
        trouble_of: Returns why an instance cannot do its work, or an empty string.
        schedules: Returns the conditions of the schedules that this branch watches.
        is_schedule_known: Returns whether enough is known to rule out that alert for a schedule.
        memory_growth_of: Describes a worker's memory growth; empty unless the growth is steady.
        clock_fault: Describes how this branch's clock differs from others; empty if it does not.
        machine: Returns the conditions of this branch's disk, and of what it cannot reach.
        diagnosed: Returns the conditions of the latest diagnosis; None before the first.
        findings: Returns the findings of that diagnosis.
    """

    records: RecordStore
    find_application: FindApplication
    peers: Peers
    status_of: Callable[[str], InstanceStatus]
    trouble_of: Callable[[str], str]
    brokers: Brokers
    queues: Callable[[], Sequence[QueueVitals]]
    leads: Callable[[Broker], bool]
    clock: Clock
    default_broker: Broker
    thresholds: Thresholds
    schedules: Callable[[], Iterable[Condition]] = tuple
    is_schedule_known: Callable[[AlertKind, Schedule], bool] = lambda _kind, _schedule: True
    memory_growth_of: Callable[[str], str] = lambda _instance: ""
    scaling: Callable[[], Iterable[Condition]] = tuple
    clock_fault: Callable[[], str] = str
    machine: Callable[[], Iterable[Condition]] = tuple
    load_failures: Callable[[], Iterable[LoadFailure]] = tuple
    diagnosed: Callable[[], Iterable[Condition] | None] = tuple
    findings: Callable[[], Iterable[Finding]] = tuple


class Observed:
    """A snapshot of the alert conditions.

    Args:
        is_open: Returns whether an alert has fired and is not resolved.
    """

    def __init__(self, sources: AlertSources, is_open: Callable[[AlertKey], bool]) -> None:
        self._sources = sources
        self._is_open = is_open
        self._records = sources.records
        self._me = sources.records.branch_id
        self._rows = {(row.app, row.name): row for row in sources.queues()}
        # If applications reach one URL in several ways, a way that works counts. If a broker has
        # several logins, a refused login counts.
        views = sorted(sources.brokers.views(), key=lambda each: each[1].up is not False)
        logins = {broker.url: (broker, view) for broker, view in views}
        self._brokers = {
            broker.masked_url: (broker, view)
            for broker, view in sorted(logins.values(), key=lambda each: each[1].up is False)
        }

    def conditions(self) -> Iterator[Condition]:
        """Yield the true conditions that this branch must report."""
        yield from self._sources.diagnosed() or ()
        yield from self._of_applications()
        yield from self._of_releases()
        yield from self._of_instances()
        machine = list(self._sources.machine())
        yield from self._of_branches(machine)
        yield from self._of_queues()
        yield from self._of_brokers()
        yield from self._of_database()
        yield from self._sources.schedules()
        yield from self._sources.scaling()
        yield from self._of_clock()
        yield from machine

    def unseen(self, key: AlertKey) -> Unseen:
        """Return why a key is not among the conditions."""
        subject, app = key.subject, self._records.app(key.app or "")
        is_mine = True
        is_known = key.kind not in DIAGNOSED or self._sources.diagnosed() is not None
        match key.kind:
            case kind if kind in _BY_OWNER:
                instance = self._records.instance(subject)
                is_mine = instance is None or instance.owner == self._me
            case AlertKind.BRANCH_FAILED:
                is_mine = self._is_reporter_of(subject)
            case AlertKind.BROKER_LOST if subject in self._brokers:
                broker, view = self._brokers[subject]
                is_mine, is_known = self._sources.leads(broker), view.up is not None
            case AlertKind.QUEUE_DEEP | AlertKind.QUEUE_UNCONSUMED:
                if (row := self._rows.get((key.app or "", subject))) is not None:
                    is_known = is_known and row.depth is not None
                elif app is not None:
                    is_mine = self._leads(app)
                    is_known = is_known and self._records.queue(app.name, subject) is None
            case AlertKind.SCHEDULE_LATE | AlertKind.SCHEDULE_FAILING if app is not None:
                if (schedule := self._records.schedule(app.name, subject)) is not None:
                    is_mine = self._leads(app)
                    is_known = self._sources.is_schedule_known(key.kind, schedule)
        if not is_mine:
            return Unseen.ELSEWHERE
        return Unseen.OVER if is_known else Unseen.UNKNOWN

    def _leads(self, app: App) -> bool:
        broker = broker_of(None, app, self._sources.default_broker, self._sources.find_application)
        return self._sources.leads(broker)

    def _of_applications(self) -> Iterator[Condition]:
        for each in self._sources.load_failures():
            key = AlertKey(AlertKind.APP_NOT_LOADING, each.app, each.app)
            yield Condition(key, each.summary, each.since)

    def _of_releases(self) -> Iterator[Condition]:
        now = self._sources.clock.wall()
        for release in self._records.latest_releases():
            # The first message can then report that the earlier code runs again.
            is_going_back = release.state in OPEN and now - release.updated_at < ROLLBACK_S
            if needs_attention(release, now) and not is_going_back and self._reports(release):
                key = AlertKey(AlertKind.RELEASE_FAILED, release.app, release.app)
                yield Condition(key, release.reason, release.updated_at)

    def _reports(self, release: Release) -> bool:
        """Return whether this branch wrote a release last, or stands in for the one that did."""
        writer = self._sources.peers.info(release.stamp.origin)
        if writer is not None and writer.state in RANKED:
            return writer.id == self._me
        return self._sources.peers.is_first(f"releases of {release.app}")

    def _of_instances(self) -> Iterator[Condition]:
        for instance in self._records.instances_owned():
            name, app = instance.name, instance.app
            status = self._sources.status_of(name)
            if kind := OF_INSTANCES.get(status.state):
                yield Condition(AlertKey(kind, name, app), status.reason, status.since or None)
            elif trouble := self._sources.trouble_of(name):
                # Use the key of a disabled instance, because this problem may lead to that.
                yield Condition(AlertKey(AlertKind.INSTANCE_DISABLED, name, app), trouble)
            if reason := self._why_beat_doubled(instance):
                yield Condition(AlertKey(AlertKind.BEAT_DOUBLED, name, app), reason)
            if reason := self._sources.memory_growth_of(name):
                yield Condition(AlertKey(AlertKind.MEMORY_GROWING, name, app), reason)

    def _why_beat_doubled(self, instance: Instance) -> str:
        """Return why an instance's beat is a duplicate, or an empty string."""
        app = self._records.app(instance.app)
        if not _runs_beat(instance, app):
            return ""
        if self._records.has_schedules(instance.app):
            return "its worker runs beat (-B), and its app also has schedules"
        others = (each for each in self._records.instances_of(instance.app) if each != instance)
        other = next((each.name for each in others if _runs_beat(each, app)), None)
        return (
            ""
            if other is None
            else f"its worker runs beat (-B), and so does the worker of {other!r}"
        )

    def _of_branches(self, machine: Iterable[Condition]) -> Iterator[Condition]:
        parted = {it.key.subject for it in machine if it.key.kind is AlertKind.PARTITION}
        for info in (each for each in self._sources.peers.infos() if each.id not in parted):
            key = AlertKey(AlertKind.BRANCH_FAILED, info.id)
            is_early = 0 <= self._sources.clock.wall() - info.since < SIGNS_S
            is_due = info.state is BranchState.FAILED and (self._is_open(key) or not is_early)
            if is_due and self._is_reporter_of(info.id):
                yield Condition(
                    key,
                    f"branch {info.id} has been silent for {info.heard_s:.0f} s",
                    info.since or None,
                    # A branch that returns has a new incarnation, so this value is unique.
                    occurrence=f"{info.boot}.{info.incarnation}",
                )

    def _is_reporter_of(self, branch: str) -> bool:
        """Return whether this branch reports the failure and the return of another branch.

        That branch is not a candidate, because it does not know of its failure.
        """
        return self._sources.peers.is_first(f"branch {branch}", lambda info: info.id != branch)

    def _of_queues(self) -> Iterator[Condition]:
        for row in self._rows.values():
            if not row.depth:
                continue
            waiting = "1 message waits" if row.depth == 1 else f"{row.depth} messages wait"
            threshold = self._sources.thresholds.of(row.name)
            deep = AlertKey(AlertKind.QUEUE_DEEP, row.name, row.app)
            most = threshold * (SHALLOW_PART if self._is_open(deep) else 1)
            if threshold and row.depth > most:
                reason = f"{waiting}, more than the threshold of {threshold}"
                if row.depth <= threshold:
                    reason = (
                        f"{waiting}; the queue exceeded {threshold}, and the alert is resolved at "
                        f"{most:.0f}"
                    )
                yield Condition(deep, reason)

    def _of_brokers(self) -> Iterator[Condition]:
        now, wall = self._sources.clock.monotonic(), self._sources.clock.wall()
        for url, (broker, view) in self._brokers.items():
            if view.up is False and self._sources.leads(broker):
                key = AlertKey(AlertKind.BROKER_LOST, url)
                yield Condition(key, view.reason or "it does not answer", wall - (now - view.since))

    def _of_database(self) -> Iterator[Condition]:
        fault = self._records.storage_fault()
        if fault is not None:
            yield Condition(AlertKey(AlertKind.DATABASE_LOST, self._me), fault)

    def _of_clock(self) -> Iterator[Condition]:
        if reason := self._sources.clock_fault():
            yield Condition(AlertKey(AlertKind.CLOCK_DIFFERS, self._me), reason)


def _runs_beat(instance: Instance, app: App | None) -> bool:
    specs = [record.spec for record in (instance, app) if record is not None]
    is_enabled = next((each.is_enabled for each in specs if each.is_enabled is not None), True)
    return is_enabled and runs_beat(
        next((each.arguments for each in specs if each.arguments), None)
    )
