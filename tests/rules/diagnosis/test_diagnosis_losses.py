"""Tasks that reach no worker or no slot, and brokers that run and refuse."""

import pytest

from cyme.errors import FailureKind
from cyme.models.broker import REDIS
from cyme.models.inspection import StrayQueue
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import BackendFault, TroubledTask
from cyme.watching.diagnosis.rules.seen import late_starts_in, lost, refused_in, unreceived
from cyme.watching.ledger.recent_tasks import RecentTasks
from tests.rules.diagnosis.builders import (
    NOW,
    active,
    down,
    facts,
    reserved,
    scheduled,
    troubled,
    worker,
)
from tests.rules.diagnosis.test_diagnosis_causes import idle, stranger

TO_EXCHANGE = {"unreceived": (TroubledTask(uuid="t9", name="mail"),), "known_tasks": {"mail"}}
TO_QUEUE = {"unreceived": (TroubledTask(uuid="t9", name="mail", queue="orders"),)}
DENIED = "ACCESS_REFUSED - access to exchange 'orders' in vhost '/' refused for user 'shop'"
PRIORITY = StrayQueue(
    name="orders", location="the priority list 'orders:5'", depth=3, task="mail", is_priority=True
)

EXPIRED = tuple(TroubledTask(uuid=each, name="mail", queue="orders", at_s=60) for each in "abc")
LOST = tuple(troubled(at_s=at_s) for at_s in (10.0, 30.0, 50.0))

STUCK = {
    "messages expire in their queue": (
        idle(queue={"ttl_s": 5.0}, unreceived=EXPIRED),
        Cause.TASKS_EXPIRED, "its x-message-ttl is 5 s",
    ),
    "a task that is acknowledged early gets its worker killed": (
        idle(down(InstanceState.BACKOFF, failures=4), lost=(*LOST, troubled(instance="w2"))),
        Cause.TASK_ENDS_WORKERS, "w1 has failed 3 times while it ran mail",
    ),
    "a route matches no binding": (
        idle(**TO_EXCHANGE), Cause.SENT_ELSEWHERE, "The route of mail leads to no queue",
    ),
    "a script consumes from the queue": (
        idle(queue={"consumers": 2}, **TO_QUEUE),
        Cause.UNMANAGED_WORKER, "A consumer that Cyme does not manage takes tasks from orders.",
    ),
    "a queue drops messages at its limit": (
        facts(worker("w1", active(1.0)), depth=18, queue={"length_max": 20}),
        Cause.QUEUE_FULL, "drops the oldest messages beyond its x-max-length of 20",
    ),
    "a queue of unmanaged workers rejects messages at its limit": (
        facts(depth=20, queue={"length_max": 20, "rejects": True, "consumers": 1}),
        Cause.QUEUE_FULL, "rejects new messages",
    ),
    "the processes of a pool start too slowly": (
        facts(worker("w1", reserved(), took_s=30.0, late_starts=9)),
        Cause.SLOTS_UNUSED, "Raise worker_proc_alive_timeout",
    ),
    "a pool takes no tasks": (
        idle(worker("w1", reserved(), took_s=30.0)), Cause.SLOTS_UNUSED, (
            "its pool does not accept them"
        ),
    ),
    "the user may not read the queue": (
        facts(worker(has={"queues": ()}, refused={"orders": DENIED}), queue={"consumers": 0}),
        Cause.NO_CONSUMER, f"RabbitMQ does not let w1 use the queue orders: {DENIED}.",
    ),
    "the sender has other priority steps": (
        idle(strays=(PRIORITY,), known_tasks={"mail"}), Cause.SENT_ELSEWHERE, "same priority_steps",
    ),
    "Redis is a replica": (
        facts(failure="READONLY", failure_kind=FailureKind.REPLICA),
        Cause.BROKER_AWAY, "is a read-only replica",
    ),
    "the broker refuses the login": (
        facts(failure="it refuses the login", failure_kind=FailureKind.WRONG_LOGIN),
        Cause.BROKER_AWAY, "Correct the password",
    ),
    "the result backend refuses the login": (
        idle(backends=(BackendFault(
            url="redis://r/1", fault="no", kind=FailureKind.WRONG_LOGIN,
            app="shop", instances=("w1",)
        ),)),
        Cause.RESULT_BACKEND_DOWN, "Correct its password, and restart the workers",
    ),
    "the result backend is full": (
        idle(backends=(BackendFault(
            url="redis://r/1", fault="no", kind=FailureKind.NO_MEMORY,
            app="shop", instances=("w1",)
        ),)),
        Cause.RESULT_BACKEND_DOWN, "Give it more memory, or shorten result_expires",
    ),
    "the key of the queue is no list": (
        facts(down(InstanceState.BACKOFF), depth=None,
              queue={"error": "WRONGTYPE Operation", "error_kind": FailureKind.KEY_TAKEN}),
        Cause.BROKER_AWAY, "The key of the queue orders in Redis is not a list",
    ),
    "an ETA lies beyond the visibility timeout": (
        idle(worker("w1", scheduled(8 * 3600.0)), kind=REDIS),
        Cause.VISIBILITY_TIMEOUT, "mail waits 8 h more for its ETA, and Redis will deliver it",
    ),
    "the first task of a name does not end": (
        facts(worker("w1", active(400.0))), Cause.SLOTS_BUSY, "'cyme stack t1' shows where",
    ),
}  # fmt: skip

