"""Decides which findings of the diagnosis a release has brought.

Laws:

* A finding that was there before the first restart is not the release's.
* Neither is a finding about a broker, a machine or what an operator has set.
* Tasks that wait where no worker takes them are the release's, unless its caller has allowed that.
* A backlog is the release's if its workers lag. Otherwise more tasks arrive.
* Tasks that go on expiring without a backlog are the release's, on whichever worker: a new worker
  may have sent them. Those that expired only during a restart are not. Stalled workflows and
  doubled tasks must recur likewise, because one killed worker causes a few.
* Any other finding is the release's unless it names a worker that runs the earlier code. So a new
  cause of the diagnosis counts without a change here.
* A finding counts once two diagnoses in a row have given it, because restarts cause brief ones.
* A diagnosis that is not whole does not show that a finding is absent. The deploy asks
  ``TRIES_MAX`` times, and then goes on and names the gap: its cause may be another app, or a broker
  that never counts its messages. It gives up sooner if the diagnoses are late, because more
  questions only add to the load.
* After the trial, such a gap delays a deploy only if there is a reason to look: the check of the
  code has warned, or a finding of the release has not been seen to close.
* A late step of a workflow delays it too, because a trial may end before that step is a finding.
  An app whose workflows stalled before the release always has such a step, so it is not delayed.
* One message that a worker refuses may be a stranger's. The comparison of errors judges it.
* A task that only the new code knows waits for a new worker. Neither the workflow that waits for it
  nor an old worker that refuses it is a finding of the release.
* A platform also kills workers, and leaves queues without any. So in its rollout a finding needs
  evidence that ties it to the group's new code, which ``GroupScope`` has.
* A queue that a group has left is the release's even if its finding is older, because a platform
  may stop the earlier workers first.
* If a group has left a queue without a reader, diagnoses that have counted no queue settle nothing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import takewhile
from typing import Final

from msgspec import Struct

from cyme.base.text.words import listed
from cyme.models.catalogue import Blame
from cyme.models.records import Release, ReleaseState
from cyme.models.releases import STRANDING, is_admitted
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding, subjects_of
from cyme.watching.releases.rules.changes import ON_PURPOSE
from cyme.watching.releases.rules.task_comparison import Comparison

#: A release records at most this many earlier findings, each by a key of this many characters.
KNOWN_MAX: Final = 200
KEY_CHARS_MAX: Final = 500

#: A deploy waits for a whole diagnosis until this many in a row were not.
TRIES_MAX: Final = 4

#: So many waiting tasks are no backlog.
WAITING_FEW: Final = 3

#: Among the earlier findings of a release, this key says that there may have been more.
_INCOMPLETE: Final = "incomplete"

_STRANDED: Final = frozenset({Cause.NO_CONSUMER, Cause.SENT_ELSEWHERE})

_IF_RECURRING: Final = frozenset({Cause.TASKS_EXPIRED, Cause.WORKFLOW_STALLED, Cause.TASKS_DOUBLED})

_REFUSED: Final = frozenset({Cause.TASK_NOT_REGISTERED, Cause.MESSAGE_REFUSED})

_OF_AWAITED_TASKS: Final = frozenset({Cause.TASK_NOT_REGISTERED, Cause.WORKFLOW_STALLED})

#: A platform causes none of these by stopping or killing workers.
_NOT_OF_PLATFORM: Final = _REFUSED | {Cause.TASKS_EXPIRED, Cause.SUBTASK_DEADLOCK}


class Health(Struct, frozen=True, kw_only=True):
    """What the diagnosis of an app means for its deploy."""

    fault: str = ""  # a finding that the release brought, as a sentence
    is_unsettled: bool = False  # whether the next diagnosis may find a fault
    awaited_queues: tuple[str, ...] = ()  # those for which a platform may still start a worker
    has_stranded_tasks: bool = False  # whether tasks wait in a queue that a group has left
    dropped_queues: tuple[str, ...] = ()  # those that its new workers no longer consume from
    doubts: tuple[str, ...] = ()
    filled_queues: frozenset[str] = frozenset()  # of a group, those in which tasks wait
    waiting: int = 0  # the app's tasks that wait
    is_piling_up: bool = False  # whether more wait than a moment ago
    others: tuple[str, ...] = ()  # the new findings that are not the release's
    unchecked: tuple[str, ...] = ()  # what has no evidence, as it reads after 'could not check'

    @property
    def has_backlog(self) -> bool:
        return self.waiting > WAITING_FEW

    @property
    def waits_for(self) -> str:
        queues = self.awaited_queues
        return f"no worker consumes from {listed(queues)} yet" if queues else ""


class GroupScope(Struct, frozen=True, kw_only=True):
    """The workers and queues that the release of a group of attached workers answers for.

    Attributes:
        nodes: Its workers.
        queues: Those of its app, and those that its workers send to.
        unread: The queues that it has left without a known reader.
        overdue: Those of them for which the platform has had its time to start a worker.
        left: Those of them that its earlier workers have read.
        leaving: The queues that only its earlier workers read, which still run.
        replaces: As in ``GroupRelease``.
    """

    nodes: frozenset[str] = frozenset()
    queues: frozenset[str] = frozenset()
    unread: frozenset[str] = frozenset()
    overdue: frozenset[str] = frozenset()
    left: frozenset[str] = frozenset()
    leaving: frozenset[str] = frozenset()
    replaces: tuple[str, ...] = ()

    def includes(self, finding: Finding, tasks: Comparison) -> bool:
        if finding.cause is Cause.NO_CONSUMER:
            return finding.queue in self.unread
        if finding.cause is Cause.SENT_ELSEWHERE:
            return bool(tasks.errors.work.missing)
        is_of_new_workers = bool(finding.instances) and self.nodes.issuperset(finding.instances)
        return is_of_new_workers and finding.cause in _NOT_OF_PLATFORM

    def part_of(self, diagnosis: Diagnosis, tasks: Comparison) -> Diagnosis:
        """Keep its own findings and waiting tasks. Another app may share the broker."""
        findings = tuple(each for each in diagnosis.findings if self.includes(each, tasks))
        waiting = sum(count for queue, count in diagnosis.backlogs if queue in self.queues)
        return replace(diagnosis, findings=findings, depth=waiting, reserved=0)


def known_findings(before: Sequence[Diagnosis], *, is_late: bool = False) -> tuple[str, ...] | None:
    """Return what a release records of its first diagnoses; None while it needs another."""
    waits_for_whole_one = _needs_another(before) and not is_late
    if not before or waits_for_whole_one:
        return None
    keys = sorted({_key(finding) for each in before for finding in each.findings})
    is_whole = before[-1].is_whole and len(keys) < KNOWN_MAX
    return tuple(keys) if is_whole else (_INCOMPLETE, *keys[: KNOWN_MAX - 1])


def _needs_another(diagnoses: Sequence[Diagnosis]) -> bool:
    gaps = list(takewhile(lambda each: not each.is_whole, reversed(diagnoses)))
    return 0 < len(gaps) < TRIES_MAX


def _has_new_late_step(release: Release, diagnoses: Sequence[Diagnosis]) -> bool:
    """One diagnosis may miss the step, because it could be among the tasks that wait just then."""
    known = release.known_findings or ()
    has_stalled_before = any(key.startswith(Cause.WORKFLOW_STALLED) for key in known)
    return not has_stalled_before and any(release.app in each.late_steps_of for each in diagnoses)


def _key(finding: Finding) -> str:
    return " ".join((finding.cause, finding.queue, *subjects_of(finding)))[:KEY_CHARS_MAX]


def health(
    release: Release, diagnoses: Sequence[Diagnosis], tasks: Comparison, *, is_late: bool = False
) -> Health:
    """Judge the diagnoses since the first restart; the latest is last."""
    if not diagnoses:
        return Health(is_unsettled=True)
    *before, latest = diagnoses
    new = [each for each in latest.findings if _is_new(release, each)]
    repeated = _still_open(before)
    has_backlog = any(each.waiting > WAITING_FEW for each in diagnoses[-2:])

    def is_caused_by_release(finding: Finding) -> bool:
        if finding.cause in _OF_AWAITED_TASKS and finding.name in (release.added_tasks or ()):
            return False
        if _is_brought(release, finding, tasks):
            return True
        return not has_backlog and _recurs(finding, repeated)

    brought = [each for each in new if is_caused_by_release(each)]

    # A gap in the diagnosis delays the release only if there is a reason to look.
    unclosed = _still_open(diagnoses).values()
    is_suspected = any(_is_new(release, it) and _is_brought(release, it, tasks) for it in unclosed)
    is_looking = release.state is ReleaseState.FIRST or bool(release.warnings)
    has_time_to_look = is_looking and not is_late
    may_wait = is_suspected or has_time_to_look
    awaits_whole_diagnosis = may_wait and _needs_another(diagnoses)
    awaits_step = not is_late and _has_new_late_step(release, diagnoses)

    faults = (_fault(release, each) for each in brought if _key(each) in repeated)
    gaps = () if latest.is_whole else latest.unknown or ("all of the app",)
    undated = (
        f"whether this finding is new: {each.reason.removesuffix('.')}"
        for each in latest.findings
        if _is_new(release, each) is None and _is_brought(release, each, tasks)
    )
    return Health(
        fault=next(faults, ""),
        is_unsettled=bool(brought) or awaits_whole_diagnosis or awaits_step,
        waiting=latest.waiting,
        is_piling_up=latest.waiting > min(each.waiting for each in diagnoses),
        others=tuple(each.reason for each in new if each not in brought and _key(each) in repeated),
        unchecked=(*undated, *gaps),
    )


def health_of_group(
    release: Release,
    diagnoses: Sequence[Diagnosis],
    tasks: Comparison,
    scope: GroupScope,
    *,
    is_late: bool = False,
) -> Health:
    """Judge the diagnoses during the trial of a group of attached workers."""
    own = [_dated(scope.part_of(each, tasks), scope.left, release) for each in diagnoses]
    has_reason_to_look = bool(scope.unread or tasks.errors.work.missing)
    result = health(
        replace(release, trial=tuple(scope.nodes)),
        [_without_queues(each, scope.unread - scope.overdue) for each in own],
        tasks,
        is_late=is_late or not has_reason_to_look,
    )
    # The diagnosis withholds its finding while any worker starts, so waiting tasks are the sign.
    filled = {queue for each in diagnoses for queue, _ in each.backlogs}
    known = {it.queue for each in own for it in each.findings if not _is_new(release, it)}
    latest = (it for each in diagnoses[-1:] for it in each.findings if _is_new(release, it))
    repeated = _still_open(diagnoses[:-1])
    has_counted = any(each.is_whole or each.basis.queues for each in diagnoses)
    return replace(
        result,
        is_unsettled=result.is_unsettled or (bool(scope.unread) and not has_counted),
        awaited_queues=tuple(sorted((scope.unread & filled) - known)),
        has_stranded_tasks=not scope.left.isdisjoint(filled),
        dropped_queues=tuple(sorted(scope.left | scope.leaving)),
        doubts=tuple(f"only earlier workers consume from {it}" for it in sorted(scope.leaving)),
        filled_queues=scope.queues & filled,
        others=tuple(each.reason for each in latest if _key(each) in repeated),
    )


def _dated(diagnosis: Diagnosis, queues: frozenset[str], release: Release) -> Diagnosis:
    """Let the findings about some queues begin with a release."""
    findings = (
        replace(each, since=release.created_at) if each.queue in queues else each
        for each in diagnosis.findings
    )
    return replace(diagnosis, findings=tuple(findings))


def _without_queues(diagnosis: Diagnosis, queues: frozenset[str]) -> Diagnosis:
    findings = tuple(each for each in diagnosis.findings if each.queue not in queues)
    return replace(diagnosis, findings=findings)


def _still_open(diagnoses: Sequence[Diagnosis]) -> dict[str, Finding]:
    """Return the findings that no later diagnosis has shown to be over, by their keys."""
    by_key: dict[str, Finding] = {}
    for diagnosis in diagnoses:
        if diagnosis.is_whole:  # only then does a missing finding show that it is over
            by_key.clear()
        by_key.update((_key(each), each) for each in diagnosis.findings)
    return by_key


def _is_new(release: Release, finding: Finding) -> bool | None:
    """Return whether a finding of the app began with the release; None if nothing shows that."""
    if finding.app != release.app or _key(finding) in (release.known_findings or ()):
        return False
    if finding.since is None:  # only the record shows its age
        earlier_keys = release.known_findings
        return None if earlier_keys is None or _INCOMPLETE in earlier_keys else True
    return finding.since >= release.created_at


def _is_brought(release: Release, finding: Finding, tasks: Comparison) -> bool:
    cause = finding.cause
    blame = cause.entry.blame
    may_be_of_stranger = cause in _REFUSED and len(finding.tasks) == 1
    if blame is Blame.BY_THE_TRIAL or finding.may_pass or may_be_of_stranger:
        return False
    if cause in _STRANDED:
        return STRANDING not in (release.waived or ())
    if cause is Cause.SLOTS_UNUSED and any(tasks.of(each).retried for each in finding.instances):
        return False  # a try that ends in a retry uses a slot, and is no finished task
    if blame is Blame.IF_NEW_WORKERS_LAG:
        is_theirs = not finding.instances or not tasks.lagging.isdisjoint(finding.instances)
        return bool(tasks.lagging) and is_theirs
    names_only_new_workers = all(is_admitted(release, each) for each in finding.instances)
    return blame is not Blame.NEVER and cause not in _IF_RECURRING and names_only_new_workers


def _recurs(finding: Finding, earlier: Mapping[str, Finding]) -> bool:
    """Return whether a finding names tasks that the earlier diagnoses did not."""
    earlier_tasks = earlier[_key(finding)].tasks if _key(finding) in earlier else ()
    return finding.cause in _IF_RECURRING and not set(finding.tasks) <= set(earlier_tasks)


def _fault(release: Release, finding: Finding) -> str:
    has_option = finding.cause in _STRANDED and not release.label  # a rollout takes no options
    way_out = f". {ON_PURPOSE}" if has_option else ""
    return f"{finding.reason} That began with release {release.title}{way_out}"
