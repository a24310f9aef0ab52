import itertools

import msgspec
import pytest

from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.ledger import recent_tasks
from cyme.watching.ledger.recent_tasks import RecentTasks


def task_event(kind, at, uuid="u", node="w1@b1", **more):
    return TaskEvent(TaskEventKind(kind), uuid, node, at, **more)


SENT = task_event("sent", 1.5, node="cyme@b1", name="n", queue="q", url="http://h/", app="a")
RECEIVED = task_event("received", 1.0, name="n", retries=0)
STARTED = task_event("started", 2.0)
SUCCEEDED = task_event("succeeded", 3.0, runtime_s=0.5)
FAILED = task_event("failed", 3.0, exception="ValueError('x')")
RETRIED = task_event("retried", 3.0, exception="OSError()")


def seen(*events):
    recents = RecentTasks()
    for event in events:
        recents.take(event)
    return recents.find("u")


@pytest.mark.parametrize("sent_at", [1.5, 99.0], ids=["clocks agree", "the sender's is ahead"])
@pytest.mark.parametrize("order", list(itertools.permutations(range(4))))
def test_events_in_any_order_give_the_same(order, sent_at):
    events = [msgspec.structs.replace(SENT, at=sent_at), RECEIVED, STARTED, SUCCEEDED]
    snapshot = seen(*(events[index] for index in order)).snapshot()
    values = (snapshot.state, snapshot.name, snapshot.queue, snapshot.app, snapshot.url)
    assert values == ("SUCCESS", "n", "q", "a", "http://h/")
    assert (snapshot.worker, snapshot.sent_at) == ("w1@b1", sent_at)
    assert (snapshot.ended_at, snapshot.at) == (3.0, 3.0)


def test_a_task_that_was_sent_only_waits():
    snapshot = seen(SENT).snapshot()
    assert (snapshot.state, snapshot.worker, snapshot.at) == ("PENDING", "", 1.5)


def test_a_failure_shows_why_and_a_later_success_wipes_it():
    assert seen(STARTED, FAILED).snapshot().exception == "ValueError('x')"
    assert seen(STARTED, FAILED).snapshot().state == "FAILURE"
    assert seen(STARTED, FAILED, task_event("succeeded", 9.0)).snapshot().exception is None


def test_another_try_begins_anew():
    task = seen(RECEIVED, STARTED, RETRIED)
    assert (task.state, task.exception) == ("RETRY", "OSError()")
    task.take(task_event("received", 5.0, node="w2@b2", retries=1))
    snapshot = task.snapshot()
    assert (snapshot.state, snapshot.retries, snapshot.started_at) == ("RECEIVED", 1, None)


def test_of_two_actions_of_one_moment_the_graver_counts():
    started = task_event("started", 3.0)
    assert seen(SUCCEEDED, started).state == "SUCCESS"
    assert seen(started, SUCCEEDED).state == "SUCCESS"


@pytest.mark.parametrize("event", [SENT, RECEIVED, STARTED, SUCCEEDED, FAILED, RETRIED])
def test_what_comes_twice_is_reported_once(event):
    recents = RecentTasks()
    assert recents.take(event) is not None
    assert recents.take(event) is None
    assert len(recents) == 1


def test_an_end_that_differs_is_no_repetition():
    recents = RecentTasks()
    assert recents.take(SUCCEEDED) is not None
    assert recents.take(FAILED) is not None


def test_tasks_are_listed_the_latest_first_whether_they_are_over_or_not():
    recents = RecentTasks()
    for number, kind in enumerate(["started", "succeeded"] * 3):
        recents.take(task_event(kind, 1.0, f"u{number}"))
    listed = [task.uuid for task in recents.newest(lambda _: True, 4)]
    assert listed == ["u5", "u4", "u3", "u2"]
    assert [t.uuid for t in recents.newest(lambda t: t.state == "STARTED", 9)] == ["u4", "u2", "u0"]
    recents.take(task_event("started", 2.0, "u0"))
    assert recents.newest(lambda _: True, 1)[0].uuid == "u0"