WELL = {
    "messages have time left": idle(queue={"ttl_s": 3600.0}, unreceived=EXPIRED),
    "an operator ended the worker each time": idle(lost=LOST),
    "three tasks were lost at once": idle(worker(failures=3), lost=(troubled(),) * 3),
    "a task that was sent to an exchange may wait in a queue": facts(
        worker("w1", active(0.1)), **TO_EXCHANGE
    ),
    "an unmanaged worker may have run it": idle(unmanaged=stranger(), **TO_EXCHANGE),
    "it is a task of another application": idle(unreceived=TO_EXCHANGE["unreceived"]),
    "a queue was purged": idle(**TO_QUEUE),
    "a second consumer takes nothing": idle(queue={"consumers": 2}),
    "a queue is well below its limit": facts(worker("w1", active(1.0)), queue={"length_max": 20}),
    "a queue keeps the latest message": facts(
        worker("w1", active(1.0)), depth=1, queue={"length_max": 1}
    ),
    "a worker is between two tasks": idle(worker("w1", reserved(), took_s=90.0, done_lately=1)),
    "the end of a task is not reported yet": idle(
        worker("w1", reserved(), took_s=90.0, seen=(active(90.0),))
    ),
    "a worker has just taken a task": idle(worker("w1", reserved(), took_s=1.0)),
}


@pytest.mark.parametrize("name", STUCK)
def test_the_cause_is_named_first(name):
    known, cause, words = STUCK[name]
    first = diagnose(known).findings[0]
    assert (first.cause, words in f"{first.reason} {first.advice}") == (cause, True), first
    assert "does not answer" not in str(first.evidence)


@pytest.mark.parametrize("name", WELL)
def test_nothing_is_found(name):
    assert diagnose(WELL[name]).findings == ()


def test_a_frozen_worker_is_not_taken_for_an_unmanaged_consumer():
    found = diagnose(facts(down(InstanceState.UNRESPONSIVE), queue={"consumers": 1}))
    assert "orders has 1 consumer, perhaps w1" in found.ruled_out


