"""Rules: are the branches and the instances healthy, and which alerts are active?

The findings here need no broker. Together with those of the brokers they are the one diagnosis that
``cyme status``, ``cyme why`` and the page show.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import filterfalse
from typing import Final

from cyme.features.diagnosis.rules.brokers import CUT_OFF_ADVICE
from cyme.features.diagnosis.rules.consuming import instance_down
from cyme.features.diagnosis.rules.effects import without_effects
from cyme.features.diagnosis.rules.findings import (
    Cause,
    Diagnosis,
    Evidence,
    Finding,
    subjects_of,
    together,
)
from cyme.features.diagnosis.rules.inputs import WorkerFacts
from cyme.features.diagnosis.rules.machines import behind_partitions, disks_first, if_isolated
from cyme.features.diagnosis.rules.memory import LEAK_ADVICE
from cyme.features.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.models.alerts import Alert, AlertKind
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.status import InstanceState
from cyme.text.words import duration, listed

#: An instance may take this long to start, in seconds.
USUAL_START_S_MAX: Final = 60.0

#: The states of an instance before its worker has answered.
STARTING: Final = frozenset({InstanceState.STARTING, InstanceState.PENDING})


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterFacts:
    """The cluster as the branch that is asked sees it.

    Attributes:
        here: The id of that branch.
        instances: Those whose workers do not run.
        owners: The branch of each instance.
        brokers: The masked URL of each app's broker; ``instance_brokers`` has those of
            ``instances``.
        fenced: The id of that branch if it is fenced; else empty.
        silent: The branches that did not report their alerts in time.
    """

    now: float
    here: str = ""
    branches: tuple[BranchInfo, ...] = ()
    instances: tuple[WorkerFacts, ...] = ()
    owners: Mapping[str, str] = field(default_factory=dict)
    brokers: Mapping[str, str] = field(default_factory=dict)
    instance_brokers: Mapping[str, str] = field(default_factory=dict)
    alerts: tuple[Alert, ...] = ()
    fenced: str = ""
    silent: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Meaning:
    """The finding that a kind of alert stands for; ``sentence`` takes its subject and reason."""

    cause: Cause
    sentence: str
    action: RemedyAction | None
    advice: str = ""


#: The alerts that branches raise from their own observations. All other kinds are raised from
#: findings, or are checked afresh for each question.
_MEANINGS: Final = {
    AlertKind.BROKER_LOST: _Meaning(
        Cause.BROKER_AWAY, "The broker {} cannot be used: {}.", None,
        "Check that it runs, and its URL and password. Workers reconnect by themselves.",
    ),
    AlertKind.DATABASE_LOST: _Meaning(
        Cause.DATABASE_LOST, "The database of the branch {} cannot be written: {}.",
        RemedyAction.DESCRIBE_BRANCH, "Check the database server, or free disk space.",
    ),
    AlertKind.BRANCH_CUT_OFF: _Meaning(
        Cause.BRANCH_CUT_OFF, "The {1}.", RemedyAction.DESCRIBE_BRANCH, CUT_OFF_ADVICE
    ),
    AlertKind.PARTITION: _Meaning(
        Cause.PARTITION, "The network is partitioned: {1}.", RemedyAction.DESCRIBE_BRANCH,
        "Both branches run. Check the network between their machines, and open both ports of the "
        "cluster in both directions.",
    ),
    AlertKind.BRANCH_NOT_JOINED: _Meaning(
        Cause.BRANCH_NOT_JOINED, "The branch {} has not joined its cluster: {}.",
        RemedyAction.DESCRIBE_BRANCH,
        "Check that a branch runs there with the same --cluster and secret, that both have a "
        "--bind that the other reaches, and that their ports are open. The branch keeps trying.",
    ),
    AlertKind.DISK_NEARLY_FULL: _Meaning(
        Cause.DISK_NEARLY_FULL, "The branch {} is running out of disk: {}.",
        RemedyAction.DESCRIBE_BRANCH,
        "Delete files on its machine. On a full disk, the branch stores no changes and no logs, "
        "and its workers cannot start.",
    ),
    AlertKind.APP_NOT_LOADING: _Meaning(
        Cause.APP_NOT_LOADING, "App {}: {}.", RemedyAction.DESCRIBE_APP,
        "Correct the code, or roll back to the last release. Cyme reloads the code automatically.",
    ),
    AlertKind.RELEASE_FAILED: _Meaning(
        Cause.RELEASE_FAILED, "App {}: {}.", RemedyAction.DESCRIBE_APP,
        "Correct the code or the settings, and deploy again.",
    ),
    AlertKind.INSTANCE_DISABLED: _Meaning(
        Cause.INSTANCE_NOT_RUNNING, "{} is not healthy: {}.", RemedyAction.LOGS
    ),
    AlertKind.SCALING_LIMITED: _Meaning(
        Cause.SCALING_LIMITED, "The scaler cannot keep the waiting time of {}: {}.",
        RemedyAction.DESCRIBE_APP,
        "Remove the obstacle, or change the bounds with 'cyme scale'; --queues chooses a group.",
    ),
    AlertKind.QUEUE_DEEP: _Meaning(
        Cause.QUEUE_DEEP, "{} has a backlog: {}.", RemedyAction.DESCRIBE_QUEUE,
        "Add workers, or raise --alert-queue-depth for this queue.",
    ),
    AlertKind.SCHEDULE_NOT_SENT: _Meaning(
        Cause.SCHEDULE_NOT_SENT, "The scheduled runs of {} are not sent: {}.",
        RemedyAction.DESCRIBE_SCHEDULE,
    ),
    AlertKind.SCHEDULE_LATE: _Meaning(
        Cause.SCHEDULE_LATE, "The schedule {} is late: {}.", RemedyAction.DESCRIBE_SCHEDULE
    ),
    AlertKind.SCHEDULE_FAILING: _Meaning(
        Cause.SCHEDULE_FAILING, "The schedule {} fails: {}.", RemedyAction.DESCRIBE_SCHEDULE
    ),
    AlertKind.BEAT_DOUBLED: _Meaning(
        Cause.BEAT_DOUBLED, "{} may send periodic tasks twice: {}.", RemedyAction.DESCRIBE_INSTANCE,
        "Remove -B from its arguments, or delete the schedules.",
    ),
    AlertKind.MEMORY_GROWING: _Meaning(
        Cause.MEMORY_GROWING, "{} may leak memory: {}.", RemedyAction.DESCRIBE_INSTANCE,
        LEAK_ADVICE,
    ),
    AlertKind.CLOCK_DIFFERS: _Meaning(
        Cause.CLOCK_DIFFERS, "Clocks differ: {1}.", RemedyAction.DESCRIBE_BRANCH,
        "Synchronize the clock of its machine (chrony, systemd-timesyncd).",
    ),
    AlertKind.ALERT_UNDELIVERED: _Meaning(
        Cause.ALERT_UNDELIVERED, "Alerts do not reach the target {}: {}.", RemedyAction.TEST_ALERTS,
        "Correct the URL of the target. A test that succeeds resolves this alert.",
    ),
}  # fmt: skip

_OF_INSTANCES: Final = frozenset(
    {AlertKind.INSTANCE_DISABLED, AlertKind.BEAT_DOUBLED, AlertKind.MEMORY_GROWING}
)
_WAITING_FOR_BROKER: Final = frozenset({InstanceState.PENDING, InstanceState.UNKNOWN})
_OUTAGES: Final = frozenset({Cause.BROKER_AWAY, Cause.BROKER_FULL})
_UNSENT: Final = frozenset({AlertKind.SCHEDULE_NOT_SENT, AlertKind.SCHEDULE_LATE})
_OF_SCHEDULES: Final = _UNSENT | {AlertKind.SCHEDULE_FAILING}
_OF_BRANCHES: Final = frozenset(
    {
        AlertKind.DATABASE_LOST,
        AlertKind.CLOCK_DIFFERS,
        AlertKind.BRANCH_CUT_OFF,
        AlertKind.PARTITION,
        AlertKind.BRANCH_NOT_JOINED,
        AlertKind.DISK_NEARLY_FULL,
    }
)


def with_cluster(brokers: Diagnosis, facts: ClusterFacts) -> Diagnosis:
    """Return the diagnosis of the brokers with the findings of the cluster that it lacks."""
    facts = _apart_from_outages(facts, brokers.findings)
    findings = list(_of_branches(facts))
    down = _having(Cause.INSTANCE_NOT_RUNNING, brokers.findings)
    findings += _of_instances(facts.instances, down)
    all_findings = [*brokers.findings, *findings]
    holding = (each for each in facts.alerts if each.holds and each.kind in _MEANINGS)
    findings += (
        _of_alert(each, facts.now) for each in holding if not _is_among(each, all_findings)
    )
    gaps = (f"the alerts of {listed(facts.silent)} (no answer in time)",)
    cluster = Diagnosis(
        findings=tuple(findings), unknown=gaps if facts.silent else (), is_whole=not facts.silent
    )
    whole = without_effects(together([brokers, cluster]))
    explained = behind_partitions(if_isolated(whole.findings, facts.here, facts.branches))
    return replace(whole, findings=tuple(disks_first(explained, facts.owners)))


def _apart_from_outages(facts: ClusterFacts, findings: Sequence[Finding]) -> ClusterFacts:
    """Leave out the instances and the schedules that only wait for a broker with a finding."""
    unusable = {each.broker for each in findings if each.cause in _OUTAGES and not each.queue}

    def waits(worker: WorkerFacts) -> bool:
        is_waiting = worker.state in _WAITING_FOR_BROKER and not worker.lost_branch
        return is_waiting and facts.instance_brokers.get(worker.instance) in unusable

    def is_effect(alert: Alert) -> bool:
        return alert.kind in _UNSENT and facts.brokers.get(alert.app or "") in unusable

    return replace(
        facts,
        instances=tuple(filterfalse(waits, facts.instances)),
        alerts=tuple(filterfalse(is_effect, facts.alerts)),
    )


def _having(cause: Cause, findings: Sequence[Finding]) -> set[str]:
    return {name for each in findings if each.cause is cause for name in each.instances}


def _of_branches(facts: ClusterFacts) -> Iterator[Finding]:
    parted = {it.subject for it in facts.alerts if it.kind is AlertKind.PARTITION and it.holds}
    for branch in (each for each in facts.branches if each.id not in parted):
        has_failed = branch.state is BranchState.FAILED
        if has_failed or branch.state is BranchState.SUSPECT:
            yield Finding(
                cause=Cause.BRANCH_FAILED,
                reason=f"The branch {branch.id} {'has failed' if has_failed else 'is silent'}.",
                evidence=(Evidence(f"it has been silent for {duration(branch.heard_s)}"),),
                remedy=Remedy(RemedyAction.DESCRIBE_BRANCH, branch=branch.id),
                advice="If it has ended, start it again on its machine. If it runs, check the "
                "network. If the machine is gone for good, "
                f"'cyme delete branch {branch.id}' removes it.",
                is_certain=has_failed,
            )
    if facts.fenced:
        yield Finding(
            cause=Cause.BRANCH_FENCED,
            reason=(
                f"The branch {facts.fenced} is fenced: it starts no workers until it has "
                "synchronized with the cluster."
            ),
            remedy=Remedy(RemedyAction.DESCRIBE_BRANCH, branch=facts.fenced),
        )


def _is_well(worker: WorkerFacts) -> bool:
    if worker.state in STARTING:
        return not worker.failures and worker.state_s <= USUAL_START_S_MAX + worker.loading_s
    if worker.state is InstanceState.STOPPED:
        return not worker.is_enabled
    return worker.state is InstanceState.STOPPING


def _of_instances(instances: Sequence[WorkerFacts], named: Collection[str]) -> Iterator[Finding]:
    """Yield one finding for all instances of an app that are down in the same way."""
    alike: dict[object, list[WorkerFacts]] = {}
    for worker in instances:
        if not _is_well(worker) and worker.instance not in named:
            key = worker.app, worker.state, worker.reason, worker.failure, worker.lost_branch
            alike.setdefault(key, []).append(worker)
    for first, *others in alike.values():
        finding, names = instance_down(first), [each.instance for each in others]
        also = (Evidence(f"the same applies to {listed(names)}"),) if others else ()
        yield replace(finding, evidence=finding.evidence + also, instances=(first.instance, *names))


def _is_among(alert: Alert, findings: Sequence[Finding]) -> bool:
    """Return whether a fresh finding reports the same problem as an alert."""
    if alert.kind is AlertKind.BROKER_LOST:
        return any(each.broker == alert.subject for each in findings)
    cause = _MEANINGS[alert.kind].cause
    if alert.kind is AlertKind.BRANCH_CUT_OFF:
        return any(it.cause is cause and alert.subject in subjects_of(it) for it in findings)
    return alert.kind in _OF_INSTANCES and alert.subject in _having(cause, findings)


def _of_alert(alert: Alert, now: float) -> Finding:
    meaning, subject = _MEANINGS[alert.kind], alert.subject
    reason = meaning.sentence.format(subject, alert.reason.rstrip("."))
    advice = meaning.advice
    remedy = Remedy(
        meaning.action or "",
        app=alert.app or "",
        instances=(subject,) if alert.kind in _OF_INSTANCES else (),
        queue=subject if alert.kind is AlertKind.QUEUE_DEEP else "",
        branch=subject if alert.kind in _OF_BRANCHES else "",
        name=subject if alert.kind in _OF_SCHEDULES else "",
    )
    if alert.kind is AlertKind.SCHEDULE_NOT_SENT and subject == alert.app:  # all its schedules
        remedy = Remedy(RemedyAction.DESCRIBE_APP, app=subject)
    elif alert.kind is AlertKind.SCHEDULE_NOT_SENT:
        advice = (
            f"Correct the cause. If a run was refused, 'cyme run {subject} -a {alert.app}' sends "
            "the task now and clears this finding."
        )
    return Finding(
        cause=meaning.cause,
        app=remedy.app,
        queue=remedy.queue,
        broker=subject if alert.kind is AlertKind.BROKER_LOST else "",
        name=subject if alert.kind is AlertKind.ALERT_UNDELIVERED else remedy.name,
        instances=remedy.instances,
        reason=reason.removesuffix(".") if reason.endswith("?.") else reason,
        evidence=(Evidence(f"the alert {alert.kind} began {duration(now - alert.since)} ago"),),
        remedy=remedy if meaning.action else None,
        advice=advice,
        since=alert.since,
    )
