"""A rollout does not pass while its harm may be hidden."""

import pytest

from cyme.models.releases.groups import histories_of
from cyme.models.task_events import WorkerEvent
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Basis, Diagnosis
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.releases.rules.attached_trial import as_release, next_step, reopened
from cyme.watching.releases.rules.blame import GroupScope, Health, health_of_group
from cyme.watching.releases.rules.errors import UNKNOWN, ErrorVerdict
from cyme.watching.releases.rules.group_queues import READER_DUE_S, QueueUse
from cyme.watching.releases.rules.task_comparison import Comparison
from tests.rules.releases.test_attached import (
    BUSY,
    CRASHED,
    DOUBTED,
    NEW,
    ON_TRIAL,
    TRIAL,
    V1,
    pod,
    record,
)
from tests.rules.releases.test_blame import found
from tests.rules.releases.test_group_verdicts import BEHIND, CELERY, standing, with_mail
from tests.rules.releases.test_noticing import had, mail

# --- queues that the workers have left -----------------------------------------------------------

MOVED = had(2, "pending")  # the workers of mail have come back as those of celery
STUCK = replace(found(since=150.0, queue="mail"), backlogs=(("mail", 9),))


def scope_of(trial=MOVED, known=(), workers=(NEW,), *, left_at=205.0, now=400.0):
    histories = histories_of([had(1, group="mail"), *known, trial])
    use = QueueUse(
        workers=workers,
        groups={name: history[0].queues for name, history in histories.items()},
        foreign=set(),
        sends={},
        failed=(),
        watched_since=0.0,
        histories=histories,
        occupied_at={"mail": left_at},
    )
    return use.scope_of(trial, now)


OLD_AND_NEW = [pod("v1", 100), NEW]
LONG_AGO = {"left_at": 200.0 - READER_DUE_S - 1}
LEFT = {
    "a new group has taken its place": ({}, True),
    "the old workers have stopped first": ({"left_at": 150.0}, True),
    "it was scaled to zero before": (LONG_AGO, False),
    "it still has a worker": ({"workers": [NEW, mail("v1", 100)]}, False),
    "its Jobs come and go": ({"workers": [NEW, mail("v1", 204, ended_at=205)]}, False),
    "a Job has come after it had seemed to leave": (
        {
            "trial": replace(MOVED, replaces=("mail",)),
            "workers": [NEW, mail("v1", 380, ended_at=390)],
        },
        False,
    ),
    "its last worker is still remembered": (
        {"workers": [NEW, mail("v1", 100, ended_at=205)]},
        True,
    ),
    "it has had the release": ({"known": [had(2, group="mail")]}, False),
    "another group has only replaced its own": ({"known": [had(1)], "workers": OLD_AND_NEW}, False),
    "another group has grown": (
        {"known": [had(1)], "workers": [*OLD_AND_NEW, pod("v2", 201)]},
        True,
    ),
    "the trial has seen it leave": (
        {"trial": replace(MOVED, replaces=("mail",)), **LONG_AGO},
        True,
    ),
    "a failed release has left it": (
        {"known": [had(1, "failed", replaces=("mail",))], **LONG_AGO},
        True,
    ),
    "its former name is no excuse": ({"known": [had(0, group="mail+sms")]}, True),
    "a named group reads it too": ({"known": [had(0, group="spot", queues=("mail",))]}, False),
}


@pytest.mark.parametrize("name", LEFT)
def test_a_group_answers_for_the_queues_of_one_that_it_has_replaced(name):
    facts, is_left = LEFT[name]
    assert ("mail" in scope_of(**facts).left) is is_left


def test_a_named_group_that_wakes_up_answers_for_its_earlier_queues():
    assert scope_of(known=[had(1, queues=("sms",))], **LONG_AGO).left == {"sms"}


def step(scope, diagnoses, watched_s, trial=MOVED):
    health = health_of_group(as_release(trial, ON_TRIAL), diagnoses, BUSY, scope)
    workers = [replace(NEW, group=trial.group)]
    now = 200.0 + watched_s
    return next_step(trial, ON_TRIAL, workers, BUSY, health, watched_s=watched_s, now=now)


def test_a_left_queue_fails_a_release_although_its_finding_is_older():
    assert step(scope_of(now=300.0), [STUCK] * 2, 100).verdict == "pending"
    assert step(scope_of(), [STUCK] * 2, 200).verdict == "failed"


def test_no_trial_passes_while_tasks_wait_in_a_left_queue():
    assert step(scope_of(), [replace(STUCK, findings=())], 9999).verdict == "pending"


def test_a_left_queue_gets_the_whole_watch_for_its_first_task():
    early = step(scope_of(), [Diagnosis()], 30)
    assert (early.verdict, "do not consume from mail" in early.waits_for) == ("pending", True)
    assert step(scope_of(), [Diagnosis()], 120).verdict == "good"


