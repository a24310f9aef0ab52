"""The difference between a worker's clock and the branch's."""

import pytest

from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.task_events import TaskEventKind, WorkerEvent
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.worker_clocks import WorkerClocks


def clocks_after(*late_s, every_s=5.0):
    clocks = WorkerClocks(10)
    for number, each in enumerate(late_s):
        clocks.note("w1", number * every_s - each, number * every_s)
    return clocks


@pytest.mark.parametrize(
    ("late_s", "behind_s"),
    [
        ((), 0),
        ((0.5, 0.5), 0),
        ((600,), 0),
        ((608, 600), 600),
        ((-600, -600), -600),
        ((0, 30, 20, 10), 0),  # a backlog of events drains
        ((600, 600, 700), 600),
        ((600, 600, 0), 0),  # the clock was corrected
    ],
)
def test_only_a_steady_difference_counts(late_s, behind_s):
    assert clocks_after(*late_s).behind_s("w1") == behind_s


def test_one_late_batch_is_no_difference():
    assert clocks_after(30, 30, 30, every_s=0.01).behind_s("w1") == 0


@pytest.mark.parametrize("by_s", [600, -600])
def test_times_are_converted_whichever_clock_the_sender_has(by_s):
    clocks, at = clocks_after(by_s, by_s), 1000 - by_s
    for sent_at in (None, 997, at - 3):
        task = SeenTask("t", TaskEventKind.STARTED, at, worker="w1", sent_at=sent_at, started_at=at)
        [it] = clocks.tasks([task])
        assert (it.sent_at, it.started_at, it.ended_at) == (sent_at and 997, 1000, None)
        assert task.started_at == at
    answer = WorkerAnswer(tasks=(HeldTask(uuid="t", name="mail", began_at=at),))
    answers = clocks.answers({"w1": answer, "w2": answer})
    assert [each.tasks[0].began_at for each in answers.values()] == [1000, at]


@pytest.mark.parametrize(
    ("late_s", "lasting"),
    [
        ((900, 900), {}),
        ((900, 900.5, 900), {"w1": 900}),
        ((-900, -900, -900), {"w1": -900}),
        ((300, 295, 290, 285, 280), {}),  # a long backlog drains
        ((900, 900, 900, 920), {"w1": 900}),  # one event is late
        ((900, 900, 900, 0), {}),
    ],
)
def test_only_a_difference_that_does_not_change_is_reported(late_s, lasting):
    assert clocks_after(*late_s).lasting() == lasting


def test_heartbeats_show_a_difference_that_the_times_of_events_have_lost():
    clocks = WorkerClocks(10)
    for now in range(15):
        clocks.note_worker(WorkerEvent("w1", now, True, period_s=1, moved_s=28_800), now)
        clocks.note_worker(WorkerEvent("w1", now, True, ignored="t"), now)
    assert (clocks.lasting(), clocks.behind_s("w1")) == ({"w1": 28_800}, 28_800)
    task = SeenTask("t", TaskEventKind.STARTED, 14, worker="w1", started_at=14)
    assert clocks.tasks([task])[0].started_at == 14
    clocks.note_worker(WorkerEvent("w1", 15, True, period_s=1), 15)
    assert (clocks.lasting(), clocks.behind_s("w1")) == ({}, 0)
