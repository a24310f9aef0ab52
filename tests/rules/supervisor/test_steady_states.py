"""A decision that learns nothing new repeats no event and no command, and keeps its moments."""

from cyme.hosting.supervisor.rules import decide
from cyme.hosting.supervisor.rules.running import refusals
from cyme.hosting.supervisor.rules.state import AddConsumer, CancelConsumer, Leaving, Memory, Stop
from cyme.models.status import InstanceState
from cyme.models.workers import Report
from cyme.values import replace
from tests.rules.supervisor.walk import (
    DESIRED,
    OK,
    PROCESS,
    SOLO,
    UNWANTED,
    Walk,
    running,
    sees,
    wants,
)


def miss(walk, *moments):
    for at in moments:
        walk.see(sees(asked_at=at), at=at)


def ranking(*queues):
    return replace(wants(**dict.fromkeys(queues, "")), order=("dq.w", *queues))


def consuming(*queues):
    return Report(queues=frozenset({"dq.w", *queues}), order=("dq.w", *queues))


def test_a_stopping_worker_that_answers_a_fenced_branch_is_still_stopping():
    walk = running()
    walk.desired = UNWANTED
    walk.hear()
    walk.see(sees(fenced="it is cut off", report=OK, asked_at=110.0), at=110.0)
    assert walk.state is InstanceState.STOPPING


def test_the_wait_for_an_earlier_worker_is_reported_once():
    walk = Walk(UNWANTED, Memory(leaving=(Leaving(PROCESS, Stop(signal="TERM", since=0.0)),)))
    walk.see(at=1.0)
    assert walk.kinds == ["instance.stopping"]
    walk.see(at=2.0)
    assert (walk.kinds, walk.memory.since) == ([], 1.0)


def test_a_worker_is_unresponsive_since_its_third_missed_poll():
    walk = running()
    miss(walk, 101.0, 102.0, 103.0, 104.0)
    assert (walk.state, walk.memory.since) == (InstanceState.UNRESPONSIVE, 103.0)


def test_a_solo_worker_in_a_task_has_been_running_since_its_first_answer():
    walk = running(SOLO)
    miss(walk, 101.0, 102.0, 103.0, 104.0)
    assert (walk.state, walk.memory.since) == (InstanceState.RUNNING, 100.0)


def test_a_command_waits_for_the_one_in_progress():
    walk = running()
    walk.desired = wants(a="")
    assert walk.hear() == (AddConsumer("a"),)
    walk.desired = wants(a="", b="")
    assert walk.hear() == ()
    walk.commanded()
    assert walk.see(sees()) == (AddConsumer("b"),)


def test_a_refused_queue_does_not_put_those_behind_it_out_of_order():
    walk = running()
    walk.desired = ranking("a", "b")
    walk.take(decide.queue_refused(walk.desired, walk.memory, "a", "it differs"))
    assert walk.hear(consuming("b")) == ()


def test_a_queue_that_is_added_again_counts_only_at_its_new_place():
    walk = running()
    walk.desired = ranking("a", "b")
    assert walk.hear(consuming("b", "a")) == (CancelConsumer("b"), AddConsumer("b"))
    assert walk.memory.order == ("dq.w", "a", "b")


def test_a_queue_that_differs_is_no_trouble_once_the_worker_has_left_it():
    memory = decide.queue_differs(Memory(), "a", "it is not durable").memory
    assert (len(refusals(wants(a=""), memory)), refusals(DESIRED, memory)) == (1, [])
