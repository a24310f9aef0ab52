"""The command before a release runs at most once, on one branch, after all builds."""

import os

import gevent
import pytest
from gevent.event import Event

from cyme import __version__
from cyme.errors import Conflict, InvalidRequest, StorageUnavailable
from cyme.hosting.shipping import programs
from cyme.hosting.shipping.commands import ReleaseCommands
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.hosting.shipping.rules import progress
from cyme.interpreter.programs import Interpreter
from cyme.models.branches import BranchInfo, BranchState
from cyme.models.bundles import Build, CommandRun, Shipment, StepState
from cyme.models.records import ReleaseState, WorkerSpec
from cyme.models.releases import BUILDING, LOADING, RolloutOptions
from cyme.values import replace
from tests.controller.house import House
from tests.controller.test_embedded import embedded
from tests.doubles import stub
from tests.rules.releases.samples import deploy

SHIPPED = WorkerSpec(bundle="a" * 16)
BEFORE = RolloutOptions(before="migrate")
BUILT = (Build("b2", StepState.DONE), Build("b3", StepState.DONE))


@pytest.fixture
def house():
    """The branch b1, which runs no worker, beside b2 and b3."""
    infos = (
        BranchInfo(id=name, address=f"tcp://{name}:7700", version=__version__, instances_max=room)
        for name, room in {"b1": 0, "b2": 9, "b3": 9}.items()
    )
    house = House(*infos, default_broker=embedded())
    house.admin.apps.put("shop", {})
    stub(house.members, "answer", return_value=None)
    yield house
    house.stop()


def release_of(house, spec=None, *, branch="b1", builds=BUILT, state=StepState.WAITING, **more):
    shipment = Shipment(builds=builds, before=CommandRun("migrate", branch, state))
    release = deploy(spec or WorkerSpec(), app=house.records.app("shop"), shipment=shipment, **more)
    return replace(release, stamp=house.records.next_stamp())


# --- the branch that runs it ---------------------------------------------------------------------


class Runner:
    """A branch's commands, each of which runs until ``finish``."""

    def __init__(self, house, directory):
        self.house = house
        self.directory = directory
        self.environments = []
        self.began = Event()
        self._may_end = Event()
        self.commands = self._new_commands()

    def _new_commands(self):
        interpreter = Interpreter(self.directory, {})
        directories = BundleDirectories(self.directory, interpreter)
        house = self.house
        notes = self.directory / "commands"
        return ReleaseCommands(house.service.context, interpreter, directories, house.known, notes)

    def restart(self):
        self.commands.stop(60.0)
        self.commands = self._new_commands()

    def run(self, _interpreter, _command, *, env, check, **_):
        self.environments.append(env)
        self.began.set()
        self._may_end.wait()
        check()

    def report(self, release):
        return self.commands.run_command_here(self.house.records.app("shop"), release)

    def begin(self, release):
        assert self.report(release).state == StepState.RUNNING
        self.began.wait()
        return release

    def finish(self, release):
        self._may_end.set()
        while (run := self.report(release)).state == StepState.RUNNING:
            gevent.idle()
        return run


@pytest.fixture
def runner(house, tmp_path, monkeypatch):
    runner = Runner(house, tmp_path)
    monkeypatch.setattr(programs, "run", runner.run)
    yield runner
    runner.commands.stop(60.0)


def test_a_command_runs_once_however_often_it_is_asked_for(house, runner):
    release = runner.begin(release_of(house))
    assert runner.report(release).state == StepState.RUNNING
    assert runner.finish(release).state == StepState.DONE
    runner.restart()
    assert (runner.report(release).state, len(runner.environments)) == (StepState.DONE, 1)


def test_a_command_that_a_restart_has_ended_fails_and_is_not_repeated(house, runner):
    release = runner.begin(release_of(house))
    runner.restart()
    run = runner.report(release)
    assert (run.state, "the branch has restarted" in run.detail) == (StepState.FAILED, True)


def test_the_directory_of_the_note_is_on_the_disk_before_the_command(house, runner, monkeypatch):
    flushed = []
    monkeypatch.setattr(os, "fsync", lambda fd: flushed.append(os.fstat(fd).st_ino))
    runner.begin(release_of(house))
    assert runner.directory.stat().st_ino in flushed


