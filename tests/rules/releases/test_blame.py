"""A deploy fails for the findings that it has brought, and waits while a sign of one is open."""

import pytest

from cyme.models.records import ReleaseState
from cyme.models.releases import COMPARISON, EVERYONE, STRANDING, is_diagnosed
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.releases.rules import pace
from cyme.watching.releases.rules.blame import Health, health, known_findings
from cyme.watching.releases.rules.rollout import next_step
from cyme.watching.releases.rules.task_comparison import Comparison, Tally
from tests.rules.releases.samples import change, deploy
from tests.rules.releases.sides import NOW, compared, counts, every, running, task
from tests.rules.releases.test_rollout import BUSY, UP, first, fleet, waits

LAGS = replace(BUSY, lagging=frozenset({"w2"}))
RETRIES = replace(BUSY, polling=frozenset({"mail"}))
POLLS = replace(LAGS, tallies={"w2": Tally(retried=9)})
GAP = Diagnosis(unknown=("the queue mails",), is_whole=False)


def found(cause=Cause.NO_CONSUMER, **more):
    fields = {"app": "shop", "queue": "mailz", "reason": "It is stuck.", "since": 100.0} | more
    return Diagnosis(findings=(Finding(cause=cause, **fields),))


def fault(diagnosis, tasks=BUSY, **fields):
    return health(first(**fields), [diagnosis] * 2, tasks).fault


def last(**fields):
    return deploy(state=ReleaseState.RUNNING, reached=EVERYONE, reason="it ran", **fields)


def test_a_new_finding_fails_a_deploy_at_its_second_sight():
    assert health(first(), [], BUSY) == Health(is_unsettled=True)
    assert health(first(), [Diagnosis(), found()], BUSY) == Health(is_unsettled=True)
    step = next_step(first(), fleet(health=Health(fault=fault(found()))))
    assert step.state is ReleaseState.REVERTING
    assert step.reason.startswith("It is stuck. That began with release 43. If that is intended")


def test_a_finding_from_before_or_of_another_app_fails_nothing():
    assert not fault(found(), known_findings=known_findings([found()]))
    assert fault(found(queue="other"), known_findings=known_findings([found()]))
    assert not fault(found(since=50.0))
    assert not fault(found(app="other"))
    assert not fault(found(), waived=(STRANDING,))


def test_only_the_record_shows_the_age_of_a_finding_without_a_start():
    assert not fault(found(since=None))
    assert fault(found(since=None), known_findings=())


def test_the_first_restart_waits_for_a_whole_diagnosis_but_not_for_ever():
    assert known_findings([]) is known_findings([GAP] * 3) is None
    assert waits(deploy(), health=Health(is_unsettled=True))
    assert known_findings([GAP, Diagnosis()]) == ()
    known = known_findings([replace(found(), is_whole=False), *[GAP] * 3])
    assert not fault(found(), known_findings=known)
    assert fault(found(queue="other"), known_findings=known)
    undated = health(first(known_findings=known), [found(queue="other", since=None)] * 2, BUSY)
    assert undated == Health(unchecked=("whether this finding is new: It is stuck",))


def test_a_deploy_waits_until_a_late_step_of_its_workflows_follows_or_is_a_finding():
    late = replace(GAP, late_steps_of=("shop",))
    assert health(last(), [late] * 4, BUSY).is_unsettled
    assert health(last(), [late, Diagnosis()], BUSY).is_unsettled
    assert not health(last(), [late] * 4, BUSY, is_late=True).is_unsettled
    assert not health(last(), [replace(GAP, late_steps_of=("other",))] * 4, BUSY).is_unsettled
    known = known_findings([found(Cause.WORKFLOW_STALLED)])
    assert not health(last(known_findings=known), [late] * 4, BUSY).is_unsettled


def test_a_diagnosis_that_is_not_whole_clears_nothing():
    assert health(first(), [Diagnosis(), *[GAP] * 3], BUSY).is_unsettled
    assert health(first(), [found(), GAP, found()], BUSY).fault
    assert not health(first(), [found(), Diagnosis(), found()], BUSY).fault
    assert health(first(), [GAP, Diagnosis()], BUSY) == Health()
    done = next_step(last(), fleet(health=health(last(), [GAP] * 4, BUSY)))
    assert done.reason == "it ran; Cyme could not check the queue mails"


