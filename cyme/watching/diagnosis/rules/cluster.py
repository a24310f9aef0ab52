"""Rules: are the branches and the instances healthy?

The findings here need no broker. Together with those of the brokers they are the one diagnosis that
``cyme status``, ``cyme why`` and the page show.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct, field

from cyme.base.text.words import duration, listed
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.status import WITHOUT_BROKER, InstanceState
from cyme.values import replace
from cyme.watching.diagnosis.rules.consuming import instance_down
from cyme.watching.diagnosis.rules.effects import without_effects
from cyme.watching.diagnosis.rules.findings import (
    Cause,
    Diagnosis,
    Evidence,
    Finding,
    by_alert,
    subjects_of,
    together,
)
from cyme.watching.diagnosis.rules.inputs import WorkerFacts
from cyme.watching.diagnosis.rules.machines import behind_partitions, disks_first, if_isolated
from cyme.watching.diagnosis.rules.observations import SILENT_BRANCH_ADVICE, observed
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Fallback, Rule, statements

#: An instance may take this long to start, in seconds.
USUAL_START_S_MAX: Final = 60.0

#: A failure is a finding for at least this many seconds, so that it raises an alert.
FAILURE_SHOWN_S: Final = 30.0

#: The states of an instance before its worker has answered.
STARTING: Final = frozenset({InstanceState.STARTING, InstanceState.PENDING})


class ClusterFacts(Struct, frozen=True, kw_only=True):
    """The cluster as the branch that is asked sees it.

    Attributes:
        here: The id of that branch.
        instances: Those whose workers do not run.
        owners: The branch of each instance.
        brokers: The masked URL of each app's broker; ``instance_brokers`` has those of
            ``instances``.
        observed: The findings that the branches have made from their own observations.
        fenced: The id of that branch if it is fenced; else empty.
        silent: The branches that did not report those in time.
        of_brokers: The findings of the brokers' event leaders.
        expiries: A clause for each token in use that expires soon.
    """

    now: float
    here: str = ""
    branches: tuple[BranchInfo, ...] = ()
    instances: tuple[WorkerFacts, ...] = ()
    owners: Mapping[str, str] = field(default_factory=dict)
    brokers: Mapping[str, str] = field(default_factory=dict)
    instance_brokers: Mapping[str, str] = field(default_factory=dict)
    observed: tuple[Finding, ...] = ()
    fenced: str = ""
    silent: tuple[str, ...] = ()
    of_brokers: tuple[Finding, ...] = ()
    expiries: tuple[str, ...] = ()


_WAITING_FOR_BROKER: Final = frozenset({InstanceState.PENDING, InstanceState.UNKNOWN})
_OUTAGES: Final = frozenset({Cause.BROKER_AWAY, Cause.BROKER_FULL})
_UNSENT: Final = frozenset({Cause.SCHEDULE_NOT_SENT, Cause.SCHEDULE_LATE})


def with_cluster(brokers: Diagnosis, facts: ClusterFacts) -> Diagnosis:
    """Return the diagnosis of the brokers with the findings of the cluster that it lacks."""
    made = statements(CLUSTER_RULES, replace(facts, of_brokers=brokers.findings))
    findings = (*brokers.findings, *(each for each in made if isinstance(each, Finding)))
    gaps = (f"the alerts of {listed(facts.silent)} (no answer in time)",) if facts.silent else ()
    cluster = Diagnosis(findings=findings, unknown=gaps, is_whole=not gaps)
    whole = without_effects(together([Diagnosis(notes=facts.expiries), brokers, cluster]))
    explained = behind_partitions(if_isolated(whole.findings, facts.here, facts.branches))
    return replace(whole, findings=tuple(disks_first(explained, facts.owners)))


def _subjects(cause: Cause, findings: Sequence[Finding]) -> set[str]:
    return {name for each in findings if each.cause is cause for name in subjects_of(each)}


def _unusable_brokers(findings: Sequence[Finding]) -> set[str]:
    return {each.broker for each in findings if each.cause in _OUTAGES and not each.queue}


def silent_branches(facts: ClusterFacts) -> Iterator[Finding]:
    parted = _subjects(Cause.PARTITION, facts.observed)
    owners = set(facts.owners.values())
    for branch in facts.branches:
        is_old = facts.now >= branch.since + FAILURE_SHOWN_S
        if branch.is_gone and is_old and branch.id not in owners:
            continue
        if branch.state in {BranchState.FAILED, BranchState.SUSPECT} and branch.id not in parted:
            silence = f"branch {branch.id} has been silent for {branch.heard_s:.0f} s"
            finding = observed(Cause.BRANCH_FAILED, branch.id, silence, since=branch.since or None)
            has_failed = branch.state is BranchState.FAILED
            yield replace(
                finding,
                reason=finding.reason if has_failed else f"The branch {branch.id} is silent.",
                evidence=(Evidence(f"it has been silent for {duration(branch.heard_s)}"),),
                advice=finding.advice if has_failed else SILENT_BRANCH_ADVICE,
                is_certain=has_failed,
            )


def _fenced(facts: ClusterFacts) -> Iterator[Finding]:
    if facts.fenced:
        yield Finding(
            cause=Cause.BRANCH_FENCED,
            reason=(
                f"The branch {facts.fenced} is fenced: it starts no workers until it has "
                "synchronized with the cluster."
            ),
            remedy=Remedy(RemedyAction.DESCRIBE_BRANCH, branch=facts.fenced),
        )


def refuses_tokens(branch: str, why: str) -> Finding:
    return Finding(
        cause=Cause.TOKENS_REFUSED,
        reason=f"The branch {branch} refuses the tokens of the cluster: {why}.",
        remedy=Remedy(RemedyAction.DESCRIBE_BRANCH, branch=branch),
        advice="Start the other branches. If one is gone for good, delete that branch "
        f"on the machine of {branch}, where admin.token works, and repeat the latest revocations.",
    )


def _refusing(facts: ClusterFacts) -> Iterator[Finding]:
    return (each for each in facts.observed if each.cause is Cause.TOKENS_REFUSED)


def _unfinished_rotation(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield it once, although all branches report it after its proposer has gone."""
    yield from [each for each in facts.observed if each.cause is Cause.ROTATION_UNFINISHED][:1]


