"""The first cause of an incident, and the answer before a rule has enough evidence."""

import pytest

from cyme.models.inspection import RedisInfo
from cyme.models.limits import TaskLimit
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules import accounts
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import DueStep
from cyme.watching.diagnosis.rules.limits import with_limits
from cyme.watching.history.missing_periods import Outage, Reason, Span
from tests.rules.diagnosis.builders import (
    NOW,
    active,
    counted,
    down,
    facts,
    looks,
    reserved,
    rising,
    worker,
)
from tests.rules.diagnosis.shop import Shop
from tests.rules.diagnosis.test_deviations import Broker

USUAL = {"mail": 0.2}
ONE = TaskLimit(task="mail", at_once=1)


def standing(seconds, **more):
    """A worker has reserved a task, and has started none for some seconds."""
    done = {"done_lately": 60, "per_minute": 60.0, "oldest_s": seconds}
    return facts(
        worker("w1", reserved(), took_s=seconds, done_lately=60, **more),
        queue=done,
        progress=counted(ended_at=NOW - seconds),
    )


def behind(limit, run_s, in_use=1, counts=(10, 40, 70)):
    """A task has a place of a limit, and its worker has free slots."""
    holder = worker("w1", active(run_s), has={"slots": 3})
    return facts(holder, depth=0, usual_s=USUAL, limits=(rising(limit, in_use, counts),))


def due(seconds):
    step = DueStep(name="total", after="t1", after_name="part", app="shop", due_s=seconds)
    return facts(worker(), depth=0, due_steps=(step,))


@pytest.mark.parametrize(
    ("known", "missing"),
    [
        (standing(30.0), "whether orders has stopped (6 tasks wait, and none has ended for 30 s"),
        (behind(ONE, 30.0, counts=(15,)), "whether mail hangs (w1 has been running mail for 30 s"),
        (due(30.0), "whether a workflow goes on (total has been due for 30 s"),
    ],
)
def test_work_that_has_just_stopped_is_not_well(known, missing):
    found = diagnose(known)
    assert (found.stuck, found.is_whole) == (False, False)
    assert missing in " ".join(found.unknown)


def test_a_diagnosis_names_the_app_whose_step_will_soon_be_a_finding():
    assert diagnose(due(30.0)).late_steps_of == ("shop",)
    assert diagnose(due(8.0)).late_steps_of == diagnose(standing(30.0)).late_steps_of == ()


@pytest.mark.parametrize("known", [standing(8.0), behind(ONE, 8.0, counts=(15,)), due(8.0)])
def test_a_short_pause_is_well(known):
    assert diagnose(known).verdict(has_muted=False).startswith("All is well.")


def test_a_task_that_hangs_in_the_place_of_a_limit_is_the_cause_and_not_the_limit():
    known = behind(ONE, 100.0)
    found = with_limits(diagnose(known), [rising(ONE, 1, counts=(70,))])
    assert [(it.cause, it.command) for it in found.findings] == [
        (Cause.TASK_HANGS, "cyme stack t1")
    ]
    assert "no fault" not in " ".join(found.ruled_out)


@pytest.mark.parametrize("limit", [replace(ONE, at_once=5), TaskLimit(task="mail", rate="1/m")])
def test_a_long_task_does_not_explain_a_limit_that_has_other_places(limit):
    assert diagnose(behind(limit, 100.0)).findings[0].cause is Cause.LIMIT_TOO_LOW


def test_a_pool_that_starts_nothing_is_one_finding():
    stalled = worker("w1", reserved(), took_s=100.0)
    known = facts(stalled, depth=200, usual_s=USUAL, queue={"is_growing": True})
    assert [each.cause for each in diagnose(known).findings] == [Cause.SLOTS_UNUSED]


def test_a_worker_that_starts_after_failures_is_reported_with_them():
    again = down(InstanceState.STARTING, failures=5, failure="it was ended by signal 9")
    (found,) = diagnose(facts(replace(again, state_s=30.0))).findings
    assert "w1 is starting again after it has failed: it was ended by signal 9." in found.reason


def test_a_usual_time_below_a_second_is_not_shown_as_zero():
    assert "usually 0.2 s" in diagnose(behind(ONE, 700.0)).findings[0].evidence[0].text


def test_a_pool_that_pauses_between_tasks_is_found_from_the_time_in_its_slots():
    shop = Shop().flow("mail", 1, 0.02).flow("order", 2, 0.2).run(60)
    for _ in range(6):
        shop.workers[0].takes = True
        shop.run(1).workers[0].takes = False
        shop.run(9)
    assert "its pool is idle between them" in shop.looks[-1].summary
    assert Cause.SLOTS_UNUSED not in ",".join(Shop().flow("mail", 3, 1).run(120).story())


