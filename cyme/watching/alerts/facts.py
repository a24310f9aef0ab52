"""The findings that this branch reports, and why it does not see one any more.

Exactly one branch reports each finding. A branch reports its own instances and its database. The
event leader of a broker reports the broker and its queues. A failed branch is reported by the first
living branch in a rendezvous hash.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Final

from msgspec import Struct, field

from cyme.base.clock import Clock
from cyme.base.runtime.timers import timer_s
from cyme.brokers.keys import broker_key, queues_at
from cyme.brokers.monitors import Brokers
from cyme.controller.application.specs import broker_of
from cyme.models.alerts import AlertKey
from cyme.models.application import FindApplication
from cyme.models.catalogue import NamedAlert
from cyme.models.figures.vitals import QueueVitals
from cyme.models.records import App, Broker, Instance, Release, Schedule
from cyme.models.releases import OPEN, needs_attention
from cyme.models.status import InstanceState, InstanceStatus
from cyme.models.worker_options import runs_beat
from cyme.peers.peers import Peers
from cyme.peers.ranking import RANKED
from cyme.store.group_releases import foremost_releases
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.alerts.rules.firing import AlertBook, Unseen
from cyme.watching.alerts.rules.incidents import stable_key
from cyme.watching.diagnosis.rules.cluster import ClusterFacts, silent_branches
from cyme.watching.diagnosis.rules.findings import Cause, Finding, subjects_of
from cyme.watching.diagnosis.rules.observations import failed_release, observed

#: A queue stops being deep when its depth falls to this fraction of its threshold.
SHALLOW_PART: Final = 0.8

#: The alert of a release waits for its rollback, unless that makes no progress for this long.
ROLLBACK_S: Final = 30.0

#: The alert of a failed branch waits this long for the signs that it runs behind a partition.
SIGNS_S: Final = timer_s(15.0)

OF_INSTANCES: Final = Cause.INSTANCE_NOT_RUNNING.observed

#: The owner of an instance raises these.
_BY_OWNER: Final = {*OF_INSTANCES, Cause.BEAT_DOUBLED, Cause.MEMORY_GROWING}

_OF_QUEUES: Final = {Cause.QUEUE_DEEP, NamedAlert.QUEUE_UNCONSUMED}
_OF_RUNS: Final = {Cause.SCHEDULE_LATE, Cause.SCHEDULE_FAILING}
_NEED_BROKER: Final = {Cause.SCHEDULE_NOT_SENT, Cause.SCALING_LIMITED}
_DIAGNOSED: Final = {each.raises for each in Cause}


class Thresholds(Struct, frozen=True):
    """The queue depths above which an alert fires.

    Attributes:
        depth: The default threshold; 0 for no limit.
        by_queue: Overrides the default, by queue name.
    """

    depth: int = 10_000
    by_queue: Mapping[str, int] = field(default_factory=dict)

    def of(self, queue: str) -> int:
        return self.by_queue.get(queue, self.depth)


class AlertSources(Struct, frozen=True, kw_only=True):
    """The sources of findings.

    Attributes:
        trouble_of: Returns why an instance cannot do its work, or an empty string.
        is_schedule_known: Returns whether enough is known to rule out that alert for a schedule.
        memory_growth_of: Describes a worker's memory growth; empty unless the growth is steady.
        of_parts: Returns the findings of the other parts of this branch, and of its diagnosis.
        has_checked: Returns whether the diagnosis has checked an app since this branch started.
        diagnosed_at: Returns when the latest diagnosis of all brokers ended, in monotonic seconds.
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
    is_schedule_known: Callable[[str, Schedule], bool]
    memory_growth_of: Callable[[str], str]
    of_parts: Callable[[], Iterable[Finding]]
    has_checked: Callable[[str | None], bool]
    diagnosed_at: Callable[[], float]