def test_the_command_of_another_branch_is_refused(house, runner):
    with pytest.raises(Conflict, match="has no command for this branch"):
        runner.report(release_of(house, branch="b2"))


def test_the_command_of_a_release_that_has_ended_is_refused(house, runner):
    release = release_of(house)
    with pytest.raises(Conflict, match="has ended or was replaced"):
        runner.report(replace(release, state=ReleaseState.FAILED))


def test_a_command_waits_for_that_of_the_release_before(house, runner):
    runner.begin(release_of(house))
    assert runner.report(release_of(house, number=44)).state == StepState.WAITING


def test_no_command_begins_while_the_records_cannot_be_written(house, runner):
    house.records.apply([release := release_of(house)])
    house.store.failure = StorageUnavailable("the disk is full")
    run = runner.report(release)
    assert (run.state, run.detail) == (StepState.FAILED, "it has not begun: the disk is full")


def test_a_rollback_ends_the_command(house, runner):
    release = runner.begin(release_of(house))
    changes = {"state": ReleaseState.FAILED, "taken_back_by": "ann"}
    house.records.apply([replace(release, stamp=house.records.next_stamp(), **changes)])
    assert runner.finish(release).detail == "ann rolled the release back"


@pytest.mark.parametrize("is_reached", [True, False])
def test_a_command_gets_the_embedded_broker_only_beside_the_workers(house, runner, is_reached):
    stub(house.service.context.embedded, "reaches", return_value=is_reached)
    runner.begin(release_of(house))
    assert ("CELERY_BROKER_URL" in runner.environments[0]) is is_reached


# --- the driver ----------------------------------------------------------------------------------


@pytest.fixture
def plan(house):
    def plan(options=BEFORE, spec=SHIPPED):
        release = deploy(spec, app=house.records.app("shop"), number=50)
        return house.service.hosting.shipping.shipments.planned(release, options)

    return plan


def step(house, release):
    return house.service.hosting.shipping.shipments.next_step(house.records.app("shop"), release)


def asked(house):
    return [each.args[:2] for each in house.members.answer.mock_calls]


def test_a_command_needs_shipped_code(plan):
    with pytest.raises(InvalidRequest, match="needs shipped code"):
        plan(spec=WorkerSpec())


def test_a_command_that_needs_a_shell_is_refused(plan):
    with pytest.raises(InvalidRequest, match="no shell runs it"):
        plan(RolloutOptions(before="migrate && seed"))


def test_a_deploy_waits_for_the_present_branches_that_could_run_the_app(house, plan):
    assert plan().builds == (Build("b2"), Build("b3"))
    house.members.change("b2", state=BranchState.FAILED)
    assert plan().builds == (Build("b3"),)
    house.members.change("b3", drained=True)
    with pytest.raises(Conflict, match="No branch could run the app"):
        plan()


def test_a_suspected_branch_is_spared_the_command(house, plan):
    assert plan().before.branch == "b2"
    house.members.change("b2", state=BranchState.SUSPECT)
    assert plan().before.branch == "b3"


def test_no_deploy_begins_while_a_command_runs(house, plan):
    house.records.apply([release_of(house, SHIPPED)])
    with pytest.raises(Conflict, match="Release 43 still runs 'migrate'"):
        plan()


def test_only_the_unfinished_builds_are_asked_for_and_the_command_waits(house):
    house.members.answer.return_value = Build("b3", StepState.BUILDING)
    release = step(
        house, release_of(house, SHIPPED, branch="b2", builds=(BUILT[0], Build("b3")), reason="")
    )
    assert (asked(house), release.reason) == ([("b3", "build_here")], BUILDING)


def test_the_release_goes_on_when_the_named_branch_reports_success(house):
    house.members.answer.return_value = CommandRun("migrate", "b3", StepState.DONE)
    release = step(house, release_of(house, SHIPPED, branch="b3", reason=BUILDING))
    assert (asked(house), release.reason) == ([("b3", "run_command_here")], LOADING)
    assert progress.is_ready(release)


def test_a_release_fails_when_the_branch_of_its_command_is_gone(house):
    house.members.change("b3", state=BranchState.FAILED)
    release = step(house, release_of(house, SHIPPED, branch="b3", state=StepState.RUNNING))
    assert (release.state, asked(house)) == (ReleaseState.FAILED, [])
    assert "cannot tell how far the command got" in release.reason
