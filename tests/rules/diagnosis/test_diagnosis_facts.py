"""What events and logs tell for a diagnosis, and how it reads."""

import pytest

from cyme.base.text.words import counted, did_you_mean, duration, listed
from cyme.models.inspection import DeliveredTask, HeldTask, Holding, WorkerAnswer
from cyme.models.stacks import StackFrame, Thread
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.rules.consuming import slips
from cyme.watching.diagnosis.rules.seen import losses_in, stranded, timeouts_in, troubled
from cyme.watching.diagnosis.rules.task_states import over, unlocated
from cyme.watching.ledger.recent_tasks import RecentTasks
from cyme.watching.ledger.seen_workers import per_minute, workers_seen
from cyme.watching.running_tasks.worker_tasks import TaskNow, worker_tasks

NOW = 1000.0
NODE = "w1@b1"

RABBITMQ = (
    "[2026-12-21 10:00:0{0},123: CRITICAL/MainProcess] PreconditionFailed(406, "
    "'PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out.')"
)
KILLED = "Process 'ForkPoolWorker-1' pid:12 exited with 'signal 9 (SIGKILL)'"


def heard(*events):
    """Return the tasks that events tell of: a kind, an id, a moment, and what else it has."""
    tasks = RecentTasks()
    for kind, uuid, at, *more in events:
        tasks.take(TaskEvent(TaskEventKind(kind), uuid, NODE, at, **(more[0] if more else {})))
    return tasks.newest(lambda _: True, 100)


def test_events_show_what_a_worker_holds_has_taken_and_has_done():
    seen = workers_seen(
        heard(
            ("received", "a", 900.0, {"name": "mail"}),
            ("started", "a", 950.0),
            ("received", "b", 960.0, {"name": "mail", "queue": "orders"}),
            ("received", "c", 970.0, {"queue": "orders"}),
            ("succeeded", "c", 980.0),
            ("succeeded", "d", 900.0),
        ),
        NOW,
    )[NODE]
    assert {each.uuid: each.holding for each in seen.tasks} == {
        "a": Holding.ACTIVE,
        "b": Holding.RESERVED,
    }
    assert seen.took_at == 970.0
    assert seen.done_of("orders") == [980.0]
    assert seen.done_of("mails") == []


def test_what_was_done_lately_shows_what_is_done_in_a_minute():
    assert per_minute([], NOW) == 0.0
    assert per_minute([980.0, 985.0, 999.0], NOW) == 9.0
    assert per_minute([999.9], NOW) == 60.0


def test_a_task_that_comes_again_is_counted_and_one_that_is_tried_again_is_not():
    tasks = heard(
        *(("received", "deadly", 900.0 + number, {"name": "mail"}) for number in range(3)),
        ("received", "retried", 900.0, {"retries": 0}),
        ("retried", "retried", 901.0, {"retries": 0}),
        ("received", "retried", 902.0, {"retries": 1}),
    )
    (found,) = troubled(tasks, NOW)
    assert (found.uuid, found.name, found.instance, found.deliveries) == ("deadly", "mail", "w1", 3)


def test_a_task_that_was_given_back_as_its_process_was_killed_is_in_trouble_too():
    again = (("received", 900.0), ("rejected", 901.0), ("received", 902.0), ("rejected", 903.0))
    (found,) = troubled(heard(*((kind, "a", at) for kind, at in again)), NOW)
    assert found.deliveries == 2


def test_a_task_is_stranded_that_its_worker_left_behind_and_the_broker_has_not_given_back():
    tasks = heard(
        ("received", "left", 900.0),
        ("requeued", "left", 950.0),
        ("received", "held", 900.0),
        ("received", "back", 900.0),
        ("requeued", "back", 950.0),
    )
    delivered = [
        DeliveredTask(uuid=uuid, name="mail", queue="orders", delivered_at=900.0)
        for uuid in ("left", "held", "unknown")
    ]
    (found,) = stranded(delivered, tasks, NOW)
    assert (found.uuid, found.instance, found.queue, found.at_s) == ("left", "w1", "orders", 100.0)


def test_the_broker_or_an_event_shows_a_task_that_has_killed_three_workers():
    tasks = heard(
        ("requeued", "reported", 950.0, {"returned": "it ended", "deaths": 3}),
        ("requeued", "twice", 950.0, {"returned": "it ended", "deaths": 2}),
    )
    shown = DeliveredTask(
        uuid="shown", name="mail", queue="orders", delivered_at=900.0, deaths=3, dead_node="w2@b1"
    )
    found = [(each.uuid, each.instance, each.deaths) for each in stranded([shown], tasks, NOW)]
    assert found == [("reported", "w1", 3), ("shown", "w2", 3)]


def test_logs_show_ended_deliveries_once_and_of_killed_processes():
    assert timeouts_in("\n".join([RABBITMQ.format(1), RABBITMQ.format(1), RABBITMQ.format(2)])) == 2
    assert losses_in(f"{KILLED}\nfine\n{KILLED}") == 2
    assert timeouts_in("fine") == losses_in("fine") == 0


