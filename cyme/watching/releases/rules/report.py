"""The words in which a release reports what it has tried, and what it has not."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from cyme.models.names import is_stand_in
from cyme.models.records import Release, ReleaseKind
from cyme.models.releases import COMPARISON, not_undone
from cyme.watching.releases.rules.blame import Health
from cyme.watching.releases.rules.fleet import AppInstances
from cyme.watching.releases.rules.task_comparison import Tally

#: A reason names at most this many instances, branches or tasks in one list.
NAMED_MAX = 5
#: It describes the trial of at most this many workers.
DESCRIBED_MAX = 20


def named(names: Iterable[str]) -> str:
    every = list(dict.fromkeys(names))
    more = len(every) - NAMED_MAX
    return ", ".join(every[:NAMED_MAX]) + (f" and {more} more" if more > 0 else "")


def verdict(release: Release, fleet: AppInstances, tried: Sequence[str]) -> str:
    """Return what the workers on trial have shown, and which groups had no trial."""
    stand_ins = {each.name for each in fleet.instances if is_stand_in(each.name, each.queues)}
    groups = {name: fleet.groups.get(name, "") for name in tried}
    has_groups = release.kind is ReleaseKind.DEPLOY and len(set(fleet.groups.values())) > 1
    notes = []
    for name in tried[:DESCRIBED_MAX]:
        who = f"{name} ({groups[name]})" if has_groups else name
        if name in stand_ins:
            notes.append(f"{who} answers, and takes no task because it only stands in")
        else:
            notes.append(f"{who} {_tasks_of(fleet.tasks.of(name), release)}")
    if len(tried) > DESCRIBED_MAX:
        notes.append(f"workers of {len(tried) - DESCRIBED_MAX} more groups passed")
    notes += _without_outcome(fleet, tried)
    if excused := named(fleet.tasks.errors.excused):
        notes.append(f"the earlier code raised {excused} at the same time")
    # The diagnosis does not see every place, such as another broker that a task sends to.
    if missed := named(task for name in tried for task in fleet.tasks.of(name).awaited):
        notes.append(f"Cyme cannot tell whether {missed} is no longer sent, or waits elsewhere")
    if release.gate is not None:
        notes.insert(
            1, f"it passed the gate {release.gate}"
        )  # after the first worker, which ran it
    untried_groups = sorted(set(fleet.groups.values()).difference(groups.values()))
    if has_groups and untried_groups:
        notes.append(f"no worker of {named(untried_groups)} could be tried")
    if COMPARISON in (release.waived or ()):
        notes.append("the tasks were not compared with those of the earlier code")
    return "; ".join(notes)


def _without_outcome(fleet: AppInstances, tried: Sequence[str]) -> list[str]:
    if fleet.tasks.has_gaps:
        return ["these counts may lack tasks that Cyme has dropped"]
    if unreported := named(task for name in tried for task in fleet.tasks.of(name).unreported):
        return [f"{unreported} ran and reported no outcome, as after self.replace or Ignore"]
    return []


def _tasks_of(tasks: Tally, release: Release) -> str:
    if tasks.ended:
        noun = "task" if tasks.ended == 1 else "tasks"
        awaited = f", but no {named(tasks.awaited)}" if tasks.awaited else ""
        return f"ran {tasks.ended} {noun}, of which {tasks.failed} failed{awaited}"
    if tasks.retried:
        return f"answers, but has only retried its tasks so far ({tasks.retried})"
    if tasks.unreported:
        return "answers and runs tasks"
    if tasks.running == 1:
        return "answers, but its only task did not end during the check"
    if tasks.running:
        return f"answers, but none of its {tasks.running} tasks ended during the check"
    is_deploy = release.kind is ReleaseKind.DEPLOY
    return "answers, but received no task during the check" if is_deploy else "answers"


def untried(release: Release, fleet: AppInstances) -> str:
    """Return the verdict of a release that no worker has run."""
    gate = f", so the gate {release.gate} did not run" if release.gate else ""
    has_loaded = any(each.digest for each in fleet.checks.values())
    loaded = "the code loads, but " if has_loaded else ""
    return f"{loaded}no worker was running to try it on{gate}"


def unchecked(release: Release, away: Collection[str]) -> list[str]:
    """Return a note for each kind of instance that a finished release has not checked."""
    notes = []
    if release.excused:
        notes.append(f"{named(release.excused)} had failed before, and went unchecked")
    return notes + absentees(away)


def unexplained(health: Health) -> list[str]:
    """Return notes on gaps, and on findings that fail no release."""
    notes = [f"Cyme could not check {each}" for each in health.unchecked[:NAMED_MAX]]
    if findings := health.others:
        notes.append(f"a finding has opened meanwhile: {findings[0].removesuffix('.')}")
    return notes


def in_part(behind: Collection[str]) -> list[str]:
    how = "is cut off, and takes tasks with the earlier code until its branch returns"
    return [f"only in part: {named(behind)} {how}"] if behind else []


def absentees(away: Collection[str]) -> list[str]:
    return [f"the branches of {named(away)} are away, and will follow later"] if away else []


def without_workers(tasks: Collection[str] | None, code: str) -> list[str]:
    """Return what becomes of the tasks that the code of the workers lacks after a release."""
    if not tasks:
        return []
    return [f"the {code} code lacks {named(tasks)}, so any such message is kept for 'cyme retry'"]


def after_rollback(release: Release) -> str:
    """Return the cause of an automatic rollback, and that the rollback has worked."""
    what = "settings apply" if release.kind is ReleaseKind.CHANGE else "code runs"
    return ". ".join([release.reason, f"The earlier {what} again", *not_undone(release)])