def test_a_gap_delays_a_deploy_only_where_another_diagnosis_may_change_its_verdict():
    def delays(release, *diagnoses, is_late=False):
        return health(release, [*diagnoses, GAP], BUSY, is_late=is_late).is_unsettled

    assert delays(first())
    assert delays(last(warnings=("A queue has changed.",)))
    assert delays(last(), found(), is_late=True)
    assert not delays(first(), is_late=True)
    assert not delays(last())
    assert not delays(last(), found(), Diagnosis())
    assert not delays(last(), found(since=50.0))
    assert known_findings([GAP] * 2, is_late=True) == known_findings([GAP] * 4) != ()


@pytest.mark.parametrize(
    ("diagnosis", "tasks", "is_brought"),
    [
        (found(Cause.TASK_SLOWER), LAGS, True),
        (found(Cause.SLOTS_BUSY), BUSY, False),
        (found(Cause.SLOTS_BUSY, instances=("w1",)), LAGS, False),
        (found(Cause.TASKS_FAILING, name="mail"), BUSY, False),
        (found(Cause.TASKS_FAILING, name="mail"), RETRIES, False),
        (found(Cause.WORKER_DIFFERS, may_pass=True), LAGS, False),
        (found(Cause.SLOTS_UNUSED, instances=("w2",)), LAGS, True),
        (found(Cause.SLOTS_UNUSED, instances=("w2",)), POLLS, False),
        (found(Cause.QUEUE_PAUSED), LAGS, False),
        (found(Cause.RESULT_BACKEND_DOWN, instances=("w2",)), BUSY, True),
        (found(Cause.RESULT_BACKEND_DOWN, instances=("w1", "w2")), BUSY, False),
    ],
)
def test_a_release_is_not_blamed_for_a_surge_an_outage_or_an_operator(diagnosis, tasks, is_brought):
    judged = health(first(), [diagnosis] * 2, tasks)
    assert (bool(judged.fault), bool(judged.others)) == (is_brought, not is_brought)


@pytest.mark.parametrize(
    ("later", "depth", "is_brought"),
    [(("b", "a"), 0, True), (("a",), 0, False), (("b", "a"), 50, False)],
    ids=["they go on", "only during the restart", "a surge"],
)
def test_tasks_that_go_on_expiring_without_a_backlog_fail_a_deploy(later, depth, is_brought):
    def expired(tasks):
        return replace(found(Cause.TASKS_EXPIRED, tasks=tasks, instances=("w1",)), depth=depth)

    assert health(first(), [expired(("a",))], BUSY) == Health(is_unsettled=not depth, waiting=depth)
    judged = health(first(), [expired(("a",)), expired(later)], BUSY)
    assert (bool(judged.fault), bool(judged.others)) == (is_brought, not is_brought)


@pytest.mark.parametrize("cause", [Cause.WORKFLOW_STALLED, Cause.TASKS_DOUBLED])
def test_what_one_killed_worker_leaves_fails_a_deploy_only_if_it_recurs(cause):
    once, again = found(cause, tasks=("a",)), found(cause, tasks=("b", "a"))
    assert not fault(once)
    assert health(first(), [once, again], BUSY).fault


def test_only_a_deploy_that_advances_is_diagnosed():
    others = change()[1], first(waived=(COMPARISON,)), deploy(state=ReleaseState.REVERTING)
    assert is_diagnosed(first())
    assert not any(map(is_diagnosed, others))


@pytest.mark.parametrize("release", [first(), last()])
@pytest.mark.parametrize(
    "sign",
    [
        {"health": Health(is_unsettled=True)},
        {"tasks": RETRIES},
        {"tasks": LAGS, "health": Health(waiting=9, is_piling_up=True)},
    ],
)
def test_a_deploy_waits_for_a_sign_to_be_explained_but_not_for_ever(release, sign):
    step = next_step(release, fleet(**sign))
    assert (step.state, bool(step.waits_for)) == (release.state, True)
    late = {name: {**UP, "up_s": 300.0} for name in ("w1", "w2", "w3")}
    assert next_step(last(), fleet(**sign, **late)).doubts


def test_a_deploy_without_a_sign_or_a_warning_ends_with_its_last_worker():
    young = {"w3": {**UP, "up_s": 0.0}}
    assert next_step(last(), fleet(tasks=LAGS, **young)).state is ReleaseState.DONE
    assert waits(last(warnings=("A queue has changed.",)), **young)
    assert next_step(last(), fleet(tasks=LAGS, health=Health(waiting=3), **young)).waits_for
    done = next_step(last(), fleet(health=Health(others=("It is full.",))))
    assert done.reason == "it ran; a finding has opened meanwhile: It is full"