def test_many_short_tasks_do_not_drive_out_a_long_one_and_the_room_is_bounded(monkeypatch):
    monkeypatch.setattr(recent_tasks, "OPEN_MAX", 3)
    monkeypatch.setattr(recent_tasks, "ENDED_MAX", 2)
    recents = RecentTasks()
    recents.take(task_event("started", 1.0, "long"))
    for number in range(100):
        recents.take(task_event("started", 1.0, f"u{number}"))
        recents.take(task_event("succeeded", 2.0, f"u{number}"))
    assert recents.find("long") is not None
    assert len(recents) == 3
    for number in range(100):
        recents.take(task_event("started", 3.0, f"o{number}"))
    assert len(recents) == 5
    assert recents.find("long") is recents.find("o96") is None
    assert recents.find("o97") is not None


def test_a_task_that_was_forgotten_is_not_found():
    recents = RecentTasks()
    recents.take(STARTED)
    recents.forget("u")
    assert recents.find("u") is None


def test_all_that_are_remembered_can_be_gone_through():
    recents = RecentTasks()
    recents.take(STARTED)
    recents.take(task_event("failed", 9.0, "v"))
    assert [(task.uuid, task.is_over) for task in recents] == [("u", False), ("v", True)]


def test_a_task_waits_until_it_is_started():
    assert seen(RECEIVED).snapshot().waited_s is None
    assert seen(RECEIVED, STARTED).snapshot().waited_s == 1.0
    assert seen(SENT, RECEIVED, STARTED).snapshot().waited_s == STARTED.at - SENT.at


def test_a_failed_task_that_was_sent_again_waits_until_a_worker_reports_it():
    recents = RecentTasks()
    recents.take(FAILED)
    recents.set_resent("u", 9.0)
    recents.set_resent("unknown", 9.0)
    waiting = recents.find("u").snapshot()
    assert (waiting.state, waiting.at) == ("PENDING", 9.0)
    assert waiting.exception is waiting.ended_at is None
    recents.set_resent("u", None)
    assert recents.find("u").snapshot().state == "FAILURE", "no queue took it"
    recents.set_resent("u", 9.0)
    recents.take(task_event("started", 10.0))
    again = recents.find("u").snapshot()
    assert (again.state, again.resent_at) == ("STARTED", 9.0)


def test_the_tasks_that_wait_again_are_listed_also_after_a_handover():
    recents, later = RecentTasks(), RecentTasks()
    for uuid in "uv":
        recents.take(task_event("failed", 3.0, uuid))
    recents.set_resent("u", 9.0)
    for task in recents:
        later.adopt(task)
    assert recents.waiting_again() == later.waiting_again() == [recents.find("u")]
    recents.take(task_event("started", 10.0))
    assert recents.waiting_again() == []


def test_the_group_of_a_task_is_known_from_its_start():
    assert seen(RECEIVED, task_event("started", 2.0, group="g"), SUCCEEDED).snapshot().group == "g"


def test_a_hard_time_limit_counts_once_for_each_try():
    recents = RecentTasks()
    failures = [
        task_event("failed", at, exception="TimeLimitExceeded(2)") for at in (3.0, 3.1, 9.0)
    ]
    events = (STARTED, *failures[:2], task_event("started", 7.0), failures[2])
    assert [recents.take(each) is not None for each in events] == [True, True, False, True, True]


def test_queued_tasks_are_evicted_first_down_to_half_of_the_room(monkeypatch):
    monkeypatch.setattr(recent_tasks, "OPEN_MAX", 4)
    recents = RecentTasks()
    for kind, uuids, left, has_overflowed in (
        ("started", "a", "a", False),
        ("sent", "12345", "a345", False),
        ("started", "b", "a45b", False),
        ("started", "c", "45bc", True),
    ):
        for uuid in uuids:
            recents.take(task_event(kind, 1.0, uuid))
        assert "".join(each.uuid for each in recents) == left
        assert recents.has_overflowed == has_overflowed