def test_a_queue_that_only_earlier_workers_read_is_a_doubt():
    trial = had(2, "pending", group="sms")
    workers = [mail("v1", 100, "fax+sms"), mail("v1", 100), mail("v2", group="sms")]
    scope = scope_of(trial, [had(1, group="fax+sms")], workers)
    assert step(scope, [Diagnosis()], 30, trial).verdict == "pending"
    late = step(scope, [Diagnosis()], 120, trial)
    assert (late.verdict, late.doubts) == ("good", ("only earlier workers consume from fax",))
    assert reopened(late).is_on_trial
    assert not scope_of(trial, workers=workers[:1]).leaving


# --- trials without a verdict --------------------------------------------------------------------

ENDED = pod("v2", ended_at=201.0)
JOBS = [ENDED, pod("v2", 220, ended_at=221.0)]
SHARING = pod("v2", mixed_at=210.0)
EXCUSED = replace(BUSY, errors=ErrorVerdict(excused=("KeyError",)))
RECOVERS = replace(BUSY, errors=replace(DOUBTED.errors, succeeded=frozenset({"pay"})))
ENDINGS = {
    "no task": ([NEW], Comparison(), "unknown", False),
    "scaled to zero": ([ENDED], BUSY, "unknown", False),
    "Jobs between two tasks": (JOBS, BUSY, "good", False),
    "Jobs without a task": (JOBS, Comparison(), "unknown", False),
    "Jobs that earlier ones follow": (
        [*JOBS, pod("v1", 250, ended_at=251)],
        BUSY,
        "unknown",
        False,
    ),
    "gone with errors": ([ENDED], DOUBTED, "unknown", True),
    "gone after a crash": ([pod("v2", **CRASHED)], BUSY, "unknown", True),
    "lost from sight": ([], BUSY, "unknown", True),
    "only errors, and no earlier tasks": ([NEW], DOUBTED, "unknown", True),
    "some errors, and no earlier tasks": ([NEW], RECOVERS, "unknown", False),
    "the errors cannot be read": ([NEW], Comparison(errors=UNKNOWN), "unknown", True),
    "a shared name excuses errors": ([SHARING], EXCUSED, "unknown", True),
    "a shared name hides all tasks": ([SHARING], Comparison(), "unknown", True),
    "a shared name without errors": ([SHARING], BUSY, "good", False),
}


@pytest.mark.parametrize("name", ENDINGS)
def test_which_trials_are_suspect(name):
    workers, tasks, verdict, is_suspect = ENDINGS[name]
    ended = next_step(TRIAL, ON_TRIAL, workers, tasks, Health(), watched_s=400, now=600.0)
    assert (ended.verdict, ended.is_suspect) == (verdict, is_suspect)


def test_workers_that_end_beside_waiting_tasks_and_have_run_none_are_suspect():
    health = Health(filled_queues=frozenset({"celery"}))
    ended = next_step(MOVED, ON_TRIAL, [ENDED], Comparison(), health, watched_s=400, now=600.0)
    assert ended.is_suspect


@pytest.mark.parametrize("has_baseline", [True, False])
def test_workers_that_drop_a_queue_and_miss_the_usual_tasks_are_suspect(has_baseline):
    tasks = Comparison(has_baseline=has_baseline)
    health = Health(dropped_queues=("mail",))
    ended = next_step(TRIAL, ON_TRIAL, [NEW], tasks, health, watched_s=400, now=600.0)
    assert (ended.verdict, ended.is_suspect) == ("unknown", has_baseline)


def test_a_trial_notes_its_errors_in_case_it_is_cut_short():
    noted = next_step(TRIAL, ON_TRIAL, [NEW], DOUBTED, Health(), watched_s=20, now=220.0)
    assert (noted.verdict, noted.is_suspect) == ("pending", True)


@pytest.mark.parametrize(("is_start", "is_mixed"), [(False, True), (True, False)])
def test_only_a_start_explains_another_release_under_one_node_name(is_start, is_mixed):
    worker = WorkerRecord("w@h#1", "w@h", seen_at=0.0, began_at=0.0)
    worker.record_event(WorkerEvent("w@h", 1.0, online=True, release="v1"), 1.0)
    worker.record_event(WorkerEvent("w@h", 2.0, online=True, release="v2", is_start=is_start), 2.0)
    assert (worker.mixed_at == 2.0) is is_mixed


# --- the verdict on all groups, and on one -------------------------------------------------------


def test_a_good_group_does_not_outweigh_a_suspect_one():
    judgement = standing(with_mail("unknown", is_suspect=True)).judgement("v2")
    assert (judgement.verdict, judgement.is_suspect) == ("unknown", True)
    assert judgement.reason == "in the group mail, it is so"