def stable_key_of(sources: AlertSources, key: AlertKey, cluster: str) -> str:
    """Return the key that an alert has on every branch, whichever login that uses."""
    named = (broker for broker, _ in sources.brokers.views() if broker.masked_url == key.subject)
    if (broker := next(named, None)) is not None:
        return stable_key(replace(key, subject=""), [cluster, broker_key(broker)])
    broker = sources.default_broker
    if (app := sources.records.app(key.app or "")) is not None:
        broker = broker_of(None, app, broker, sources.find_application)
    return stable_key(key, [cluster, *queues_at((broker_key(broker), broker.options))])


class OwnFindings:
    """A snapshot of the findings that this branch must report."""

    def __init__(self, sources: AlertSources, book: AlertBook) -> None:
        self._sources = sources
        self._book = book
        self._records = sources.records
        self._has_checked = cache(sources.has_checked)  # hundreds of alerts may have one app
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

    def all(self) -> Iterator[Finding]:
        of_parts = tuple(self._sources.of_parts())
        yield from self._of_releases()
        yield from self._of_instances()
        yield from self._of_branches(of_parts)
        yield from self._of_queues()
        yield from self._of_brokers()
        if (fault := self._records.storage_fault()) is not None:
            yield observed(Cause.DATABASE_LOST, self._me, fault)
        yield from of_parts

    def unseen(self, key: AlertKey) -> Unseen:
        """Return why no finding raises an alert."""
        if not self._is_mine(key):
            return Unseen.ELSEWHERE
        # The diagnosis keeps a finding that it cannot check, but a restart forgets those.
        is_forgotten = key.kind in _DIAGNOSED and self._book.is_resumed(key)
        if is_forgotten and not self._has_checked(key.app):
            return Unseen.UNKNOWN
        return Unseen.OVER if self._can_check(key) else Unseen.UNKNOWN

    def is_steady(self, broker: Broker, for_s: float) -> bool:
        """Return whether a broker has answered for some seconds, and was checked since."""
        _, view = self._brokers.get(broker.masked_url, (None, None))
        if view is None or not view.up or not self._sources.leads(broker):
            return False
        up_s = self._sources.clock.monotonic() - view.since
        return up_s >= for_s and self._sources.has_checked(None)

    def _is_mine(self, key: AlertKey) -> bool:
        if key.kind in _BY_OWNER and (instance := self._records.instance(key.subject)):
            return instance.owner == self._me
        if key.kind == NamedAlert.BROKER_LOST and key.subject in self._brokers:
            return self._sources.leads(self._brokers[key.subject][0])
        if key.kind in _OF_QUEUES | _OF_RUNS and (app := self._records.app(key.app or "")):
            return (app.name, key.subject) in self._rows or self._sources.leads(
                self._broker_of(app)
            )
        return key.kind != Cause.BRANCH_FAILED or self._is_reporter_of(key.subject)

    def _can_check(self, key: AlertKey) -> bool:
        kind = key.kind
        subject = key.subject
        app = self._records.app(key.app or "")
        if app is None:
            return subject not in self._brokers or self._brokers[subject][1].up is not None
        if kind in OF_INSTANCES and self._records.instance(subject):
            return self._sources.status_of(subject).state is not InstanceState.UNKNOWN
        if kind in _OF_QUEUES:
            row = self._rows.get((app.name, subject))
            return row.depth is not None if row else not self._records.queue(app.name, subject)
        if kind in _OF_RUNS and (schedule := self._records.schedule(app.name, subject)):
            return self._sources.is_schedule_known(kind, schedule)
        used = self._brokers.get(self._broker_of(app).masked_url)
        return not (kind in _NEED_BROKER and used and used[1].up is False)

    def _broker_of(self, app: App) -> Broker:
        return broker_of(None, app, self._sources.default_broker, self._sources.find_application)

    def _of_releases(self) -> Iterator[Finding]:
        now = self._sources.clock.wall()
        for release in foremost_releases(self._records):
            # The first message can then report that the earlier code runs again.
            is_going_back = release.state in OPEN and now - release.updated_at < ROLLBACK_S
            if needs_attention(release, now) and not is_going_back and self._reports(release):
                yield failed_release(release)

    def _reports(self, release: Release) -> bool:
        """Return whether this branch wrote a release last, or stands in for the one that did."""
        writer = self._sources.peers.info(release.stamp.origin)
        if writer is not None and writer.state in RANKED:
            return writer.id == self._me
        return self._sources.peers.is_first(f"releases of {release.app}")

    def _of_instances(self) -> Iterator[Finding]:
        for instance in self._records.instances_owned():
            name = instance.name
            app = instance.app
            status = self._sources.status_of(name)
            if status.state in {InstanceState.DISABLED, InstanceState.UNRESPONSIVE}:
                since = status.since or None
                down = observed(Cause.INSTANCE_NOT_RUNNING, name, status.reason, app, since)
                # A worker that does not answer may only be busy.
                yield replace(down, is_certain=status.state is InstanceState.DISABLED)
            elif trouble := self._sources.trouble_of(name):
                yield observed(Cause.INSTANCE_NOT_RUNNING, name, trouble, app)
            if reason := self._why_beat_doubled(instance):
                yield observed(Cause.BEAT_DOUBLED, name, reason, app)
            if reason := self._sources.memory_growth_of(name):
                yield observed(Cause.MEMORY_GROWING, name, reason, app)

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

    def _of_branches(self, of_parts: tuple[Finding, ...]) -> Iterator[Finding]:
        now = self._sources.clock.wall()
        branches = tuple(self._sources.peers.infos())
        stranded = (
            it for each in branches if each.is_gone for it in self._records.instances_owned(each.id)
        )
        owners = {str(each.name): each.owner for each in stranded}
        facts = ClusterFacts(now=now, branches=branches, owners=owners, observed=of_parts)
        for finding in silent_branches(facts):
            [branch] = subjects_of(finding)
            is_early = 0 <= now - (finding.since or 0.0) < SIGNS_S
            is_due = not is_early or self._book.is_open(AlertKey(Cause.BRANCH_FAILED, branch))
            if finding.is_certain and is_due and self._is_reporter_of(branch):
                yield finding

    def _is_reporter_of(self, branch: str) -> bool:
        """Return whether this branch reports the failure and the return of another branch.

        That branch is not a candidate, because it does not know of its failure.
        """
        return self._sources.peers.is_first(f"branch {branch}", lambda info: info.id != branch)

    def _of_queues(self) -> Iterator[Finding]:
        for row in self._rows.values():
            if not row.depth:
                continue
            waiting = "1 message waits" if row.depth == 1 else f"{row.depth} messages wait"
            threshold = self._sources.thresholds.of(row.name)
            deep = AlertKey(Cause.QUEUE_DEEP, row.name, row.app)
            most = threshold * (SHALLOW_PART if self._book.is_open(deep) else 1)
            if threshold and row.depth > most:
                reason = f"{waiting}, more than the threshold of {threshold}"
                if row.depth <= threshold:
                    reason = (
                        f"{waiting}; the queue exceeded {threshold}, and the alert is resolved at "
                        f"{most:.0f}"
                    )
                yield observed(Cause.QUEUE_DEEP, row.name, reason, row.app)

    def _of_brokers(self) -> Iterator[Finding]:
        now = self._sources.clock.monotonic()
        wall = self._sources.clock.wall()
        for url, (broker, view) in self._brokers.items():
            if view.up is False and self._sources.leads(broker):
                reason = view.reason or "it does not answer"
                yield observed(Cause.BROKER_AWAY, url, reason, since=wall - (now - view.since))


def _runs_beat(instance: Instance, app: App | None) -> bool:
    specs = [record.spec for record in (instance, app) if record is not None]
    is_enabled = next((each.is_enabled for each in specs if each.is_enabled is not None), True)
    return is_enabled and runs_beat(
        next((each.arguments for each in specs if each.arguments), None)
    )