@pytest.mark.parametrize(("back_s", "is_found"), [(4.0, False), (40.0, True)])
def test_a_worker_has_time_to_connect_again_after_an_outage(back_s, is_found):
    known = facts(worker(answers=False, took_s=60.0), queue={"depth_before": 5})
    outage = Span(NOW - back_s - 7.0, NOW - back_s, Reason.NOT_RECORDED)
    found = diagnose(replace(known, dropped=(outage,))).findings
    assert (Cause.INSTANCE_NOT_RUNNING in [each.cause for each in found]) is is_found


@pytest.mark.parametrize(
    ("state", "gap", "is_found"),
    [
        (InstanceState.UNKNOWN, {"outage": Outage(NOW - 9, "closed")}, False),
        (InstanceState.UNKNOWN, {"dropped": (Span(NOW - 9, NOW, Reason.NOT_RECORDED),)}, False),
        (InstanceState.UNKNOWN, {"outage": Outage(NOW - 9, "denied", is_refused=True)}, True),
        (InstanceState.BACKOFF, {"outage": Outage(NOW - 9, "closed")}, True),
    ],
)
def test_an_instance_is_not_blamed_for_the_outage_that_has_just_ended(state, gap, is_found):
    found = diagnose(replace(facts(down(state)), **gap)).findings
    assert (Cause.INSTANCE_NOT_RUNNING in [each.cause for each in found]) is is_found


@pytest.mark.parametrize(
    ("depths", "took_s", "is_found"),
    [((0, 9, 9, 30), 50.0, True), ((9, 40, 20, 30), 50.0, False), ((0, 9, 9, 30), None, False)],
)
def test_a_worker_whose_events_have_stopped_too_is_still_frozen(depths, took_s, is_found):
    frozen = worker("w1", active(50.0), answers=False, is_heard=False, took_s=took_s, slots=20)
    known = facts(frozen, depth=30, queue={"depth_before": 30})
    polled = list(zip((45.0, 30.0, 15.0, 0.0), depths, strict=True))
    found = diagnose(replace(known, progress=accounts.by_queue(known, (), lambda _: polled)))
    assert ("w1 does not answer, and takes no tasks" in found.summary) is is_found
    assert all("running mail for 50 s" in each.evidence[0].text for each in found.findings)


def test_a_task_that_came_at_fixed_intervals_is_missed_for_a_while():
    shop = Shop().flow("mail", 1, 0.1).every("sync", 5, 0.2).run(60)
    shop.schedules.clear()
    found = shop.run(40).looks[-1]
    assert found.verdict(has_muted=False).startswith("Nothing is stuck, but 1 periodic task stop")
    assert "timer of sync has stopped (the task came every 5 s, and last 40 s" in found.unknown[0]
    assert shop.run(640, 100).looks[-1].verdict(has_muted=False).startswith("All is well.")


def test_a_batch_that_has_drained_at_an_even_pace_is_not_missed():
    shop = Shop(slots=1)
    shop.send("video", 5, times=12)
    assert all(it.verdict(has_muted=False).startswith("All is well.") for it in shop.run(120).looks)


def test_the_command_for_rejected_tasks_shows_one_because_no_list_of_failures_has_them():
    broker = Broker().run("FFF")
    broker.add_event("rejected", "t2")
    assert [each.command for each in broker.findings()] == ["cyme describe task t2"]


@pytest.mark.parametrize(
    ("flushes", "received", "is_found"),
    [((0, 0, 0, 1), 20, True), ((0, 0, 0, 0), 20, False), ((0, 0, 0, 1), 290, False),
     ((0, 1, 1, 1), 20, False)],
    ids=["a flush", "a purge", "a flush of another database", "an earlier flush"],
)  # fmt: skip
def test_tasks_that_go_with_a_flush_are_lost(flushes, received, is_found):
    drops = looks(*(RedisInfo(flushes=each) for each in flushes))
    known = facts(worker(), depth=0, drops=drops)
    tasks = [SeenTask("t", TaskEventKind.SUCCEEDED, received_at=NOW - 15)] * received
    polled = [(30.0, 310), (20.0, 300), (10.0, 0)]
    progress = accounts.by_queue(known, tasks, lambda _: polled, known_s=100.0)
    assert ("FLUSHDB" in diagnose(replace(known, progress=progress)).summary) is is_found


def test_slots_that_a_worker_leaves_unused_are_not_called_busy():
    half = worker("w1", active(50.0), reserved(), has={"slots": 2}, took_s=50.0)
    known = facts(half, depth=200, usual_s=USUAL, queue={"is_growing": True})
    assert [each.cause for each in diagnose(known).findings] == [Cause.SLOTS_UNUSED]