@pytest.mark.parametrize(
    ("other", "verdict", "is_suspect"),
    [
        (had(2, "failed", ""), "failed", False),
        (had(2, "pending", ""), "pending", False),
        (had(2, "unknown", "", is_suspect=True), "unknown", True),
        (had(2, "good", ""), "absent", False),
        (had(2, "failed", "sms", replaces=("mail",)), "failed", False),
        (had(2, "failed", "sms"), "absent", False),
    ],
)
def test_a_group_without_workers_gets_the_harm_of_those_that_may_be_its_own(
    other, verdict, is_suspect
):
    known = standing([*BEHIND, other], empty=["mail"])
    judgement = known.judgement("v2", group="mail")
    assert (judgement.verdict, judgement.is_suspect) == (verdict, is_suspect)
    assert known.judgement("v2", group="celery").verdict == "good"


@pytest.mark.parametrize("group", [None, "celery"])
def test_a_release_whose_workers_have_vanished_without_a_group_is_suspect(group):
    known = standing([had(1)], empty=["celery"], records=[record(2, "v2", "reverted"), V1])
    assert known.judgement("v2", group=group).is_suspect


@pytest.mark.parametrize(
    ("known", "has_hint"),
    [(BEHIND, True), (with_mail("unknown"), True), ([had(1), had(2, doubts=("slow",))], False)],
)
def test_a_strict_verdict_that_lacks_a_group_names_the_option(known, has_hint):
    assert ("--group" in standing(known).judgement("v2", is_strict=True).reason) is has_hint
    assert "--group" not in standing(CELERY).judgement("v2", is_strict=True).reason


# --- groups without workers, for which tasks wait ------------------------------------------------


def with_waiting_mail(known, **more):
    empty = ["mail", "mail+sms"]
    stranded = {each.group: ["mail"] for each in known if each.group in empty}
    return replace(standing(known, empty=empty), stranded=stranded, **more)


@pytest.mark.parametrize("group", [None, "mail"])
def test_a_release_that_has_not_appeared_is_suspect_while_tasks_wait_for_it(group):
    known = [had(1, group="mail")]
    assert not standing(known, empty=["mail"]).absence("it is so", group=group).is_suspect
    absence = with_waiting_mail(known).absence("it is so", group=group)
    assert absence.is_suspect
    assert absence.reason.endswith("no worker takes the tasks in mail")


def test_only_the_group_for_which_tasks_wait_is_suspect():
    known = with_waiting_mail(BEHIND)
    assert known.judgement("v2", group="mail").is_suspect
    assert known.judgement("v2", group="celery").verdict == "good"
    assert not known.absence("it is so", group="celery").is_suspect


WOKEN = had(2, "unknown", "mial")
WAITING = {
    "it was scaled to zero long before": (BEHIND, 200.0 - READER_DUE_S - 1, "good"),
    "it has lost its workers during the rollout": (BEHIND, 205.0, "pending"),
    "a new group gets no task": ([*BEHIND, WOKEN], 0.0, "pending"),
    "no group gets a task": ([had(1), had(2, "unknown"), had(1, group="mail")], 0.0, "pending"),
    "it has woken with fewer queues": (
        [had(1, group="mail+sms"), had(2, group="sms")],
        0,
        "pending",
    ),
    "an earlier release has dropped the queue": (
        [had(0, group="mail+sms"), had(1, group="sms"), had(0), had(2, "unknown")],
        0.0,
        "unknown",
    ),
    "the release has had no trial": (
        [had(1, group="mail"), had(2, "unknown", watch_s=0.0)],
        205.0,
        "unknown",
    ),
}


@pytest.mark.parametrize("name", WAITING)
def test_the_verdict_waits_for_a_group_whose_tasks_the_release_may_have_left(name):
    known, occupied_at, verdict = WAITING[name]
    judgement = with_waiting_mail(known, occupied_at={"mail": occupied_at}).judgement("v2")
    assert judgement.verdict == verdict
    assert ("no worker takes the tasks in mail" in judgement.reason) is (verdict == "pending")


# --- diagnoses without an end --------------------------------------------------------------------

LATE = Diagnosis(unknown=("the state of a broker (it took too long)",), is_whole=False)


@pytest.mark.parametrize(
    ("scope", "diagnoses", "verdict"),
    [
        (GroupScope(), [], "pending"),
        (GroupScope(), [LATE] * 4, "good"),
        (scope_of(), [LATE] * 4, "pending"),
        (scope_of(), [replace(LATE, basis=Basis(queues=2))] * 4, "good"),
        (GroupScope(unread=frozenset({"mail"})), [replace(STUCK, findings=())], "pending"),
    ],
)
def test_no_trial_passes_because_its_diagnosis_takes_too_long(scope, diagnoses, verdict):
    late = step(scope, diagnoses, 9999)
    assert (late.verdict, bool(late.waits_for)) == (verdict, verdict == "pending")
