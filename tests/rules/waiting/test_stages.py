"""The unfinished tasks of a queue are listed once, and their counts agree with the list."""

from cyme.models.inspection import HeldTask, Holding, WorkerAnswer
from cyme.models.running_workers import RunningWorker
from cyme.models.tasks import WaitingTask
from cyme.watching.waiting.rules import (
    Stage,
    contents_of,
    part_at_broker,
    parts_at_worker,
)


def queued(*uuids, length=None, wanted=10):
    return part_at_broker(Stage.QUEUED, length, [WaitingTask(uuid=it) for it in uuids], wanted)


def held(uuid, holding=Holding.RESERVED, queue="mail", name="send", **more):
    return HeldTask(uuid=uuid, name=name, holding=holding, queue=queue, **more)


def at_worker(answer, seen=(), queues=("mail", "sms"), queue="mail"):
    worker = RunningWorker(node="w@a", queues=queues)
    return parts_at_worker(worker, queue, {"mail", "sms"}, answer=answer, seen=seen, now=100.0)


def listed(parts, most=10):
    return [(each.stage, each.uuid) for each in contents_of(parts, most).tasks]


def counts(parts, most=10):
    return {stage: it for stage, it in contents_of(parts, most).counts.items() if it != 0}


def test_a_queue_that_was_read_to_its_end_counts_what_it_lists():
    assert counts([queued("a", "b", length=7)]) == {"queued": 2}


def test_a_longer_queue_counts_its_length_and_never_less_than_it_lists():
    assert counts([queued("a", "b", length=71, wanted=2)]) == {"queued": 71}
    assert counts([queued("a", "b", length=1, wanted=2)]) == {"queued": 2}


def test_an_unknown_length_is_no_zero():
    assert counts([queued("a", wanted=1)]) == {"queued": None}
    assert counts([part_at_broker(Stage.LIMITED, None, None, 10)]) == {"limited": None}


def test_a_task_that_a_worker_took_meanwhile_is_listed_once():
    parts = [queued("a", "b", "", ""), *at_worker(WorkerAnswer(tasks=(held("a"),), reserved=1))]
    assert listed(parts) == [("reserved", "a"), ("queued", "b"), ("queued", ""), ("queued", "")]
    assert counts(parts) == {"reserved": 1, "queued": 3}


def test_the_longest_run_and_the_next_eta_come_first():
    tasks = (
        held("short", Holding.ACTIVE, began_at=99.0),
        held("long", Holding.ACTIVE, began_at=40.0),
        held("late", Holding.SCHEDULED, eta=900.0),
        held("soon", Holding.SCHEDULED, eta=200.0),
    )
    contents = contents_of(at_worker(WorkerAnswer(tasks=tasks, scheduled=2)), 1)
    assert [(it.uuid, it.runs_s) for it in contents.tasks] == [("long", 60.0), ("soon", None)]
    assert (contents.counts["running"], contents.counts["scheduled"]) == (2, 2)


def test_a_task_belongs_to_the_queue_of_its_event_or_its_key_or_to_the_first():
    tasks = (held("routed", queue="key"), held("own", queue="sms"), held("other", queue="key"))
    answer, seen = WorkerAnswer(tasks=tasks, reserved=3), [held("routed", queue="sms")]
    assert listed(at_worker(answer, seen)) == [("reserved", "other")]
    assert {uuid for _, uuid in listed(at_worker(answer, seen, queue="sms"))} == {"routed", "own"}


def test_a_worker_keeps_the_tasks_of_a_queue_that_is_paused():
    answer = WorkerAnswer(tasks=(held("a", Holding.SCHEDULED),), scheduled=1)
    assert listed(at_worker(answer, queues=("sms",))) == [("scheduled", "a")]


def test_the_rest_of_a_long_answer_is_counted_for_one_queue():
    answer = WorkerAnswer(tasks=(held("a", queue="sms"),), reserved=500)
    assert counts(at_worker(answer, queue="sms")) == {"reserved": 500}
    assert counts(at_worker(answer)) == {}


def test_events_give_the_order_and_stand_in_for_a_silent_worker():
    seen = [held("first"), held("second"), held("slow", name="rated"), held("gone")]
    answer = WorkerAnswer(
        tasks=(held("second"), held("first")), reserved=2, rate_limits={"rated": "1/m"}
    )
    assert [uuid for _, uuid in listed(at_worker(answer, seen))] == ["first", "second", "slow"]
    assert counts(at_worker(None, seen)) == {"reserved": 4}


def test_events_add_only_the_reserved_tasks_that_an_answer_lacks():
    answer = WorkerAnswer(tasks=(held("listed"),), reserved=1, rate_limits={"send": "1/s"})
    seen = [held("listed"), held("limited"), held("ended", Holding.ACTIVE)]
    assert listed(at_worker(answer, seen)) == [("reserved", "listed"), ("reserved", "limited")]


def test_a_countdown_that_a_worker_has_twice_after_an_outage_is_listed_and_counted_once():
    tasks = tuple(held(uuid, Holding.SCHEDULED) for uuid in "aba")
    parts = at_worker(WorkerAnswer(tasks=tasks, scheduled=3))
    assert listed(parts) == [("scheduled", "a"), ("scheduled", "b")]
    assert counts(parts) == {"scheduled": 2}
