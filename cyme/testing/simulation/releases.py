"""Releases on a simulated branch: the real rules, with simple code, workers and reports.

Every change sets two settings to one mark, such as ``crashes-7``. The mark's first word says how
the code behaves. A worker whose two settings differ would run half of a release.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from cyme.errors import Conflict
from cyme.models import releases
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.changes import next_version
from cyme.models.member import PRESENT
from cyme.models.records import (
    App,
    BranchId,
    Record,
    Release,
    ReleaseKind,
    ReleaseState,
    Revision,
    WorkerSpec,
)
from cyme.models.releases import OPEN, Places, RolloutOptions, Writer
from cyme.monitoring.leader import leader_of
from cyme.supervisor.rules.rollout import (
    BranchReport,
    CodeCheck,
    Fleet,
    WorkerProgress,
    is_loaded,
    next_step,
)
from cyme.supervisor.rules.task_comparison import Comparison
from cyme.testing.simulation.machines import Phase, SimulatedWorker
from cyme.testing.simulation.service import APP
from cyme.testing.simulation.watch import Violation

if TYPE_CHECKING:
    from cyme.testing.simulation.life import Life
    from cyme.testing.simulation.world import World

#: What callers do. ``set-unreleased`` is a change of the app by an earlier Cyme.
REQUESTS = ("deploy", "set", "set-unreleased", "rollback")

#: How code behaves; most of it is good.
CODE = ("good", "good", "good", "unloadable", "crashes", "fails", "hangs")

_OPTIONS = RolloutOptions(watch_s=3.0, start_timeout_s=4.0)


def mark_of(spec: WorkerSpec) -> str:
    return spec.workdir or "good"


def behaviour_of(spec: WorkerSpec) -> str:
    return mark_of(spec).partition("-")[0]


class SimulatedReleases:
    def __init__(self, life: Life) -> None:
        self._life, self._world = life, life.world
        self._disk = life.machine.disk
        self._is_writing = False  # stands for the lock of the app
        self._was_overtaken = False

    @property
    def app(self) -> App | None:
        found = self._disk.records.get(("app", APP))
        return found if isinstance(found, App) else None

    @property
    def latest(self) -> Release | None:
        known = (each for each in self._disk.records.values() if isinstance(each, Release))
        return max(known, key=lambda each: each.number, default=None)

    def spec_for(self, instance: str) -> WorkerSpec:
        """Return what this branch starts the worker of an instance with."""
        app, release = self.app, self.latest
        if app is None:
            return (
                WorkerSpec() if release is None else releases.revision_for(release, instance).spec
            )
        return releases.released(app, release, instance).spec

    # --- what callers ask -------------------------------------------------------------------------

    def request(self, kind: str, value: float) -> None:
        app, latest = self.app, self.latest
        if app is None or self._is_writing:
            return
        mark = f"{CODE[int(value * len(CODE))]}-{self._world.next_number()}"
        spec = replace(app.spec, workdir=mark, env=(("MARK", mark),))
        running, writer = releases.current(app, latest), self._writer()
        if kind == "deploy":
            revisions = releases.deployed(running, spec, self._next_number, Places())
            self._write(self._starting(app, revisions, ReleaseKind.DEPLOY))
        elif kind == "rollback":
            self._roll_back(app, running)
        else:
            after = next_version(app, writer.stamp, writer.now, spec=spec)
            started = self._starting(after, releases.changed(running, after), ReleaseKind.CHANGE)
            self._write([after, *(started if kind == "set" else ())], acknowledged=after)

    def _roll_back(self, app: App, running: Revision) -> None:
        latest = self.latest
        if latest is None or latest.state is ReleaseState.REVERTING:
            return
        if latest.state in OPEN or releases.is_blocked(latest):
            step = releases.taken_back(latest, "somebody", latest.at_a_time)
            self._write(releases.stepping(app, latest, step, self._writer()))
        elif latest.state is ReleaseState.DONE:
            try:
                revisions = releases.rolled_back(running, latest, self._next_number)
            except Conflict:
                return
            self._write(self._starting(app, revisions, ReleaseKind.ROLLBACK))

    def _starting(
        self, app: App, revisions: tuple[Revision, Revision], kind: ReleaseKind
    ) -> list[Record]:
        number, writer = self._next_number, self._writer()
        options = replace(_OPTIONS, at_a_time=("1", "2", "50%")[number % 3])
        release = releases.new_release(
            app, number, revisions, writer, kind=kind, by="somebody", options=options
        )
        return releases.starting(app, self.latest, release, writer)

    @property
    def _next_number(self) -> int:
        return 1 if self.latest is None else self.latest.number + 1

    def _writer(self) -> Writer:
        stamp = self._life.service.next_stamp()
        return Writer(stamp=stamp, now=self._world.timeline.now + self._life.machine.skew_s + 1e9)

    def _write(self, records: Sequence[Record], acknowledged: App | None = None) -> None:
        def written(now_there: Sequence[Record]) -> None:
            self._is_writing = False
            self._life.perform(self._life.node.on_applied(self._life.now, now_there, here=True))
            if acknowledged is not None:
                self._world.watch.acknowledges(self._life, acknowledged)

        def refused() -> None:
            self._is_writing = False

        if isinstance(last := records[-1], Release):
            self._life.record(f"writes release {last.number}: {last.state}, {last.reason}")
        self._is_writing = True
        self._life.write(records, written, refused)

    # --- driving, as ``cyme.controller.release_driver`` does --------------------------------------

    def drive(self) -> None:
        app, release = self.app, self.latest
        if app is None or release is None or self._is_writing:
            return
        was_overtaken, self._was_overtaken = (
            self._was_overtaken,
            releases.is_overtaken(app, release),
        )
        is_active = release.state in OPEN or releases.is_blocked(release)
        if not (is_active or self._was_overtaken) or not self._drives():
            return
        fleet = self._fleet(release)
        if self._was_overtaken or releases.is_blocked(release):
            if was_overtaken if self._was_overtaken else is_loaded(fleet):
                revisions = releases.changed(releases.current(app, release), app)
                self._write(self._starting(app, revisions, ReleaseKind.CHANGE))
        elif (step := next_step(release, fleet)) != release:
            self._write(releases.stepping(app, release, step, self._writer()))

    def _reached(self, branch: str) -> Life | None:
        """Return the life of a branch if it answers a call of this one."""
        if branch == self._life.machine.branch:
            return self._life
        machine, reaches = self._world.machine_of(branch), self._world.network.reaches
        other, here = machine and machine.life, self._life.name
        if other and other.acts and reaches(here, other.name) and reaches(other.name, here):
            return other
        return None

    def _drives(self) -> bool:
        state = self._life.node.cluster.state
        able = [
            BranchInfo(id=BranchId(branch))
            for branch in {machine.branch for machine in self._world.machines.values()}
            if state(branch) is BranchState.ALIVE and (other := self._reached(branch))
            if other.is_unfenced and not other.machine.disk.full
        ]
        return leader_of(f"releases of {APP}", able) == self._life.machine.branch

    def _fleet(self, release: Release) -> Fleet:
        instances = [each for each in self._disk.instances() if each.spec.is_enabled is not False]
        owners = {each.owner for each in instances}
        present = {each for each in owners if self._life.node.cluster.state(each) in PRESENT}
        reports = {
            branch: other.releases.report(release)
            for branch in sorted(present)
            if (other := self._reached(branch)) and other.releases.latest == release
        }
        is_tried = any(
            worker.is_current and releases.is_admitted(release, worker.instance)
            for report in reports.values()
            for worker in report.workers
        )
        fails = is_tried and behaviour_of(release.after.spec) == "fails"
        return Fleet(
            driver=BranchId(self._life.machine.branch),
            instances=sorted(instances, key=lambda each: each.name),
            reports=reports,
            silent=frozenset(present - reports.keys()),
            tasks=Comparison(has_baseline=True, fault="failed its tasks" if fails else ""),
        )

    def report(self, release: Release) -> BranchReport:
        workers = self._world.broker.on(self._life.name)
        error = "it does not load" if behaviour_of(release.after.spec) == "unloadable" else ""
        return BranchReport(
            check=CodeCheck(has_ended=True, error=error),
            workers=tuple(self._progress(release, each) for each in workers),
        )

    def _progress(self, release: Release, worker: SimulatedWorker) -> WorkerProgress:
        progress = WorkerProgress(instance=worker.instance)
        if worker.phase is not Phase.RUNNING or worker.spec != self.spec_for(worker.instance):
            return progress
        age_s = self._world.timeline.now - worker.started_at
        # Code that reached everyone unjudged has to pass here, or no way back would end.
        match behaviour_of(worker.spec) if worker.spec != release.before.spec else "good":
            case "crashes":
                return replace(progress, failures=2, trouble="it crashes")
            case "hangs":
                return replace(progress, silent_s=age_s)
        return replace(progress, is_current=True, up_s=age_s)


# --- what must hold -------------------------------------------------------------------------------


def no_worker_has_half_a_release(life: Life, worker: SimulatedWorker) -> None:
    if dict(worker.spec.env or ()).get("MARK") != worker.spec.workdir:
        raise Violation("no worker has half a release", f"{life.name} starts {worker}")


def one_release_runs_at_a_time(life: Life) -> None:
    """After a branch has looked after its workers, all belong to its latest release."""
    release = life.releases.latest
    if release is None:
        return
    allowed = {mark_of(release.before.spec), mark_of(release.after.spec)}
    for instance in life.machine.disk.instances():
        worker = life.supervisor.worker(instance.name)
        if worker is None or worker.phase is Phase.STOPPING or instance.owner != worker.branch:
            continue
        if mark_of(worker.spec) not in allowed:
            what = f"{life.name} follows release {release.number} of {allowed}, and runs {worker}"
            raise Violation("one release runs at a time", what)


def broken_code_stays_with_the_first_worker(life: Life, record: Record) -> None:
    if not isinstance(record, Release) or record.kind is not ReleaseKind.DEPLOY:
        return
    if record.has_passed and behaviour_of(record.after.spec) != "good":
        raise Violation("broken code stays with the first worker", f"{life.name} has {record}")


def releases_end_on_all_workers(world: World) -> Iterator[str]:
    """In the end no release is open, and the app and all workers have the same settings."""
    for life in world.lives():
        app, release = life.releases.app, life.releases.latest
        if app is None or release is None:
            continue
        instances = [each for each in life.machine.disk.instances() if each.spec.is_enabled]
        machines = [world.machine_of(each.owner) for each in instances]
        if release.state in OPEN:
            # A release waits while the branches of all instances are away.
            if not machines or any(machine and machine.life for machine in machines):
                yield f"release {release.number} is {release.state} on {life.name}"
            continue
        expected = release.before.spec if releases.is_blocked(release) else app.spec
        for worker in world.broker.on(life.name):
            if worker.spec != expected:
                yield f"{worker} does not run with {mark_of(expected)}"
