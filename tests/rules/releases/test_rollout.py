"""The next step of a release of three instances: w1 and w3 on the driver b1, and w2 on b2."""

import pytest

from cyme.models.records import Instance, ReleaseKind, ReleaseState, WorkerSpec
from cyme.models.releases import COMPARISON, EVERYONE, going_back, is_admitted
from cyme.models.workers import WorkerProgress
from cyme.values import replace
from cyme.watching.releases.rules import report, rollout
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.fleet import AppInstances, BranchReport, CodeCheck, GateRun
from cyme.watching.releases.rules.rollout import next_step, stranded
from cyme.watching.releases.rules.task_comparison import Comparison, Tally
from tests.rules.releases.samples import NEW, OLD, change, deploy

CHECKING, FIRST, RUNNING, REVERTING, REVERTED, FAILED, DONE = ReleaseState
OWNERS = {"w1": "b1", "w2": "b2", "w3": "b1"}
LOADED = CodeCheck(has_ended=True)
UP = {"is_current": True, "up_s": 200.0}


def ran(ended, **more):
    return Comparison(tallies={"w2": Tally(ended=ended, **more)}, has_baseline=True)


BUSY = ran(20, failed=1)


def fleet(*, checks=None, gate=None, tasks=None, without=(), own=None, **more):
    """Return a fleet in which every worker is up, except for what ``more`` says by its name."""
    workers = {name: WorkerProgress(instance=name, **more.pop(name, UP)) for name in OWNERS}
    unheard = {*without, *more.get("silent", ())}
    return AppInstances(
        driver="b1",
        instances=[
            Instance(
                name=name, app="shop", home=b, owner=b, spec=(own or {}).get(name, WorkerSpec())
            )
            for name, b in OWNERS.items()
        ],
        reports={
            branch: BranchReport(
                check=(checks or {}).get(branch, LOADED),
                workers=tuple(each for name, each in workers.items() if OWNERS[name] == branch),
                gate=gate or GateRun(),
            )
            for branch in {"b1", "b2"} - unheard
        },
        tasks=tasks or Comparison(),
        **more,
    )


def waits(release, **how):
    return next_step(release, fleet(**how)) == release


def first(**fields):
    return deploy(state=FIRST, first="w2", **fields)


def test_no_worker_restarts_before_every_branch_has_loaded_the_code():
    assert waits(deploy(), checks={"b2": CodeCheck(took_s=30.0)})
    assert waits(deploy(), silent={"b2"})
    step = next_step(deploy(), fleet(checks={"b2": replace(LOADED, error="No module named 'x'")}))
    assert step.state is FAILED
    assert step.reason == "release 43 does not load on branch b2: No module named 'x'"


def test_code_that_hangs_while_it_loads_fails_a_deploy_and_only_delays_a_change():
    checks = {"b2": CodeCheck(took_s=36.0)}
    assert "still loading after 36 s" in next_step(deploy(), fleet(checks=checks)).reason
    assert waits(deploy(start_timeout_s=90.0), checks=checks)
    assert waits(deploy(), checks=checks, w1={"start_took_s": 20.0})
    assert waits(deploy(), checks={"b2": CodeCheck(took_s=36.0, earlier_took_s=30.0)})
    assert waits(change()[1], checks=checks)


@pytest.mark.parametrize(
    ("how", "expected"),
    [
        ({}, "w2"),
        ({"without": ["b2"]}, "w1"),
        ({"own": {"w2": OLD, "w1": NEW}}, "w3"),
        ({"w2": {"is_failing": True}}, "w1"),
        ({"retiring": {"w2"}}, "w1"),
        (dict.fromkeys(OWNERS, {"is_failing": True}), "w2"),  # noqa: RUF024 - only read
    ],
)
def test_the_first_worker_is_one_that_changes_and_works_on_another_branch(how, expected):
    step = next_step(deploy(), fleet(**how))
    assert (step.state, step.first) == (FIRST, expected)


def test_a_change_is_done_at_once_if_no_worker_runs():
    step = next_step(change()[1], fleet(**{name: {"is_failing": True} for name in OWNERS}))
    assert (step.state, step.reason) == (DONE, "no worker was running to try it on")


