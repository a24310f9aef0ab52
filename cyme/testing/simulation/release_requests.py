"""The callers and the code of simulated releases, for both simulators.

Every request sets four settings to one tag, such as ``crashes-7``. Its first word defines how
the code behaves. A worker whose settings have different tags would run half of a release.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache

from cyme.errors import Conflict
from cyme.features.releases.rules.fleet import BranchReport, CodeCheck
from cyme.features.releases.rules.task_comparison import Comparison
from cyme.models import releases
from cyme.models.changes import next_version
from cyme.models.records import (
    App,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    WorkerSpec,
)
from cyme.models.releases import CodeLocations, RolloutOptions, Writer
from cyme.models.workers import WorkerProgress

#: The kinds of request. ``set-unreleased`` is a change of the app by an earlier Cyme.
REQUESTS = ("deploy", "set", "set-unreleased", "rollback")

#: How code behaves; most of it is good.
CODE = ("good", "good", "good", "unloadable", "crashes", "fails", "hangs")

_OPTIONS = [
    RolloutOptions(watch_s=3.0, start_timeout_s=4.0, at_a_time=each) for each in ("1", "2", "50%")
]
_LOADS = CodeCheck(has_ended=True)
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


# --- callers, as ``cyme.features.releases.use_cases`` serves them ---------------------------------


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
    app: App, known: Sequence[Release], running: Revision, writer: Writer
) -> list[Record]:
    undone = releases.undoable(known)
    if undone is None or undone.state is ReleaseState.REVERTING:
        return []
    if undone.state is not ReleaseState.DONE:
        step = releases.taken_back(undone, "somebody", undone.at_a_time)
        return releases.stepping(app, undone, step, writer)
    try:
        revisions = releases.rolled_back(running, undone, _number_after(known[0]))
    except Conflict:
        return []
    return _starting(app, known[0], revisions, ReleaseKind.ROLLBACK, writer)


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


# --- code, as ``cyme.features.releases.facts`` reports it ---------------------------------------


def check_of(release: Release) -> CodeCheck:
    return _DOES_NOT_LOAD if behaviour_of(release.after.spec) == "unloadable" else _LOADS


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
    fails = behaviour_of(release.after.spec) == "fails" and any(
        worker.is_current and releases.is_admitted(release, worker.instance)
        for report in reports
        for worker in report.workers
    )
    return _TASKS_FAIL if fails else _TASKS_SUCCEED