def _is_well(worker: WorkerFacts) -> bool:
    if worker.state in STARTING:
        return not worker.failures and worker.state_s <= USUAL_START_S_MAX + worker.loading_s
    if worker.state is InstanceState.STOPPED:
        return not worker.is_enabled
    if worker.reason.startswith(WITHOUT_BROKER):  # it stays so for some seconds after an outage
        return worker.state_s <= USUAL_START_S_MAX
    return worker.state is InstanceState.STOPPING


def _instances_down(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield one finding for all instances of an app that are down in the same way.

    A worker may outlive its branch, and only the diagnosis of its broker can ask it.
    """
    alike: dict[object, list[WorkerFacts]] = {}
    named = _subjects(Cause.INSTANCE_NOT_RUNNING, facts.of_brokers)
    unusable = _unusable_brokers(facts.of_brokers)
    for worker in (each for each in facts.instances if not each.lost_branch):
        is_waiting = worker.state in _WAITING_FOR_BROKER
        is_effect = is_waiting and facts.instance_brokers.get(worker.instance) in unusable
        if not (_is_well(worker) or is_effect or worker.instance in named):
            key = worker.app, worker.state, worker.reason, worker.failure
            alike.setdefault(key, []).append(worker)
    for first, *others in alike.values():
        finding = instance_down(first)
        names = [each.instance for each in others]
        also = (Evidence(f"the same applies to {listed(names)}"),) if others else ()
        yield replace(finding, evidence=finding.evidence + also, instances=(first.instance, *names))


def _observed(facts: ClusterFacts) -> Iterator[Fallback]:
    """Yield each finding of the branches once, unless a fresh finding reports or explains it."""
    found = facts.of_brokers
    unusable = _unusable_brokers(found)
    brokers = {each.broker for each in found if each.broker}
    for key, (first, *_) in by_alert(facts.observed).items():
        is_effect = first.cause in _UNSENT and facts.brokers.get(first.app) in unusable
        if not (is_effect or key.subject in brokers | _subjects(first.cause, found)):
            age = duration(max(0.0, facts.now - (first.since or facts.now)))
            began = Evidence(f"the alert {key.kind} began {age} ago")
            yield _unless_repeated(replace(first, evidence=(began,)), key.subject)


def _unless_repeated(finding: Finding, subject: str) -> Fallback:
    return Fallback(finding, lambda it: it.cause is finding.cause and subject in subjects_of(it))


CLUSTER_RULES: Final[tuple[Rule[ClusterFacts], ...]] = (
    silent_branches,
    _fenced,
    _refusing,
    _unfinished_rotation,
    _instances_down,
    _observed,
)
