"""Which tasks are worth a question."""

import pytest

from cyme.watching.settling.rules import doubts
from cyme.watching.settling.rules.doubts import OVERDUE_S, PAUSE_S_MAX
from tests.rules.settling.scene import SILENCE_S, Scene


def is_in_doubt(scene, **signs):
    return doubts.is_in_doubt(scene.quiet(), scene.signs(**signs))


@pytest.mark.parametrize(
    "scene",
    [
        Scene().start().beat(1, 3600),
        Scene().report("received").start(uuid="v").beat(1, 3600),
        Scene().report("received", has_eta=True, eta=Scene().now + 7200).beat(0, 3600),
        Scene().report("received", "parked").beat(0, 3600),
        Scene().report("sent").wait(OVERDUE_S),
        Scene(beats=False).start().wait(OVERDUE_S),
        Scene().start().wait(9).report("lost").wait(60),
    ],
    ids=["runs", "behind another", "countdown", "limit", "just sent", "no heartbeats", "lost"],
)
def test_a_task_that_simply_runs_or_waits_raises_no_question(scene):
    assert not is_in_doubt(scene)


@pytest.mark.parametrize(
    "scene",
    [
        Scene().start().start(uuid="v").beat(1, 3),
        Scene().start().gap().beat(1, 1),
        Scene().start().beat(1, 3, is_start=True),
        Scene().start().beat(None, ignored="u"),
        Scene().report("received").beat(0, OVERDUE_S + 1),
        Scene().report("sent").wait(OVERDUE_S + 1),
        Scene(beats=False).start().wait(OVERDUE_S + 1),
        Scene().start().wait(9).report("lost").beat(1, 5),
    ],
    ids=["fewer", "gap", "reconnect", "ignore", "idle", "overdue", "no heartbeats", "returned"],
)
def test_a_sign_against_the_state_of_a_task_raises_a_question(scene):
    assert is_in_doubt(scene)


def test_an_answer_ends_the_doubt_of_a_gap():
    scene = Scene().start().gap().beat(1, 1)
    scene.listed_at = scene.now
    assert not is_in_doubt(scene)


def test_the_queue_decides_about_a_waiting_task():
    scene = Scene().report("sent").wait(5)
    purged = {"purged_at": {"orders": scene.now}}
    assert is_in_doubt(scene, **purged)
    assert not is_in_doubt(scene.wait(3600), filled={"orders"}, **purged)


def test_only_a_task_that_a_worker_has_can_lose_it():
    for kind, has_lost in (("started", True), ("retried", False)):
        scene = Scene().report(kind).beat(1, 1).wait(SILENCE_S)
        assert doubts.has_lost_its_worker(scene.quiet(), scene.signs()) is has_lost


def test_the_pause_grows_with_the_silence_of_a_task():
    scene = Scene().start()
    pauses_s = [doubts.pause_s(scene.quiet().task, scene.now + each) for each in (40, 80, 9000)]
    assert pauses_s == [40, 80, PAUSE_S_MAX]


def countdown(in_s=7200):
    return Scene().report("received", has_eta=True, eta=Scene().now + in_s)


@pytest.mark.parametrize(
    ("scene", "is_left_alone"),
    [
        (countdown().beat(0, 3600), True),
        (countdown(60).beat(0, 3600), False),
        (countdown().gap().beat(0, 5), False),
        (countdown().beat(0, 5, is_start=True), False),
        (countdown().beat(0, 5, online=False), False),
        (countdown().beat(0, 5).wait(SILENCE_S + 1), False),
        (Scene().start().beat(1, 5), False),
    ],
    ids=["waits", "overdue", "gap", "reconnect", "shutdown", "silence", "runs"],
)
def test_a_countdown_needs_no_look_while_nothing_speaks_against_it(scene, is_left_alone):
    held, signs = scene.quiet(), scene.signs()
    worker = signs.workers[held.task.worker_id]
    since = max(signs.missed_at, worker.began_at)
    is_steady = doubts.is_steady(worker, signs.now)
    assert (is_steady and doubts.counts_down(held.task, since, signs.now)) == is_left_alone
    if is_left_alone:
        assert not doubts.is_in_doubt(held, signs)
        assert not doubts.has_lost_its_worker(held, signs)
