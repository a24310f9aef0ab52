"""What the workers, queues and errors of other groups and releases mean for a group on trial."""

import pytest

from cyme.models.releases.groups import histories_of
from cyme.models.releases.outlines import Call, Outline, TaskOutline
from cyme.values import replace
from cyme.watching.accounts.record import Accounts, Ending
from cyme.watching.accounts.samples import Sides
from cyme.watching.performance.runs import Series
from cyme.watching.releases.rules import outlines
from cyme.watching.releases.rules.attached_trial import next_step, workers_of
from cyme.watching.releases.rules.blame import Health
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.group_errors import GroupRuns, judged_in_group, sides_in_group
from cyme.watching.releases.rules.outlines import Review
from cyme.watching.releases.rules.waiting_calls import Waiting, WaitingCall
from tests.rules.releases.test_attached import (
    BACK,
    BUSY,
    CRASHED,
    FAILED,
    GOOD,
    NEW,
    OLD,
    ON_TRIAL,
    TRIAL,
    judged,
    pod,
    record,
)
from tests.rules.releases.test_closed_gate import EXCUSED, JOBS, LONG_AGO, scope_of
from tests.rules.releases.test_group_queues import UNREAD, USE, health
from tests.rules.releases.test_group_verdicts import BEHIND, CELERY, standing, with_mail
from tests.rules.releases.test_noticing import (
    BOTH,
    JOB,
    RETURNED,
    V1,
    V2,
    change_in,
    described,
    had,
    mail,
)

# --- trials ---------------------------------------------------------------------------------------


def ending(workers, tasks=BUSY, trial=TRIAL):
    return next_step(trial, ON_TRIAL, workers, tasks, Health(), watched_s=400, now=600.0)


def test_a_lost_worker_that_never_named_its_group_raises_no_suspicion():
    ended = ending([pod("v2", group="", **CRASHED)], trial=replace(TRIAL, group=""))
    assert (ended.verdict, ended.is_suspect) == ("unknown", False)


def test_a_restart_after_a_crash_is_no_job():
    ended = ending([pod("v2", **CRASHED), JOBS[1]])
    assert ended.reason == "all its workers have ended before the verdict"


def test_jobs_pass_beside_the_earlier_workers_of_another_group():
    assert ending([*JOBS, mail("v1", 100)]).verdict == "good"


def test_a_shared_node_name_in_another_group_does_not_matter():
    assert ending([NEW, mail("v1", mixed_at=210.0)], EXCUSED).verdict == "good"


def test_the_workers_of_an_earlier_attempt_are_not_on_trial():
    assert workers_of(TRIAL, [pod("v2", 50, ended_at=60), NEW]) == [NEW]


def test_a_failure_names_only_the_workers_that_have_crashed():
    step = judged([NEW, pod("v2", node="a", crashes=(200, 205))], BUSY, 20)
    assert step.reason.endswith("celery: a ended without a shutdown (2 times)")


@pytest.mark.parametrize(
    ("workers", "unseen"),
    [([pod("v2", registered=())], "pay"), ([NEW, mail("v1", registered=("mail",))], "mail")],
    ids=["they have not answered", "it is another group's"],
)
def test_a_task_is_not_lost_unless_the_group_is_known_to_have_dropped_it(workers, unseen):
    step = judged(workers, replace(BUSY, errors=ErrorVerdict(unseen=(unseen,))), 120)
    assert (step.verdict, step.doubts) == ("good", ())


def test_an_error_that_may_pass_keeps_a_group_on_trial_beyond_its_watch():
    step = judged([NEW], replace(BUSY, errors=ErrorVerdict(pending="pay raised")), 120)
    assert step.verdict == "pending"
    assert step.waits_for == "an error fails the release unless it passes soon"


def test_a_finding_of_another_group_is_named_only_at_its_second_sight():
    assert health([UNREAD], foreign={"mailz"}).others == ()
    assert health([UNREAD] * 2, foreign={"mailz"}).others == ("It is stuck.",)


