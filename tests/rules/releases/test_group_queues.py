"""A rollout fails for what its code has caused, and not for what its platform or others do."""

import pytest

from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis
from cyme.watching.ledger.task_stats import Send
from cyme.watching.releases.rules.attached_trial import as_release, next_step
from cyme.watching.releases.rules.blame import Health, health_of_group
from cyme.watching.releases.rules.errors import ErrorVerdict
from cyme.watching.releases.rules.group_queues import READER_DUE_S, QueueUse
from cyme.watching.releases.rules.work import WorkChange, WorkVerdict
from tests.rules.releases.test_attached import BUSY, NEW, OLD, ON_TRIAL, TRIAL, pod
from tests.rules.releases.test_blame import GAP, found

SENT_AT = 205.0
DUE_AT = SENT_AT + READER_DUE_S
SENDS = {Send("mailz", NEW.node, "v2"): SENT_AT}
USE = QueueUse(
    workers=[OLD, NEW],
    groups={"celery": ("celery",)},
    foreign=set(),
    sends=SENDS,
    failed={"v0"},
    watched_since=0,
)
WAITING = Diagnosis(backlogs=(("mailz", 2),))
UNREAD = replace(found(since=210.0), backlogs=WAITING.backlogs)
LOSS = WorkChange(text="pay sends none", is_certain=True, missing="mail")
LOSING = replace(BUSY, errors=ErrorVerdict(work=WorkVerdict((LOSS,))))


def health(diagnoses, now=DUE_AT, tasks=BUSY, **changes):
    scope = replace(USE, **changes).scope_of(TRIAL, now)
    return health_of_group(as_release(TRIAL, ON_TRIAL), diagnoses, tasks, scope)


def step(diagnoses, now=DUE_AT, **changes):
    result = health(diagnoses, now, **changes)
    return next_step(TRIAL, ON_TRIAL, [NEW], BUSY, result, watched_s=now - 200, now=now)


def test_a_new_queue_fails_a_rollout_once_its_worker_is_overdue():
    early = step([UNREAD] * 2, DUE_AT - 1)
    assert (early.verdict, early.waits_for) == ("pending", "no worker consumes from mailz yet")
    assert step([UNREAD], SENT_AT).waits_for == early.waits_for
    late = step([UNREAD] * 2)
    assert (late.verdict, late.reason) == ("failed", "It is stuck. That began with release 2 (v2)")


EXCUSES = {
    "its worker has come": {"workers": [NEW, pod("v2", 230, group="m", queues=("mailz",))]},
    "its group is scaled to zero": {"groups": {"m": ("mailz",)}},
    "another app reads it": {"foreign": {"mailz"}},
    "all its workers were stopped": {"workers": [pod("v2", queues=("mailz",), ended_at=201)]},
    "earlier code sends to it": {"sends": SENDS | {Send("mailz", NEW.node, "v1"): 150.0}},
    "another group sends to it": {"sends": {Send("mailz", "other@pod", "v2"): SENT_AT}},
    "the watch is too young to know": {"watched_since": 190.0},
}


@pytest.mark.parametrize("changes", EXCUSES.values(), ids=EXCUSES)
def test_another_queue_without_a_worker_is_only_named(changes):
    result = step([UNREAD] * 2, **changes)
    assert result.verdict == "good"
    assert result.reason.endswith("a finding has opened meanwhile: It is stuck")


@pytest.mark.parametrize("diagnosis", [found(since=150.0), found(since=210.0, app="other")])
def test_a_finding_from_before_or_of_another_app_means_nothing(diagnosis):
    assert health([replace(WAITING, findings=diagnosis.findings)] * 2) == Health(
        waiting=2, filled_queues=frozenset({"mailz"})
    )


def test_an_outage_only_gives_the_platform_its_time_again():
    outage = {"watched_since": 250.0, "sends": SENDS | {Send("celery", OLD.node, "v1"): 100.0}}
    assert step([UNREAD] * 2, **outage).verdict == "pending"
    assert step([UNREAD] * 2, 250.0 + READER_DUE_S, **outage).verdict == "failed"


def test_a_failed_release_does_not_excuse_the_next():
    assert health([UNREAD] * 2, sends=SENDS | {Send("mailz", "v0@pod", "v0"): 50.0}).fault


@pytest.mark.parametrize(("ended_at", "verdict"), [(SENT_AT, "failed"), (SENT_AT + 1, "pending")])
def test_a_group_answers_for_a_queue_that_it_has_left(ended_at, verdict):
    old = pod("v1", 100, queues=("celery", "mailz"), ended_at=ended_at)
    assert step([UNREAD] * 2, workers=[old, NEW], sends={}).verdict == verdict


def test_waiting_tasks_without_a_finding_keep_a_rollout_pending():
    assert step([WAITING]).verdict == "pending"
    late = step([WAITING], now=500.0)
    assert (late.verdict, late.waits_for) == ("pending", "no worker consumes from mailz yet")
    assert step([Diagnosis()]).verdict == "good"


def test_a_gap_delays_a_rollout_only_after_a_sign():
    assert health([GAP]).is_unsettled
    assert health([GAP], tasks=LOSING, sends={}).is_unsettled
    assert not health([GAP], sends={}).is_unsettled


@pytest.mark.parametrize(
    ("cause", "nodes", "tasks", "fails"),
    [
        (Cause.TASK_NOT_REGISTERED, (NEW.node,), "ab", True),
        (Cause.TASK_NOT_REGISTERED, (NEW.node,), "a", False),
        (Cause.TASK_NOT_REGISTERED, (NEW.node, OLD.node), "ab", False),
        (Cause.TASK_NOT_REGISTERED, (), "ab", False),
        (Cause.WORKER_RESTARTS, (NEW.node,), "", False),
        (Cause.NO_PROGRESS, (NEW.node,), "", False),
    ],
)
def test_a_finding_counts_if_only_the_new_code_explains_it(cause, nodes, tasks, fails):
    diagnosis = found(cause, since=210.0, instances=nodes, tasks=tuple(tasks))
    assert bool(health([diagnosis] * 2).fault) is fails


def test_tasks_in_another_place_count_if_the_new_workers_miss_some():
    diagnoses = [found(Cause.SENT_ELSEWHERE, since=210.0, queue="celery")] * 2
    assert health(diagnoses, tasks=LOSING).fault
    assert not health(diagnoses).fault


def test_the_backlog_of_another_app_does_not_count():
    backlogs = ("celery", 1), ("mailz", 2), ("of-other-app", 90)
    assert health([Diagnosis(depth=80, reserved=13, backlogs=backlogs)]).waiting == 3
