"""The problems of a worker that Cyme does not manage are put into sentences."""

import pytest

from cyme.models.inspection import HeldTask
from cyme.models.limit_warnings import ignoring_limits
from cyme.models.running_workers import RUNNING_MAX, Presence, RunningWorker, reads_pauses
from cyme.values import replace


def worker(state=Presence.RUNNING, **fields):
    return RunningWorker(node="celery@box", broker="redis://", state=state, seen_at=0.0, **fields)


def announcing(app="", additions=()):
    return worker(announced_app=app, additions=tuple(additions))


def test_a_worker_on_its_own_queues_has_no_problem():
    assert worker(queues=("mail",), sends_events=False).problems == ()
    assert worker().answers


def test_discarded_messages_come_first_and_are_not_counted_as_failed_runs():
    old = worker(
        failures={"ValueError": 1, "DecodeError": 1, "NotRegistered": 400},
        shared_queues=("orders",),
        missing_tasks=tuple("abcdefg"),
    )
    assert old.problems == (
        "It discarded 401 messages (NotRegistered, DecodeError).",
        (
            "It consumes from orders and discards the tasks that it has not registered: "
            "a, b, c, d, e and 2 more."
        ),
        "1 task failed on it (ValueError).",
    )


def test_the_limits_of_the_survey_are_named():
    assert "does not answer" in worker(Presence.SILENT).problems[0]
    assert "still loading" in worker(Presence.SILENT, is_unasked=True).problems[0]
    assert "no task events" in worker(shared_queues=("a",), sends_events=False).problems[0]


def test_workers_that_ignore_a_limit_are_named_by_reason():
    both = frozenset({"limits", "rules"})
    workers = {
        "a": announcing(),
        "b": announcing("shop", additions=both - {"rules"}),
        "c": announcing(additions=both),
        "d": announcing("shop", additions=both),
        "e": announcing(),
    }
    named = [each.partition(" ignore")[0] for each in ignoring_limits("shop", workers)]
    assert named == ["a and e", "b", "c"]
    assert ignoring_limits("watched", {"c": workers["c"]}) == []


def test_a_worker_may_serve_the_limits_of_its_app_in_its_queues():
    new = RunningWorker(node="a", broker="", state=Presence.SILENT, seen_at=0, is_watched=True)
    plain, gone = replace(new, queues=("q",)), replace(new, state=Presence.GONE)
    own = replace(plain, announced_app="shop", additions=("limits", "rules"))
    assert [it for it in (new, plain, gone, own) if it.may_serve_limits("shop", "q")] == [new, own]
    assert not own.may_serve_limits("mail", "q")
    assert not own.may_serve_limits("shop", "other")


def test_a_worker_that_only_keeps_failed_tasks_is_not_attached():
    keeping, attached = (
        RunningWorker(node="w", broker="", state=Presence.RUNNING, seen_at=0.0, additions=each)
        for each in (("failed-tasks",), ("failed-tasks", "probes"))
    )
    assert (keeping.is_attached, attached.is_attached) == (False, True)


def test_a_worker_reads_the_pauses_of_its_own_app_with_both_additions():
    both = frozenset({"pause", "rules"})
    assert reads_pauses("shop", announcing("shop", additions=both))
    assert reads_pauses("watched", announcing(additions=both))
    assert not reads_pauses("shop", announcing(additions=both))
    assert not reads_pauses("shop", announcing("shop", additions=both - {"pause"}))
    assert not reads_pauses("shop", announcing("shop", additions=both - {"rules"}))


def test_a_list_has_a_few_tasks_of_a_running_worker_and_less_of_an_ended_one():
    tasks = tuple(HeldTask(uuid=str(number), name="mail") for number in range(RUNNING_MAX + 1))
    busy = worker(running=tasks, registered=("mail",), queues=("mails",), app="shop")
    assert busy.in_brief() == replace(busy, running=tasks[:-1], registered=())
    assert replace(busy, state=Presence.GONE).in_brief() == worker(Presence.GONE, app="shop")


def test_a_worker_is_online_if_it_answers_or_sends_events():
    assert worker().is_online
    assert worker(Presence.SILENT, active=0).is_online
    assert not worker(Presence.SILENT).is_online
    assert not worker(Presence.GONE, active=0).is_online


def test_a_list_knows_that_a_worker_which_is_gone_was_attached():
    assert worker(Presence.GONE, is_identified=True).in_brief().is_attached


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"state": Presence.SILENT, "queues": ("mail",)}, "It does not answer."),
        ({"missing_additions": ("limits",)}, "It lacks the addition limits."),
        (
            {"expected_app": "shop"},
            "Its CYME_APP is not shop, so it ignores the limits of that app.",
        ),
    ],
)
def test_each_problem_of_a_worker_is_one_sentence(fields, problem):
    assert worker(**fields).problems == (problem,)