@pytest.mark.parametrize(
    ("up_s", "tasks", "goes_on"),
    [
        (9.0, BUSY, False),
        (10.0, BUSY, True),
        (119.0, ran(19), False),
        (120.0, ran(19), True),
        (120.0, replace(BUSY, is_undecided=True), False),
    ],
)
def test_the_first_worker_stays_up_and_runs_enough_tasks(up_s, tasks, goes_on):
    assert waits(first(), w2={**UP, "up_s": up_s}, tasks=tasks) != goes_on


def test_the_verdict_shows_what_it_rests_on():
    gate = GateRun(has_ended=True)
    step = next_step(first(gate="shop.selftest"), fleet(tasks=BUSY, gate=gate))
    assert step.reason == "w2 ran 20 tasks, of which 1 failed; it passed the gate shop.selftest"
    assert (step.state, step.has_passed, step.reached) == (RUNNING, True, "w1")
    assert next_step(first(), fleet()).reason == "w2 answers, but received no task during the check"
    assert "none of its 2 tasks ended" in next_step(first(), fleet(tasks=ran(0, running=2))).reason
    assert "its only task did not end" in next_step(first(), fleet(tasks=ran(0, running=1))).reason


@pytest.mark.parametrize(
    ("how", "cause", "hung"),
    [
        ({"w2": {"failures": 2, "trouble": "exit code 1"}}, "failed on w2: exit code 1", ""),
        ({"w2": {"silent_s": 36.0}}, "hangs on w2: it has not answered for 36 s", "w2"),
        ({"tasks": Comparison(fault="failed 9 of 20 x")}, "failed 9 of 20 x", ""),
        ({"tasks": Comparison(fault="hangs in x", hung="w2")}, "hangs in x", "w2"),
        (
            {"gate": GateRun(has_ended=True, error="KeyError()")},
            "failed the gate g on w2: KeyError()",
            "",
        ),
        (
            {"gate": GateRun(runs_s=36.0)},
            "failed the gate g on w2: it has not ended after 36 s",
            "w2",
        ),
        (
            {"gate": GateRun(waits_s=901.0)},
            "failed the gate g on w2: it has not started after 901 s",
            "",
        ),
    ],
)
def test_a_first_worker_that_fails_sends_the_release_back(how, cause, hung):
    step = next_step(first(gate="g"), fleet(**how))
    assert (step.state, step.reason, step.hung) == (REVERTING, f"release 43 {cause}", hung)
    assert not step.has_passed


def test_the_release_waits_for_its_first_worker():
    assert waits(first(), w2={"silent_s": 30.0})
    assert waits(first(), silent={"b2"})
    assert waits(first(gate="g"), gate=GateRun(waits_s=200.0))


def test_another_worker_is_first_when_the_branch_of_the_first_is_gone():
    assert next_step(first(), fleet(without=["b2"])).first == "w1"
    assert waits(first(), without=["b1", "b2"])


def test_a_release_goes_on_when_its_first_instance_stops_and_the_others_were_failing():
    everyone = fleet(w1={"is_failing": True}, w3={"is_failing": True})
    others = replace(everyone, instances=[each for each in everyone.instances if each.name != "w2"])
    step = next_step(first(excused=("w1", "w3")), others)
    assert next_step(step, others).first == "w1"
    _, release = change(state=FIRST, first="w2", excused=("w1", "w3"))
    assert next_step(release, others).state is DONE


def test_a_change_of_the_app_is_watched_briefly_and_only_where_tasks_run():
    _, release = change(state=FIRST, first="w2")
    young, quiet = {**UP, "up_s": 1.0}, Comparison(has_baseline=True)
    assert waits(release, w2=young, tasks=quiet)
    assert next_step(release, fleet(w2=young)).reason == "w2 answers"
    assert not waits(release, w2=young, tasks=BUSY)
    assert not waits(release, w2={**UP, "up_s": 3.0}, tasks=quiet)
    through = replace(release, state=RUNNING, reached=EVERYONE)
    assert waits(through, tasks=quiet, **dict.fromkeys(OWNERS, young))
    assert next_step(through, fleet(tasks=quiet)).state is DONE