# --- queues ---------------------------------------------------------------------------------------


def test_a_group_can_replace_one_that_never_named_a_release():
    use = replace(USE, groups={"mail": ("mail",)}, occupied_at={"mail": 205.0})
    assert use.scope_of(TRIAL, 400.0).left == {"mail"}


@pytest.mark.parametrize(
    "other",
    [had(0, group="mail+sms", began_at=150.0), had(1, group="mail+sms", began_at=50.0)],
    ids=["it began later", "it has the same release"],
)
def test_a_group_that_is_no_former_name_keeps_its_queues(other):
    assert scope_of(known=[other]).left == set()


def test_an_older_group_with_other_queues_is_no_former_name():
    assert scope_of(known=[had(0, group="sms")]).queues == {"celery", "mail", "sms"}


def test_a_new_group_still_answers_for_the_replaced_one_after_it_has_passed():
    assert scope_of(had(2)).left == {"mail"}


def test_no_queue_is_dropped_before_a_new_worker_shows():
    assert scope_of(workers=[OLD]).leaving == set()


def test_a_named_group_keeps_its_queues_beside_a_new_one():
    spot = pod("v1", 100, group="spot", queues=("celery", "fax"))
    known = [had(1, group="spot", queues=spot.lasting_queues)]
    assert scope_of(known=known, workers=[spot, NEW]).leaving == set()


def test_the_ended_worker_of_another_group_leaves_no_queue_to_the_release():
    assert scope_of(workers=[mail("v1", 100, "fax", ended_at=205), NEW], **LONG_AGO).left == set()


def test_the_queues_of_a_failed_release_need_no_reader():
    known = [had(0), had(1, "failed", queues=("sms",))]
    assert scope_of(known=known, **LONG_AGO).left == set()


# --- noticing -------------------------------------------------------------------------------------


def test_a_job_may_be_of_a_group_whose_last_worker_has_just_ended():
    workers = [pod("v2"), mail("v1", ended_at=370), JOB]
    assert described(change_in([V2, V1], BOTH, workers)) == "v2 pending"


FAILED_MAIL = [had(1, group="mail"), had(2, "failed", "mail")]
BESIDE_A_SECOND_ATTEMPT = {
    "another node has crashed": ([], pod("v2", **CRASHED)),
    "other code has crashed on its node": ([], pod("v1", 100, node="w", crashes=(50,))),
    "the failed workers of another group have ended": (FAILED_MAIL, mail("v2", ended_at=300)),
    "another group runs the earlier code again": (FAILED_MAIL, mail("v1", 100)),
}


@pytest.mark.parametrize("name", BESIDE_A_SECOND_ATTEMPT)
def test_a_second_attempt_gets_its_own_record(name):
    known, other = BESIDE_A_SECOND_ATTEMPT[name]
    workers = [OLD, other, pod("v2", 390, node="w")]
    change = change_in([BACK, FAILED, V1], [*RETURNED, *known], workers)
    assert described(change) == "v2 pending deploy pending"


# --- verdicts -------------------------------------------------------------------------------------


def test_the_trial_of_a_later_group_leaves_a_finished_record_alone():
    assert standing(with_mail("pending", waits_for="an error")).summed_up(GOOD) == GOOD


def test_a_rollback_to_a_name_does_not_erase_its_failure():
    known = with_mail("failed", is_taken_back=True, reached_at=0.0)
    records = [record(4, "v2", undoes=3), GOOD]
    assert standing(known, records=records).judgement("v2").verdict == "failed"


def test_the_reason_names_only_the_groups_that_decide():
    assert standing(with_mail("failed")).judgement("v2").reason == "in the group mail, it is so"


def test_a_release_is_not_due_in_a_group_with_a_later_name():
    judgement = standing([had(2, group="mail"), had(3)]).judgement("v2")
    assert (judgement.verdict, judgement.doubts) == ("good", ())


