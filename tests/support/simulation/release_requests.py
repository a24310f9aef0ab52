"""The callers and the code of simulated releases, for both simulators.

Every request sets four settings to one tag, such as ``crashes-7``. Its first word defines how
the code behaves. A worker whose settings have different tags would run half of a release.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache

from cyme.errors import Conflict
from cyme.models import releases
from cyme.models.changes import next_version
from cyme.models.records import (
    App,
    Instance,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    WorkerSpec,
)
from cyme.models.releases import CodeLocations, RolloutOptions, Writer
from cyme.models.workers import WorkerProgress
from cyme.watching.releases.rules.fleet import AppInstances, BranchReport, CodeCheck
from cyme.watching.releases.rules.task_comparison import Comparison
from tests.support.simulation.watch import Violation

#: The kinds of request. ``set-unreleased`` is a change of the app by an earlier Cyme.
REQUESTS = ("deploy", "set", "set-unreleased", "rollback")

#: How code behaves; most of it is good. ``partial`` code fails only the tasks of one group, and
#: ``uneven`` code is not the same on the branch ``b2``.
CODE = ("good",) * 4 + ("unloadable", "crashes", "fails", "hangs", "partial", "uneven")

#: The group whose tasks partial code fails.
FRAGILE = "reports"

_OPTIONS = [
    RolloutOptions(watch_s=3.0, start_timeout_s=4.0, at_a_time=each) for each in ("1", "2", "50%")
]
_DOES_NOT_LOAD = CodeCheck(has_ended=True, error="it does not load")
_TASKS_SUCCEED = Comparison(has_baseline=True)
_TASKS_FAIL = Comparison(has_baseline=True, fault="failed its tasks")


@lru_cache(maxsize=1024)
def spec_of(behaviour: str, number: int) -> WorkerSpec:
    tag = f"{behaviour}-{number}"
    return WorkerSpec(workdir=tag, env=(("MARK", tag),), pool=tag, max_concurrency=number + 1)


def tag_of(spec: WorkerSpec) -> str:
    return spec.workdir or "good"


def behaviour_of(spec: WorkerSpec) -> str:
    return tag_of(spec).partition("-")[0]


# --- callers, as ``cyme.hosting.deploys.use_cases`` serves them ---------------------------------


def requested(
    kind: str, spec: WorkerSpec, app: App, known: Sequence[Release], writer: Writer
) -> list[Record]:
    """Return the records that a request writes; ``known`` has the latest release first."""
    latest = known[0] if known else None
    running = releases.current(app, latest)
    if kind == "deploy":
        revisions = releases.deployed(running, spec, _number_after(latest), CodeLocations())
        return _starting(app, latest, revisions, ReleaseKind.DEPLOY, writer)
    if kind == "rollback":
        return _rolling_back(app, known, running, writer)
    after = next_version(app, writer.stamp, writer.now, spec=spec)
    if kind == "set-unreleased":
        return [after]
    revisions = releases.changed(running, after)
    return [after, *_starting(after, latest, revisions, ReleaseKind.CHANGE, writer)]


def started_again(app: App, latest: Release, writer: Writer) -> list[Record]:
    """Return the records of a release for app settings that the workers do not have yet."""
    revisions = releases.changed(releases.current(app, latest), app)
    return _starting(app, latest, revisions, ReleaseKind.CHANGE, writer)


def _rolling_back(
    app: App, history: Sequence[Release], running: Revision, writer: Writer
) -> list[Record]:
    undone = releases.undoable(history)
    if undone is None or undone.state is ReleaseState.REVERTING:
        return []
    if undone.state is not ReleaseState.DONE:
        step = releases.taken_back(undone, "somebody", undone.at_a_time)
        return releases.stepping(app, undone, step, writer)
    try:
        revisions = releases.rolled_back(running, undone, _number_after(history[0]))
    except Conflict:
        return []
    return _starting(app, history[0], revisions, ReleaseKind.ROLLBACK, writer)


def _starting(
    app: App,
    latest: Release | None,
    revisions: tuple[Revision, Revision],
    kind: ReleaseKind,
    writer: Writer,
) -> list[Record]:
    number = _number_after(latest)
    options = _OPTIONS[writer.stamp.time_ms % len(_OPTIONS)]
    release = releases.new_release(
        app, number, revisions, writer, kind=kind, by="somebody", options=options
    )
    return releases.starting(app, latest, release, writer)


def _number_after(latest: Release | None) -> int:
    return 1 if latest is None else latest.number + 1


# --- code, as ``cyme.hosting.deploys.checks`` reports it ---------------------------------------


def groups_of(instances: Iterable[Instance]) -> dict[str, str]:
    """Return the group of each instance. The names alternate between two groups."""
    return {each.name: _group_of(each.name) for each in instances}


def _group_of(instance: str) -> str:
    return FRAGILE if ord(instance[-1]) % 2 else "mails"


def report_of(release: Release, branch: str, workers: Iterable[WorkerProgress]) -> BranchReport:
    spec = release.after.spec
    check = _DOES_NOT_LOAD
    if behaviour_of(spec) != "unloadable":
        digest = "other" if (behaviour_of(spec), branch) == ("uneven", "b2") else tag_of(spec)
        check = CodeCheck(has_ended=True, digest=digest, packages=(("", "shop", digest),))
    return BranchReport(check=check, workers=tuple(workers))


def progress_of(release: Release, instance: str, spec: WorkerSpec, age_s: float) -> WorkerProgress:
    """Return the progress of a worker that was started with ``spec``."""
    if spec.workdir != releases.revision_for(release, instance).spec.workdir:
        return WorkerProgress(instance=instance)
    # Code that reached all workers unchecked must pass here, or no rollback to it could end.
    match behaviour_of(spec) if spec.workdir != release.before.spec.workdir else "good":
        case "crashes":
            return WorkerProgress(instance=instance, failures=2, trouble="it crashes")
        case "hangs":
            return WorkerProgress(instance=instance, silent_s=age_s)
    return WorkerProgress(instance=instance, is_current=True, up_s=age_s)


def comparison_of(release: Release, reports: Iterable[BranchReport]) -> Comparison:
    behaviour = behaviour_of(release.after.spec)
    fails = any(
        behaviour == "fails" or (behaviour == "partial" and _group_of(worker.instance) == FRAGILE)
        for report in reports
        for worker in report.workers
        if worker.is_current and releases.is_admitted(release, worker.instance)
    )
    return _TASKS_FAIL if fails else _TASKS_SUCCEED


# --- laws of a step -------------------------------------------------------------------------------


def check_step(release: Release, fleet: AppInstances, step: Release) -> None:
    """Raise ``Violation`` if a deploy goes on with less evidence than its driver could get."""
    if release.kind is not ReleaseKind.DEPLOY:
        return
    if release.state is ReleaseState.CHECKING and step.state is ReleaseState.FIRST:
        loaded = {branch: report.check.digest for branch, report in fleet.reports.items()}
        named = {name: each.digest for each in step.after.deployed or () for name in each.names}
        if named != loaded or len(set(loaded.values())) > 1:
            raise Violation("a deploy names one code", f"{loaded} gave {step}")
    if step.has_passed and not release.has_passed:
        there = (each.name for each in fleet.instances if each.owner in fleet.reports)
        untried = set(map(_group_of, there)).difference(map(_group_of, releases.on_trial(step)))
        if untried or behaviour_of(release.after.spec) in ("crashes", "fails", "hangs"):
            raise Violation("broken code stays with the trial", f"{untried} in {step}")