def test_a_rollback_is_not_judged_by_its_tasks():
    release = replace(first(), kind=ReleaseKind.ROLLBACK)
    tasks = Comparison(has_baseline=True, fault="failed 9 of 20 x")
    assert next_step(release, fleet(w2={**UP, "up_s": 0.0}, tasks=tasks)).state is RUNNING


def test_the_rest_follows_a_part_at_a_time():
    release = next_step(first(), fleet())
    assert waits(release, w1={})
    release = next_step(release, fleet(w3={}))
    assert (release.state, release.reached) == (RUNNING, EVERYONE)
    assert waits(release, w3={})
    done = next_step(release, fleet())
    assert (done.state, done.is_declared, next_step(done, fleet())) == (DONE, True, done)
    assert next_step(first(at_a_time="2"), fleet()).reached == EVERYONE


def test_a_later_worker_fails_the_release_only_if_it_fails_twice_and_worked_before():
    release = deploy(state=RUNNING, first="w2", reached="w1")
    assert next_step(release, fleet(w1={"failures": 1})).state is RUNNING
    assert next_step(release, fleet(w1={"failures": 2})).state is REVERTING
    excused = replace(release, excused=("w1",))
    assert next_step(excused, fleet(w1={"failures": 2})).reached == EVERYONE


def test_the_reason_names_instances_that_the_release_could_not_reach():
    done = next_step(deploy(NEW, state=RUNNING, reached=EVERYONE), fleet(without=["b2"]))
    assert done.state is DONE
    assert done.reason.endswith("the branches of w2 are away, and will follow later")


def test_workers_go_back_a_part_at_a_time():
    release, reached = deploy(state=REVERTING, reached=EVERYONE, reason="the cause"), []
    while release.state is REVERTING:
        reached.append(release.reached)
        assert waits(release, w3={}) == (release.reached != EVERYONE)
        release = next_step(release, fleet())
    assert reached == [EVERYONE, "w2", "w1", ""]
    assert (release.state, release.reason) == (REVERTED, "the cause. The earlier code runs again")


def test_the_end_reports_what_did_not_go_back():
    release = deploy(OLD, state=REVERTING, reason="the cause", is_in_place=True)
    step = next_step(release, fleet(w2={"failures": 2}))
    assert step.state is FAILED
    assert step.reason.startswith("the cause; w2 did not come back; the code was replaced in place")


def test_a_first_worker_whose_branch_is_gone_is_shut_down_if_the_release_goes_back():
    without_b2 = fleet(without=["b2"])
    release = next_step(next_step(deploy(), fleet()), without_b2)
    assert (release.tried, stranded(release, without_b2)) == (("w2", "w1"), [])
    release = next_step(release, fleet(without=["b2"], w1={"failures": 2}))
    assert [each.name for each in stranded(release, without_b2)] == ["w2"]
    assert next_step(release, without_b2).reason.endswith("w2 was asked to shut down")


def test_a_deploy_waits_while_the_branches_of_all_its_instances_are_away():
    step = next_step(deploy(), fleet(without=["b1", "b2"]))
    assert (step.state, step.reason) == (CHECKING, "it waits for the branches of w1, w2, w3")
    assert next_step(step, fleet(without=["b2"])).first == "w1"
    assert next_step(change()[1], fleet(without=["b1", "b2"])).state is DONE


@pytest.mark.parametrize(
    ("how", "limit_s"),
    [
        ({"is_idle": True}, 30.0),
        ({"is_idle": True, "start_took_s": 22.0}, 33.0),
        ({"is_idle": True, "start_took_s": 100.0}, 150.0),
        ({"start_took_s": 22.0}, 66.0),
    ],
)
def test_a_start_that_computes_has_more_time_than_one_that_waits(how, limit_s):
    assert waits(first(), w2={**how, "silent_s": limit_s})
    assert not waits(first(), w2={**how, "silent_s": limit_s + 1})