def test_a_task_is_missed_only_if_it_is_due_and_no_event_was_lost():
    recents = RecentTasks()
    for uuid, ago_s in {"missed": 60, "new": 5, "old": 700, "later": 60, "taken": 60}.items():
        sent = TaskEvent(TaskEventKind.SENT, uuid, "web", NOW - ago_s, has_eta=uuid == "later")
        recents.take(sent)
    recents.take(TaskEvent(TaskEventKind.RECEIVED, "taken", "w1@b1", NOW - 59))
    assert [each.uuid for each in unreceived(recents, NOW, missed_at=0.0)] == ["missed"]
    assert unreceived(recents, NOW, missed_at=NOW - 50) == []


def test_a_log_shows_refused_queues_and_late_processes():
    log = f"""\
amqp.exceptions.NotFound: (404) NOT_FOUND - no queue 'other'
[19:45:00,689: ERROR/MainProcess] the queue orders cannot be declared and is left out
Traceback (most recent call last):
amqp.exceptions.AccessRefused: Queue.bind: (403) {DENIED}
[19:45:01,111: ERROR/MainProcess] Timed out waiting for UP message from <ForkProcess(1)>
"""
    assert (refused_in(log), late_starts_in(log)) == ({"orders": DENIED}, 1)


def test_a_lost_task_counts_until_one_of_its_name_succeeds():
    recents = RecentTasks()
    for uuid, kind in {"a": "lost", "b": "succeeded", "c": "lost", "d": "started"}.items():
        recents.take(TaskEvent(TaskEventKind(kind), uuid, "w1@b1", NOW, name="mail"))
    tasks = recents.newest(lambda _: True, 10)
    assert [each.uuid for each in lost(tasks, NOW + 60)] == ["c"]
    assert lost(tasks, NOW + 700) == []


@pytest.mark.parametrize(("deaths", "is_blamed"), [((1, 0), False), ((1, 1), True)])
def test_three_starts_blame_a_task_only_after_two_deaths(deaths, is_blamed):
    workers = (worker(f"w{at}", failures=count) for at, count in enumerate(deaths, 1))
    found = diagnose(facts(*workers, depth=0, tasks=(troubled(deliveries=3, starts=3),))).findings
    assert (Cause.TASK_ENDS_WORKERS in {each.cause for each in found}) == is_blamed


def test_a_task_that_waits_after_three_deaths_is_named_and_not_called_stranded():
    waiting = (troubled(queue="orders", at_s=600.0, deaths=3),)
    (found,) = diagnose(facts(worker(), depth=0, kind=REDIS, stranded=waiting)).findings
    assert (found.cause, found.tasks) == (Cause.TASK_ENDS_WORKERS, ("t9",))
    assert found.reason.endswith("ran the task mail; Redis delivers it again in 50 min.")
    elsewhere = (troubled(queue="other", deaths=3),)
    assert not diagnose(facts(worker(), depth=0, kind=REDIS, stranded=elsewhere)).findings


def test_a_worker_that_keeps_its_messages_may_exceed_the_visibility_timeout():
    def causes(**more):
        known = facts(worker("w1", scheduled(7200.0), **more), depth=0, kind=REDIS)
        return [each.cause for each in diagnose(known).findings]

    assert (causes(), causes(keeps_messages=True)) == ([Cause.VISIBILITY_TIMEOUT], [])


@pytest.mark.parametrize(
    ("is_watched", "slots", "seen", "is_found"),
    [
        (False, 1, {}, True),
        (True, 2, {}, False),
        (True, 1, {"depth": 500, "idle_s": 60.0}, False),
        (True, 2, {"depth": 500}, True),
        (True, 2, {"idle_s": 60.0}, True),
    ],
)
def test_a_busy_watched_worker_may_have_other_priorities(is_watched, slots, seen, is_found):
    busy = worker("w1", active(1.0), has={"slots": slots})
    busy = replace(busy, has_known_settings=not is_watched)
    known = idle(busy, strays=(replace(PRIORITY, **seen),), known_tasks={"mail"})
    causes = {each.cause for each in diagnose(known).findings}
    assert (Cause.SENT_ELSEWHERE in causes) is is_found