@pytest.mark.parametrize(
    ("name", "others"),
    [
        ("orders", ["order", "Orders", "celery"]),
        ("e-mail", ["e-mails", "E-mail", "e_mail", "celery"]),
        ("celery", ["celerys", "Celery"]),
    ],
)
def test_names_that_somebody_may_have_written_instead(name, others):
    assert slips(name) == others


def test_what_a_worker_runs_is_compared_with_what_is_usual():
    answer = WorkerAnswer(
        slots=2,
        reserved=1,
        tasks=(
            HeldTask(uuid="b", name="mail", holding=Holding.RESERVED),
            HeldTask(uuid="a", name="mail", began_at=990.0, queue="orders"),
        ),
    )
    assert [each.uuid for each in answer.active] == ["a"]
    reported = worker_tasks("w1", "shop", answer, (), {"mail": 2.0}, NOW)
    assert reported.tasks[0] == TaskNow(
        uuid="a",
        name="mail",
        state=Holding.ACTIVE,
        queue="orders",
        since=990.0,
        runs_s=10.0,
        usual_s=2.0,
    )
    assert (reported.answers, reported.slots, reported.reserved, len(reported.tasks)) == (
        True,
        2,
        1,
        2,
    )


def test_a_thread_shows_whether_it_runs_a_task():
    calls = (
        StackFrame(function="mail", file="/srv/shop.py", line=3),
        StackFrame(function="trace_task", file="/lib/celery/app/trace.py", line=9),
    )
    assert Thread(frames=calls).runs_a_task
    assert not Thread(frames=calls[:1]).runs_a_task


def test_of_a_worker_that_is_silent_its_events_count():
    seen = (HeldTask(uuid="a", name="mail", began_at=990.0),)
    reported = worker_tasks("w1", "shop", None, seen, {}, NOW)
    assert (reported.answers, reported.slots, reported.reserved) == (False, None, 0)
    assert reported.tasks[0].runs_s == 10.0


def test_events_stand_in_for_a_list_that_an_answer_lacks():
    seen = (HeldTask(uuid="a", name="mail", holding=Holding.RESERVED),)
    answer = WorkerAnswer(missing=frozenset({Holding.RESERVED}))
    reported = worker_tasks("w1", "shop", answer, seen, {}, NOW)
    assert ([each.uuid for each in reported.tasks], reported.reserved) == (["a"], 1)


@pytest.mark.parametrize(
    ("task", "text"),
    [
        ({"state": "STARTED"}, ""),
        ({"state": "SUCCESS", "ended_at": 940.0}, "mail has succeeded on w1 60 s ago."),
        ({"state": "FAILURE", "exception": "OSError()"}, "mail has failed on w1: OSError()."),
        (
            {"state": "FAILURE", "exception": "Lost('(SIGKILL)')"},
            (
                "mail has failed on w1: Lost('(SIGKILL)'), possibly because the machine ran out of "
                "memory."
            ),
        ),
        ({"state": "REVOKED", "instance": None, "name": ""}, "The task was revoked."),
    ],
)
def test_what_became_of_a_task_that_is_over(task, text):
    known = {"uuid": "a", "name": "mail", "instance": "w1", **task}
    assert over(TaskSnapshot(**known), NOW) == text


def test_words():
    assert [duration(each) for each in (0.4, 45, 119, 125, 7200, 200_000)] == [
        *("0 s", "45 s", "119 s", "2 min", "2 h", "2 days")
    ]
    assert (counted(1, "task"), counted(0, "task")) == ("1 task", "0 tasks")
    assert listed([]) == ""
    assert listed(["a"]) == "a"
    assert listed(["a", "b", "c"]) == "a, b and c"
    assert listed(list("abcdefg")) == "a, b, c, d, e and 2 more"


@pytest.mark.parametrize(
    ("wrong", "meant"),
    [("i", "instances"), ("APPS", "apps"), ("isntances", "instances"), ("x", ""), ("", "")],
)
def test_a_beginning_suggests_what_begins_so(wrong, meant):
    hint = f" Did you mean {meant!r}?" if meant else ""
    assert did_you_mean(wrong, ["apps", "instances"]) == hint


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"state": "PENDING"}, "No worker has reported it."),
        ({"state": "PENDING", "worker": "w1@a"}, "It goes back from w1@a to the broker"),
        ({"state": "PENDING", "worker": "w1@a", "exception": "?"}, "It has ended, or the broker"),
        ({"state": "RETRY", "worker": "w1@a"}, "It asked for a retry on w1@a 9 s ago"),
        ({"state": "STARTED", "worker": "w1@a"}, "w1@a started it 9 s ago. Cyme cannot tell"),
        ({"state": "UNKNOWN", "exception": "it is so"}, "its outcome is unknown: it is so. Check"),
        (None, "Cyme has no record of it."),
    ],
)
def test_the_record_of_a_task_that_no_worker_lists_says_only_what_is_known(fields, words):
    task = fields and TaskSnapshot(uuid="t", at=1.0, **fields)
    assert words in ((task and over(task, 10.0)) or unlocated(task, 10.0))