def test_a_start_that_waits_is_measured_against_all_that_is_known_of_the_application():
    waiting = {"is_idle": True, "silent_s": 59.0}
    assert waits(first(), w2=waiting, w1={**UP, "start_took_s": 40.0})
    assert waits(first(), w2=waiting, checks={"b2": replace(LOADED, took_s=40.0)})
    assert waits(first(start_timeout_s=60.0), w2=waiting)


def test_the_end_reports_that_a_pinned_instance_has_no_worker():
    without_b2 = fleet(without=["b2"])
    pinned = [replace(each, pinned=True) for each in without_b2.instances]
    step = next_step(deploy(state=REVERTING, tried=("w2",)), replace(without_b2, instances=pinned))
    assert step.reason.endswith("w2 is pinned, and has no worker until its branch returns")


# --- groups ---------------------------------------------------------------------------------------

GROUPS = {"w1": "mails", "w2": "mails", "w3": "reports"}


def test_one_worker_of_each_group_joins_the_first_once_that_answers():
    assert waits(first(), groups=GROUPS, w2={**UP, "up_s": 1.0})
    assert waits(first(gate="g"), groups=GROUPS)
    assert waits(first(), groups=GROUPS, silent={"b1"})
    step = next_step(first(), fleet(groups=GROUPS, w2={**UP, "up_s": 3.0}))
    assert (step.state, step.trial) == (FIRST, ("w3",))
    assert [name for name in OWNERS if is_admitted(step, name)] == ["w2", "w3"]
    assert not is_admitted(going_back(step, "why"), "w3")
    assert next_step(change(state=FIRST, first="w2")[1], fleet(groups=GROUPS)).trial is None


def test_the_last_group_is_watched_like_the_first():
    release = first(trial=("w3",))
    assert waits(release, groups=GROUPS, tasks=BUSY, w3={**UP, "up_s": 119.0})
    assert waits(release, groups=GROUPS, tasks=BUSY, w3={})
    assert next_step(release, fleet(groups=GROUPS, w3={"failures": 2})).state is REVERTING
    assert next_step(release, fleet(groups=GROUPS, tasks=BUSY)).reason == (
        "w2 (mails) ran 20 tasks, of which 1 failed; "
        "w3 (reports) answers, but received no task during the check"
    )


def test_only_so_many_groups_are_watched_at_a_time(monkeypatch):
    monkeypatch.setattr(rollout, "WATCHED_MAX", 2)
    monkeypatch.setattr(report, "DESCRIBED_MAX", 2)
    groups, young = {name: name for name in OWNERS}, {**UP, "up_s": 5.0}
    release = next_step(first(), fleet(groups=groups, w2=young))
    assert release.trial == ("w1",)
    assert waits(release, groups=groups, w1=young, w2=young)
    release = next_step(release, fleet(groups=groups, w1=young))
    assert release.trial == ("w1", "w3")
    assert next_step(release, fleet(groups=groups)).reason.endswith("of 1 more groups passed")


@pytest.mark.parametrize(
    ("fields", "how"),
    [({"excused": ("w3",)}, {}), ({}, {"without": ["b1"]})],
)
def test_the_verdict_names_a_group_that_could_not_be_tried(fields, how):
    step = next_step(first(**fields), fleet(groups=GROUPS, **how))
    assert step.reason.endswith("no worker of reports could be tried")


def test_the_end_names_the_instances_that_had_failed_before():
    done = next_step(deploy(state=RUNNING, reached=EVERYONE, excused=("w3",)), fleet())
    assert done.reason.endswith("w3 had failed before, and went unchecked")


def test_a_stand_in_is_never_excused_and_waits_for_no_task():
    name = "w1-trial"
    instance = Instance(
        name=name, app="shop", home="b1", owner="b1", spec=WorkerSpec(), queues=(f"dq.{name}",)
    )

    def alone(**progress):
        worker = WorkerProgress(instance=name, **progress)
        reports = {"b1": BranchReport(check=LOADED, workers=(worker,))}
        return AppInstances(driver="b1", instances=[instance], reports=reports)

    release = next_step(deploy(trial=(name,)), alone(is_failing=True))
    assert (release.first, release.excused) == (name, ())
    assert next_step(release, alone(is_current=True, up_s=9.0)) == release
    assert "only stands in" in next_step(release, alone(is_current=True, up_s=10.0)).reason