def test_a_worker_that_has_left_its_traffic_passes_only_on_purpose():
    tasks = Comparison(lagging=frozenset({"w2"}), starved="moved w2")
    assert next_step(first(), fleet(tasks=tasks)).reason.startswith("release 43 moved w2. If")
    piles = Health(is_piling_up=True)
    assert next_step(first(waived=(STRANDING,)), fleet(tasks=tasks, health=piles)).has_passed


def test_a_cut_off_worker_with_the_earlier_code_makes_a_success_partial():
    done = next_step(last(), fleet(without=["b2"], behind=("w2",)))
    assert (done.state, done.behind) == (ReleaseState.DONE, ("w2",))
    assert done.reason.startswith("only in part: w2 is cut off")


def test_the_verdict_says_where_its_figures_end():
    idle = compared(task(old=[every(1, "w2", 0, 60)]))
    assert "cannot tell whether m is no longer sent" in next_step(first(), fleet(tasks=idle)).reason


@pytest.mark.parametrize("usual_s", [0.4, 0.01])
@pytest.mark.parametrize(("own", "old", "lags"), [(1, 1, False), (9, 1, True), (9, 9, False)])
def test_a_worker_lags_if_it_alone_ends_fewer_tasks(usual_s, own, old, lags):
    earlier = [every(usual_s, name, 20, 60) for name in ("w1", "w2")]
    beside = every(old * usual_s, "w1", 0, 20)
    tasks = [task(new=[every(own * usual_s, "w2", 0, 15)], old=[*earlier, beside])]
    found = pace.lagging(tasks, {"w2": 15.0}, {"w1"}, began_at=NOW - 20, now=NOW)
    assert found == ({"w2"} if lags else set())


@pytest.mark.parametrize(("ended", "lags"), [(1, False), (4, False), (5, True)])
def test_a_few_tasks_just_before_a_release_are_no_pace(ended, lags):
    """Otherwise one long task on the new worker would roll back the deploy of a quiet app."""
    earlier = every(1, "w2", 120, 120 + ended)
    found = pace.lagging([task(old=[earlier])], {"w2": 115.0}, (), began_at=NOW - 120, now=NOW)
    assert found == ({"w2"} if lags else set())


@pytest.mark.parametrize(
    ("new", "runs", "words"),
    [
        ([task(name="next", new=[counts("w2", ended=1)])], [], "w2 ran 1 task, of which 0 failed"),
        ([], running(1.0, worker="w2"), "w2 answers and runs tasks"),
        ([], [], "w2 answers and runs tasks"),
    ],
    ids=["replaced here", "ignored", "replaced elsewhere"],
)
def test_a_task_that_only_its_worker_has_counted_is_not_missed(new, runs, words):
    counted = {"w2": {"m", *(each.name for each in new)}}
    tasks = compared(task(old=[every(1, "w2", 0, 60)]), *new, running=runs, counted=counted)
    assert next_step(first(), fleet(tasks=tasks)).reason == (
        f"{words}; m ran and reported no outcome, as after self.replace or Ignore"
    )
    after_drop = next_step(first(), fleet(tasks=replace(tasks, has_gaps=True)))
    assert after_drop.reason == f"{words}; these counts may lack tasks that Cyme has dropped"


def test_a_task_that_waits_for_a_retry_has_reported_that():
    polls = task(new=[counts("w2", retried=1)], old=[every(1, "w2", 0, 60)])
    tally = compared(polls, counted={"w2": {"m"}}).of("w2")
    assert (tally.unreported, tally.awaited) == ((), ("m",))


def test_an_undated_finding_that_no_code_causes_is_no_gap():
    assert health(first(), [found(Cause.QUEUE_PAUSED, since=None)] * 2, BUSY) == Health()


def test_a_worker_that_is_cut_off_is_not_named_again_as_away():
    done = next_step(last(), fleet(without=["b2"], behind=("w2",)))
    assert done.reason.count("w2") == 1


def test_an_old_worker_is_at_work_only_if_it_has_ended_a_task_since():
    tasks = [task(old=[counts("w1", 5, ended=1), counts("w3", 50, ended=1)])]
    assert pace.at_work(tasks, {"w1", "w3"}, since=NOW - 20) == {"w1"}


def test_a_worker_that_has_reached_its_usual_pace_no_longer_lags():
    tasks = [task(new=[every(0.05, "w2", 0, 10)], old=[every(0.05, "w2", 110, 140)])]
    assert pace.lagging(tasks, {"w2": 100.0}, (), began_at=NOW - 110, now=NOW) == set()
