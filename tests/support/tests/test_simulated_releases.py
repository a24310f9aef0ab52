"""Both simulators of releases follow their callers, and report each broken law."""

from itertools import takewhile

import pytest

from cyme.models import releases
from cyme.models.branches import BranchInfo
from cyme.models.records import App, ReleaseKind, ReleaseState, merging
from cyme.models.releases import meaning, steps
from cyme.models.workers import WorkerProgress
from cyme.peers.ranking import ranking
from cyme.values import replace
from cyme.watching.releases.rules import code
from cyme.watching.releases.rules.fleet import AppInstances, BranchReport
from tests.simulation.clusters import formed
from tests.simulation.test_releases import (
    follows_the_app,
    takes_the_last_record,
    writes_with_a_fresh_stamp,
)
from tests.support.simulation import releases as simulated
from tests.support.simulation.machines import Phase
from tests.support.simulation.network import split
from tests.support.simulation.release_requests import (
    check_step,
    comparison_of,
    report_of,
    requested,
    spec_of,
)
from tests.support.simulation.release_scenario import ReleaseScenario, violation_of
from tests.support.tests.worlds import (
    SHOP,
    WRITER,
    breaks,
    deploy,
    instance,
    lines,
    store,
    worker_on,
)


def kinds_of(records):
    return ["app" if isinstance(each, App) else each.kind for each in records]


@pytest.mark.parametrize(
    ("kind", "written"),
    [
        ("deploy", [ReleaseKind.DEPLOY]),
        ("set", ["app", ReleaseKind.CHANGE]),
        ("set-unreleased", ["app"]),
        ("rollback", []),
    ],
)
def test_each_kind_of_request_writes_its_own_records(kind, written):
    assert kinds_of(requested(kind, spec_of("good", 1), SHOP, [], WRITER)) == written


def test_a_rollback_takes_an_open_release_back():
    release = deploy(state=ReleaseState.FIRST, first="w1")
    written = requested("rollback", SHOP.spec, SHOP, [release], WRITER)[-1]
    assert (written.number, written.state) == (1, ReleaseState.REVERTING)


@pytest.mark.parametrize(
    ("name", "is_current", "fault"),
    [("w1", True, "failed its tasks"), ("w1", False, ""), ("w2", True, "")],
)
def test_only_a_worker_with_the_new_code_fails_its_tasks(name, is_current, fault):
    release = deploy("fails", state=ReleaseState.FIRST, first="w1")
    report = BranchReport(workers=(WorkerProgress(instance=name, is_current=is_current),))
    assert comparison_of(release, [report]).fault == fault


def test_a_trial_must_cover_each_group_whose_branch_has_reported():
    release = deploy(state=ReleaseState.FIRST, first="w1")
    passed = replace(release, has_passed=True)
    reports = {name: report_of(release, name, ()) for name in ("b1", "b2")}
    fleet = AppInstances(driver="b1", instances=[instance(), instance("w2", "b2")], reports=reports)
    check_step(release, replace(fleet, reports={"b1": reports["b1"]}), passed)
    with breaks("broken code stays with the trial"):
        check_step(release, fleet, passed)


@pytest.mark.parametrize("behaviour", ["crashes", "fails", "hangs"])
def test_broken_code_that_passes_its_trial_is_reported(behaviour):
    release = deploy(behaviour, state=ReleaseState.FIRST, first="w1")
    fleet = AppInstances(
        driver="b1", instances=[instance()], reports={"b1": report_of(release, "b1", ())}
    )
    with breaks("broken code stays with the trial"):
        check_step(release, fleet, replace(release, has_passed=True))


# --- the whole simulator --------------------------------------------------------------------------


@pytest.fixture
def world():
    return formed(2)


def driver_and_other(world):
    names = ranking("releases of shop", [BranchInfo(id=name) for name in world.machines])
    return [world.machines[name].life for name in names]


def writers(world):
    """Let each branch drive, and return those that write a step."""
    for life in world.lives():
        life.releases.drive()
    return [each.split()[1] for each in lines(world, "writes release")]


def test_a_worker_whose_app_has_not_arrived_follows_the_release(world):
    store(world, deploy())
    assert world.lives()[0].releases.spec_for("w1") == SHOP.spec


def test_a_request_needs_the_app_and_its_lock(world):
    life = world.lives()[0]
    life.releases.request("deploy", 0.0)
    store(world, SHOP)
    life.releases.request("deploy", 0.0)
    life.releases.request("deploy", 0.0)
    assert len(lines(world, "writes release")) == 1


def test_only_the_first_branch_drives(world):
    driver, _ = driver_and_other(world)
    store(world, SHOP, deploy(), instance())
    assert writers(world) == [driver.name]