def test_a_stopped_app_reports_what_was_not_tried():
    reports = {"b1": BranchReport(check=replace(LOADED, digest="abc"))}
    done = next_step(deploy(gate="g"), AppInstances(driver="b1", instances=[], reports=reports))
    assert (
        done.reason
        == "the code loads, but no worker was running to try it on, so the gate g did not run"
    )


# --- what counts against a release ----------------------------------------------------------------


def test_a_worker_is_watched_until_its_usual_tasks_have_come():
    tasks = replace(
        ran(20, failed=2, awaited=("report",)), errors=ErrorVerdict(excused=("OSError",))
    )
    assert waits(first(), tasks=tasks, w2={**UP, "up_s": 119.0})
    assert next_step(first(), fleet(tasks=tasks)).reason == (
        "w2 ran 20 tasks, of which 2 failed, but no report; "
        "the earlier code raised OSError at the same time; "
        "Cyme cannot tell whether report is no longer sent, or waits elsewhere"
    )


@pytest.mark.parametrize(
    ("earlier_s", "state"), [(None, REVERTING), (3600, REVERTING), (90, RUNNING)]
)
def test_a_restart_for_memory_counts_unless_the_earlier_code_needed_it_too(earlier_s, state):
    step = next_step(
        first(),
        fleet(w2={**UP, "overflow": (20.0, 0.0)}, w1={**UP, "earlier_overflow_s": earlier_s}),
    )
    assert (step.state, step.hung) == (state, "")
    assert ("exceeds max_memory on w2 after 20 s" in step.reason) == (state is REVERTING)


def test_a_deploy_without_the_comparison_still_needs_its_gate_and_a_worker_that_stays_up():
    release = first(waived=(COMPARISON,))
    bad = Comparison(
        fault="failed 9 of 20 x", errors=ErrorVerdict(fault="raised"), is_undecided=True
    )
    step = next_step(release, fleet(tasks=bad, w2={**UP, "up_s": 10.0, "overflow": (1.0, 0.0)}))
    assert step.reason.endswith("the tasks were not compared with those of the earlier code")
    assert next_step(release, fleet(w2={"failures": 2})).state is REVERTING
    assert waits(replace(release, gate="g"))


def test_only_an_automatic_rollback_ends_with_the_good_news():
    def end(release):
        return next_step(replace(release, state=REVERTING, reason="why"), fleet()).reason

    assert end(change()[1]) == "why. The earlier settings apply again"
    assert end(deploy(taken_back_by="ann")) == "why"


def test_a_release_names_the_task_that_it_waits_for_as_long_as_it_waits():
    blocked = fleet(w2={})
    named = {**blocked.reports, "b2": replace(blocked.reports["b2"], waits_for="w2 waits")}
    release = next_step(first(), replace(blocked, reports=named))
    assert release == first(waits_for="w2 waits")
    assert next_step(release, blocked) == first()
    assert next_step(release, fleet()).waits_for is None


def test_a_deploy_of_different_code_restarts_no_worker():
    checks = {b: replace(LOADED, packages=(("", "shop", f"of-{b}"),)) for b in ("b1", "b2")}
    step = next_step(deploy(), fleet(checks=checks))
    assert (step.state, step.tried) == (FAILED, ())
    assert "different code in shop: of-b1 on b1; of-b2 on b2" in step.reason


def test_a_doubt_about_the_code_stays_with_its_deploy():
    assert next_step(deploy(), fleet(doubts=("it lacks sweep",))).doubts == ("it lacks sweep",)


def test_an_outage_without_a_start_covers_all_earlier_time():
    reports = {
        "b1": BranchReport(broker_back_s=3.0, outages_s=((9.0, 3.0),)),
        "b2": BranchReport(broker_back_s=4.0),
        "b3": BranchReport(),
    }
    assert replace(fleet(), reports=reports).outages_s == ((9.0, 3.0), (float("inf"), 4.0))
