"""Releases on a branch of the whole simulator: the real rules, with simple workers and reports."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from cyme.models import releases
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.member import PRESENT
from cyme.models.records import App, BranchId, Record, Release, WorkerSpec
from cyme.models.releases import OPEN, Writer
from cyme.peers.ranking import ranking
from cyme.watching.releases.rules.fleet import AppInstances, BranchReport
from cyme.watching.releases.rules.rollout import is_loaded, next_step
from tests.support.simulation.machines import Phase, SimulatedWorker
from tests.support.simulation.release_requests import (
    CODE,
    check_step,
    comparison_of,
    groups_of,
    progress_of,
    report_of,
    requested,
    spec_of,
    started_again,
    tag_of,
)
from tests.support.simulation.service import APP
from tests.support.simulation.watch import Violation

if TYPE_CHECKING:
    from tests.support.simulation.life import Life
    from tests.support.simulation.world import World


class SimulatedReleases:
    def __init__(self, life: Life) -> None:
        self._life = life
        self._world = life.world
        self._disk = life.machine.disk
        self._is_writing = False  # stands for the lock of the app
        self._was_overtaken = False

    @property
    def app(self) -> App | None:
        record = self._disk.records.get(("app", APP))
        return record if isinstance(record, App) else None

    @property
    def _known(self) -> list[Release]:
        stored = (each for each in self._disk.records.values() if isinstance(each, Release))
        return sorted(stored, key=lambda each: -each.number)

    @property
    def latest(self) -> Release | None:
        return next(iter(self._known), None)

    def spec_for(self, instance: str) -> WorkerSpec:
        """Return what this branch starts the worker of an instance with."""
        app = self.app
        release = self.latest
        if app is None:
            return (
                WorkerSpec() if release is None else releases.revision_for(release, instance).spec
            )
        return releases.released(app, release, instance).spec

    # --- requests of callers ----------------------------------------------------------------------

    def request(self, kind: str, value: float) -> None:
        app = self.app
        if app is None or self._is_writing:
            return
        spec = spec_of(CODE[int(value * len(CODE))], self._world.next_number())
        if records := requested(kind, spec, app, self._known, self._writer()):
            self._write(records, acknowledged=records[0] if kind.startswith("set") else None)

    def _writer(self) -> Writer:
        stamp = self._life.service.next_stamp()
        return Writer(stamp=stamp, now=self._world.timeline.now + self._life.machine.skew_s + 1e9)

    def _write(self, records: Sequence[Record], acknowledged: Record | None = None) -> None:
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

    # --- driving, as ``cyme.hosting.deploys.loop`` does --------------------------------------

    def drive(self) -> None:
        app = self.app
        release = self.latest
        if app is None or release is None or self._is_writing:
            return
        was_overtaken = self._was_overtaken
        self._was_overtaken = releases.is_overtaken(app, release)
        if not releases.needs_driver(app, release) or not self._drives():
            return
        fleet = self._fleet(release)
        if self._was_overtaken or releases.is_blocked(release):
            if was_overtaken if self._was_overtaken else is_loaded(fleet):
                self._write(started_again(app, release, self._writer()))
        elif (step := next_step(release, fleet)) != release:
            check_step(release, fleet, step)
            self._write(releases.stepping(app, release, step, self._writer()))

    def _reached(self, branch: str) -> Life | None:
        """Return the life of a branch if it answers a call of this one."""
        if branch == self._life.machine.branch:
            return self._life
        machine = self._world.machine_of(branch)
        reaches = self._world.network.reaches
        other = machine and machine.life
        here = self._life.name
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
        return ranking(f"releases of {APP}", able)[:1] == [self._life.machine.branch]

    def _fleet(self, release: Release) -> AppInstances:
        instances = [each for each in self._disk.instances() if each.spec.is_enabled is not False]
        owners = {each.owner for each in instances}
        present = {each for each in owners if self._life.node.cluster.state(each) in PRESENT}
        reports = {
            branch: other.releases.report(release)
            for branch in sorted(present)
            if (other := self._reached(branch)) and other.releases.latest == release
        }
        return AppInstances(
            driver=BranchId(self._life.machine.branch),
            instances=sorted(instances, key=lambda each: each.name),
            reports=reports,
            silent=frozenset(present - reports.keys()),
            tasks=comparison_of(release, reports.values()),
            groups=groups_of(instances),
        )

    def report(self, release: Release) -> BranchReport:
        now = self._world.timeline.now
        workers = tuple(
            progress_of(release, each.instance, each.spec, now - each.started_at)
            for each in self._world.broker.on(self._life.name)
            if each.phase is Phase.RUNNING
        )
        return report_of(release, self._life.machine.branch, workers)


# --- invariants -----------------------------------------------------------------------------------


def no_worker_has_half_a_release(life: Life, worker: SimulatedWorker) -> None:
    if dict(worker.spec.env or ()).get("MARK") != worker.spec.workdir:
        raise Violation("no worker has half a release", f"{life.name} starts {worker}")


def one_release_runs_at_a_time(life: Life) -> None:
    """After a branch has reconciled its workers, all belong to its latest release."""
    release = life.releases.latest
    if release is None:
        return
    allowed = {tag_of(release.before.spec), tag_of(release.after.spec)}
    for instance in life.machine.disk.instances():
        worker = life.supervisor.worker(instance.name)
        if worker is None or worker.phase is Phase.STOPPING or instance.owner != worker.branch:
            continue
        if tag_of(worker.spec) not in allowed:
            what = f"{life.name} follows release {release.number} of {allowed}, and runs {worker}"
            raise Violation("one release runs at a time", what)


def releases_end_on_all_workers(world: World) -> Iterator[str]:
    """In the end no release is open, and the app and all workers have the same settings."""
    for life in world.lives():
        app = life.releases.app
        release = life.releases.latest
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
                yield f"{worker} does not run with {tag_of(expected)}"