@pytest.mark.parametrize(
    "disable",
    [
        lambda life: setattr(life.machine.disk, "full", True),
        lambda life: setattr(life, "ticked_at", life.now - 10),
        lambda life: (life.world.crash(life.name), life.world.run(20), life.world.start(life.name)),
    ],
    ids=["full disk", "stalled", "not yet a member"],
)
def test_the_next_branch_drives_if_the_first_cannot(world, disable):
    driver, other = driver_and_other(world)
    disable(driver)
    store(world, SHOP, deploy(), instance(owner=other.name))
    assert writers(world) == [other.name]


def test_a_branch_drives_while_it_holds_the_first_to_have_failed(world):
    driver, other = driver_and_other(world)
    world.network.walls.append(split([driver.name], [other.name]))
    world.run(20.0)
    world.network.walls.clear()
    store(world, SHOP, deploy(), instance(owner=other.name))
    assert other.name in writers(world)


def test_a_branch_that_lacks_the_release_gives_no_report(world, monkeypatch):
    fleets = []
    monkeypatch.setattr(simulated, "next_step", lambda it, fleet: fleets.append(fleet) or it)
    driver, other = driver_and_other(world)
    store(world, SHOP, instance(owner=other.name))
    driver.machine.disk.merge(deploy())
    driver.releases.drive()
    assert [each.silent for each in fleets] == [{other.name}]


def test_a_report_has_only_the_workers_that_run(world):
    worker_on(world, "b1", "w1")
    worker_on(world, "b1", "w2", Phase.STARTING)
    report = world.lives()[0].releases.report(deploy())
    assert [each.instance for each in report.workers] == ["w1"]


def test_a_deploy_that_goes_on_without_naming_its_code_is_reported(world, monkeypatch):
    monkeypatch.setattr(simulated, "next_step", lambda it, _: replace(it, state=ReleaseState.FIRST))
    store(world, SHOP, deploy(), instance())
    with breaks("a deploy names one code"):
        writers(world)


# --- the fast scenario ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("module", "name", "mistake", "sentence"),
    [
        (meaning, "LIMITS", (), "no worker keeps half a release: the app has"),
        (releases, "released", follows_the_app, "one release runs at a time"),
        (meaning, "is_everywhere", lambda _: True, "broken code stays with the trial: w"),
        (steps, "_with_spec", writes_with_a_fresh_stamp, "the last request wins"),
        (merging, "_progress", takes_the_last_record, "a release only moves forward"),
        (code, "difference", lambda *_: "", "a deploy names one code"),
    ],
)
def test_a_mistake_in_the_rules_breaks_its_law(monkeypatch, module, name, mistake, sentence):
    monkeypatch.setattr(module, name, mistake)
    assert any(str(violation_of(seed)).startswith(sentence) for seed in range(500))


@pytest.mark.parametrize(
    ("spoil", "rule"),
    [
        (lambda branch: setattr(branch, "latest", None), "all branches agree"),
        (
            lambda branch: branch.workers.update(w9=(spec_of("good", 9), 0.0)),
            "no worker keeps half a release",
        ),
    ],
)
def test_a_branch_that_differs_in_the_end_is_reported(spoil, rule):
    class Spoiled(ReleaseScenario):
        def _check_end(self, app, release):
            spoil(self._ranked[-1])
            super()._check_end(app, release)

    with breaks(rule):
        Spoiled(0).run()


@pytest.fixture
def transcripts():
    """The branch and the text of each line, for some seeds."""
    runs = [[] for _ in range(60)]
    for seed, written in enumerate(runs):
        violation_of(seed, written.append)
    return [[tuple(line.split(maxsplit=2)[1:]) for line in each] for each in runs]


def test_a_scenario_has_at_most_three_requests(transcripts):
    assert max(sum("is asked" in text for _, text in each) for each in transcripts) == 3


def test_a_branch_takes_instances_over_only_after_a_fault(transcripts):
    for each in transcripts:
        calm = takewhile(lambda line: line[1] not in {"is killed", "is cut off"}, each)
        assert [text for _, text in calm if text.startswith("writes w")] == []
    assert any(text.startswith("writes w") for each in transcripts for _, text in each)


def test_a_branch_that_is_down_does_nothing(transcripts):
    for each in transcripts:
        down = set()
        for branch, text in takewhile(lambda line: line[1] != "all faults end", each):
            assert branch not in down or text == "starts again"
            down = down | {branch} if text == "is killed" else down - {branch}


def test_an_instance_has_a_worker_only_on_its_owner():
    for seed in range(20):
        scenario = ReleaseScenario(seed)
        before = [name for each in scenario._ranked for name in each.workers]
        scenario.run()
        after = [name for each in scenario._ranked for name in each.workers]
        assert len(before) == len(set(before))
        assert sorted(after) == sorted(before)


def test_a_step_is_dropped_if_the_release_has_changed_since_the_reports():
    written = []
    scenario = ReleaseScenario(0, written.append)
    driver = scenario._ranked[0]
    driver.merge(deploy())
    scenario._ask(driver)
    driver.merge(deploy(state=ReleaseState.FAILED))
    written.clear()
    scenario._step(driver)
    assert written == []