@pytest.mark.parametrize(
    "other",
    [had(0, group="mail+sms"), had(1, group="mail+sms", began_at=150.0), had(2, group="sms")],
    ids=["it is older", "it has the same release", "it has other queues"],
)
def test_a_group_at_zero_stays_a_doubt_beside_one_that_it_has_not_become(other):
    doubts = standing([*BEHIND, other], empty=["mail"]).judgement("v2").doubts
    assert "not judged: the group mail has no worker, and ran v1 last" in doubts


# --- outlines -------------------------------------------------------------------------------------


def test_a_release_is_not_compared_with_itself_in_another_group():
    trial = had(2, "pending", "spot", queues=("celery",))
    assert outlines.predecessor(trial, histories_of([*CELERY, trial])) == had(1)


def test_the_message_of_another_task_does_not_count_against_new_parameters():
    old = Outline(tasks=(TaskOutline("mail", "1user"),))
    new = Outline(tasks=(TaskOutline("mail", "1user 1lang"),))
    waiting = Waiting([WaitingCall("pay", Call(1), is_scheduled=True)])
    assert outlines.difference(old, new).review(waiting) == Review()


# --- errors ---------------------------------------------------------------------------------------

RUNS = GroupRuns(group="mail", new={2}, earlier={1}, since=100.0, nodes={"mail"})
BEFORE, AFTER = range(60), range(100, 130)


def accounts_of(*spells):
    """Each spell has the release, the worker, the group, the seconds and the error of some runs."""
    runs = [(at, number, spell) for number, spell in enumerate(spells) for at in spell[3]]
    accounts = Accounts()
    for at, number, (release, worker, group, _, error) in sorted(runs):
        series = Series("shop", "pay", release)
        accounts.take(Ending(series, f"{number}-{at}", worker, "mail", error, group=group), at)
    return list(accounts)


def errors_of(*spells):
    accounts = accounts_of((1, "old", "mail", BEFORE, ""), *spells)
    return judged_in_group(accounts, RUNS, Sides(release=2), 130.0)


RAISING = (2, "mail", "mail", AFTER, "KeyError('x')")
WORKING = (2, "mail", "mail", AFTER, "")


def test_an_error_of_the_new_code_alone_is_not_excused():
    verdict = errors_of(RAISING)
    assert "30 of 30 runs" in verdict.fault
    assert verdict.excused == ()


def test_the_errors_of_the_release_in_another_group_do_not_count():
    verdict = errors_of(WORKING, (2, "sms", "sms", AFTER, "KeyError('x')"))
    assert (verdict.fault, verdict.doubts) == ("", ())


def test_a_group_that_fails_only_since_the_rollout_shows_an_outage():
    beside = (1, "sms", "sms", BEFORE, ""), (1, "sms", "sms", AFTER, "KeyError('x')")
    verdict = errors_of(RAISING, *beside)
    assert (verdict.fault, verdict.excused) == ("", ("KeyError",))


def test_earlier_runs_without_a_group_stay_in_the_baseline():
    verdict = errors_of(RAISING, (1, "job", "", BEFORE, "KeyError('x')"))
    assert "before: 0 of" not in verdict.fault


def test_a_success_before_the_first_answer_counts_for_the_group():
    assert errors_of((2, "mail", "", AFTER, "")).succeeded == {"pay"}


def test_an_earlier_error_under_the_same_node_name_does_not_claim_that_of_a_stranger():
    earlier = (3, "mail", "mail", [70], "KeyError('x')")
    verdict = errors_of(earlier, WORKING, (2, "job", "", AFTER, "KeyError('x')"))
    assert (verdict.fault, verdict.pending, verdict.doubts) == ("", "", ())


def test_the_baseline_of_a_group_has_only_its_earlier_code():
    (sides,) = sides_in_group(accounts_of((1, "old", "mail", BEFORE, ""), WORKING), RUNS, 0.0)
    assert {each.release for each in sides.baseline} == {1}
