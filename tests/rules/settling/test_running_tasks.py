"""What becomes of a task that a worker has reported."""

import json

import pytest

from cyme.models.inspection import TASKS_MAX, Holding
from cyme.models.task_events import Statement
from cyme.watching.ledger.heard_workers import WORKER_KEPT_S
from cyme.watching.settling.rules.inputs import QueueContent, Supervised
from cyme.watching.settling.rules.processes import FROZEN_S_MAX, ORDER_MARGIN_S, RECONNECT_S
from cyme.watching.settling.rules.verdicts import LONG_RUN_S
from tests.rules.settling.scene import NODE, SILENCE_S, Scene

FILLED = {"orders": QueueContent(is_empty=False)}


def running():
    """Return a scene whose worker has counted the task in a heartbeat."""
    return Scene().start().beat(1, after_s=3)


def died():
    return running().wait(SILENCE_S)


# --- a worker that runs ---------------------------------------------------------------------------


def test_a_task_stays_with_a_worker_that_lists_it():
    scene = running().gap().wait(600)
    assert scene.state(scene.answer("u")) == "stays"


@pytest.mark.parametrize("late", [False, True, None])
def test_a_task_that_its_worker_has_released_without_an_event_has_ended(late):
    scene = running()
    assert scene.state(scene.answer("other"), late=late, queues=FILLED) == "SILENT"
    assert not scene.verdict(scene.answer()).is_final


def test_a_cancelled_task_is_no_silent_end():
    scene = running()
    assert scene.state(scene.answer(), cancelled={"u"}) == "CANCELLED"


def test_a_task_that_has_raised_ignore_needs_no_answer():
    assert Scene().start().beat(None, ignored="u").wait(SILENCE_S).state() == "IGNORED"


@pytest.mark.parametrize(
    ("late", "queues", "state"),
    [(False, FILLED, "UNHEARD"), (True, FILLED, "may wait"), (None, FILLED, "may wait")],
)
def test_after_a_gap_only_an_early_acknowledgement_rules_the_broker_out(late, queues, state):
    scene = running().gap()
    assert scene.state(scene.answer(), late=late, queues=queues) == state
    assert scene.state(scene.answer(), late=late) == "UNHEARD"


def test_a_reconnect_of_the_worker_is_a_gap_too():
    scene = running().beat(0, after_s=5, is_start=True)
    assert scene.state(scene.answer()) == "UNHEARD"


def test_a_worker_whose_events_have_stopped_has_not_ended_a_task_silently():
    scene = running().wait(60)
    scene.listed_at = scene.now
    assert scene.wait(1).state() == "stays"
    assert scene.wait(SILENCE_S).state(scene.answer()) == "UNHEARD"
    assert scene.state() == "UNHEARD"


@pytest.mark.parametrize(
    ("answer", "more"),
    [
        ({"own_count": None}, {}),
        ({"missing": frozenset({Holding.ACTIVE})}, {}),
        ({"pid": 8}, {}),
        ({}, {"signs": {"shared": {NODE}}}),
        ({}, {"signs": {"delayed": {NODE}}}),
        ({}, {"is_broker_away": True}),
    ],
    ids=["no process", "no list", "namesake", "shared name", "events wait", "broker away"],
)
def test_an_answer_that_proves_nothing_changes_nothing(answer, more):
    scene = running()
    assert scene.state(scene.answer(**answer), **more) == "stays"


def test_a_list_that_was_cut_may_have_the_task():
    scene = running()
    assert scene.state(scene.answer(*map(str, range(TASKS_MAX)))) == "stays"


@pytest.mark.parametrize(
    ("answer", "state"),
    [
        ({}, "UNHEARD"),
        ({"scheduled": 1}, "stays"),
        ({"rate_limits": {"pay": "1/m"}}, "stays"),
        ({"missing": frozenset({Holding.SCHEDULED})}, "stays"),
    ],
)
def test_a_reserved_task_may_be_missing_from_an_answer(answer, state):
    scene = Scene().report("received").beat(0, after_s=3)
    assert scene.state(scene.answer(**answer)) == state


def test_a_task_that_another_worker_has_is_not_over():
    scene = running().gap()
    assert scene.state(scene.answer(), others={"w2@pod": scene.answer("u")}) == "may wait"


@pytest.mark.parametrize(
    ("after_s", "beat", "signs", "state"),
    [
        (3, {}, {}, "SILENT"),
        (1, {}, {}, "stays"),
        (3, {"is_start": True}, {}, "stays"),
        (3, {}, {"shared": {NODE}}, "stays"),
        (3, {}, {"delayed": {NODE}}, "stays"),
    ],
    ids=["idle", "too soon", "successor", "namesake", "events wait"],
)
def test_a_heartbeat_without_a_running_task_stands_for_an_answer(after_s, beat, signs, state):
    assert Scene().start().beat(0, after_s, **beat).state(signs=signs) == state


def test_the_heartbeat_of_an_identified_worker_counts_under_a_shared_name():
    stated = {"statement": Statement("a")}
    scene = Scene().start(**stated).beat(0, 3, **stated)
    assert scene.state(signs={"shared": {NODE}}) == "SILENT"


def test_a_later_step_shows_the_end_of_a_task_whose_worker_does_not_answer():
    chain = json.dumps([["", "pay", -1, -1, 0], ["next", "ship", 0, -1, 0]])
    chord = json.dumps([["", "pay", -1, 1, 0], ["G", "", -1, -1, 0], ["next", "sum", 1, -1, 0]])
    for plan in (chain, chord):
        scene = Scene().report("received", uuid="next").wait(1).start(plan=plan).beat(1, 1)
        assert scene.state() == "stays"
        assert scene.wait(1).report("started", uuid="next").state() == "FOLLOWED"


# --- a worker that has ended ----------------------------------------------------------------------


@pytest.mark.parametrize(
    ("late", "state"), [(False, "lost"), (True, "requeued"), (None, "may wait")]
)
def test_only_a_task_that_was_acknowledged_early_is_lost(late, state):
    assert died().state(late=late) == state
    assert died().verdict(late=late).is_final


def test_a_silent_worker_may_be_frozen_while_it_keeps_its_connection():
    scene = died()
    connected = {"connected_ids": {scene.quiet().task.worker_id}}
    assert scene.state(signs=connected) == "stays"
    assert scene.wait(FROZEN_S_MAX).state(signs=connected) == "lost"


def test_a_reserved_task_of_a_dead_worker_returns():
    assert Scene().report("received").beat(0, 1).wait(SILENCE_S).state() == "requeued"


def test_a_task_that_another_worker_has_taken_is_not_lost():
    scene = died()
    assert scene.state(others={"w2@pod": scene.answer("u")}) == "requeued"


def test_a_silent_worker_that_answers_has_not_died():
    scene = died()
    assert scene.state(scene.answer("u")) == "stays"
    assert scene.state(is_broker_away=True) == "stays"


def test_after_a_gap_a_worker_has_time_to_reconnect_and_loses_nothing():
    scene = running().gap(8)
    assert scene.wait(RECONNECT_S - 1).state() == "stays"
    assert scene.wait(1).state() == "UNHEARD"


def test_an_answer_after_the_gap_makes_a_later_loss_certain():
    scene = running().gap().beat(1, 1)
    scene.listed_at = scene.now
    assert scene.wait(SILENCE_S).state() == "lost"


def test_events_that_waited_in_a_dead_worker_are_a_gap():
    assert died().state(signs={"delayed": {NODE}}) == "UNHEARD"


def test_a_cancelled_task_is_not_lost():
    assert died().state(cancelled={"u"}) == "CANCELLED"


def test_a_task_may_have_ended_first_if_its_worker_counted_fewer():
    scene = Scene().start().start(uuid="v", name="check").beat(1, 3).wait(SILENCE_S)
    assert scene.state() == "DIED"
    assert scene.state(signs={"silent_names": {"check"}}) == "lost"
    assert scene.state(signs={"silent_names": {"pay"}}) == "DIED"


def test_a_task_that_an_idle_heartbeat_has_followed_does_not_die_with_its_worker():
    scene = Scene().start().beat(0, 3).start(uuid="v").beat(1, 3)
    assert scene.state() == "SILENT"
    assert scene.wait(SILENCE_S).state() == "SILENT"
    scene = Scene().start(uuid="v", name="check").beat(0, 3).start().beat(1, 3)
    assert scene.wait(SILENCE_S).state() == "lost"


def test_the_last_batch_of_a_busy_worker_may_have_had_the_end():
    busy = {died().quiet().task.worker_id}
    assert died().state(busy=busy) == "DIED"
    assert running().beat(1, LONG_RUN_S).wait(SILENCE_S).state(busy=busy) == "lost"


def test_a_task_that_has_sent_another_at_the_end_may_have_succeeded():
    scene = running()
    sent_at = scene.now
    assert scene.wait(SILENCE_S).state(child_at={"u": sent_at}) == "DIED"
    assert scene.state(child_at={"u": sent_at - ORDER_MARGIN_S}) == "lost"


@pytest.mark.parametrize(("active", "state"), [(1, "lost"), (0, "DIED")])
def test_a_container_that_returns_with_its_name_and_pid_has_died(active, state):
    scene = Scene().start().beat(active, 1).beat(0, 4, is_start=True).wait(1)
    assert scene.state(scene.answer(began_at=scene.now - 2)) == state


@pytest.mark.parametrize(
    ("before", "after", "after_s", "state"),
    [
        ([], [], 99, "stays"),
        ([], [(1, 7)], 6, "stays"),
        ([], [(3, 8)], SILENCE_S, "lost"),
        ([], [(3, 8)], 1, "stays"),
        ([8], [(3, 8)], SILENCE_S, "stays"),
    ],
    ids=["busy solo", "heard lately", "replaced", "may run beside it", "two share the name"],
)
def test_a_worker_has_died_only_where_its_events_leave_no_doubt(before, after, after_s, state):
    scene = Scene()
    for pid in before:
        scene.beat(0, pid=pid).wait(9)
    scene.beat(0).start()
    for seconds, pid in after:
        scene.beat(1, seconds, pid=pid)
    assert scene.wait(after_s).state() == state


def test_a_worker_without_heartbeats_has_died_once_its_connection_has_gone():
    scene = Scene(beats=False).start().wait(5)
    assert scene.state() == "stays"
    scene.ledger.note_ended({NODE}, scene.now)
    assert scene.state() == "lost"


def test_a_worker_that_shuts_down_may_finish_its_task_for_an_hour():
    scene = running().beat(1, 1, online=False).beat(0, 9, pid=8, is_start=True)
    assert scene.wait(600).state(scene.answer(pid=8, began_at=scene.now - 600)) == "stays"
    assert scene.wait(WORKER_KEPT_S).state() == "stays"
    assert scene.state(signs={"connected": ()}) == "UNHEARD"


def test_a_worker_that_has_finished_one_task_after_its_shutdown_may_run_another():
    scene = running().start(uuid="v").beat(2, 3, online=False)
    assert scene.wait(3).report("succeeded", uuid="v").wait(1).state() == "stays"
    assert scene.wait(600).state() == "stays"


@pytest.mark.parametrize(
    ("active", "later", "state"),
    [
        (0, [], "SILENT"),
        (None, [], "stays"),
        (1, [(3, "succeeded")], "SILENT"),
        (1, [(0.1, "succeeded")], "stays"),
        (1, [(3, "started"), (3, "succeeded")], "stays"),
    ],
    ids=["idle", "no count", "has finished", "ended before the count", "began after the count"],
)
def test_a_shutdown_counts_the_tasks_that_its_worker_still_finishes(active, later, state):
    scene = running().beat(active, 1, online=False)
    for after_s, kind in later:
        scene.wait(after_s).report(kind, uuid="v")
    assert scene.wait(SILENCE_S).state() == state
    assert scene.state(scene.answer(pid=8, began_at=scene.now)) == state
    assert scene.state(signs={"delayed": {NODE}}) == "stays"


def test_a_worker_that_shuts_down_starts_nothing():
    scene = Scene().report("received").beat(0, 1, online=False)
    assert scene.wait(1).state() == "stays"
    assert scene.wait(SILENCE_S).state() == "requeued"


@pytest.mark.parametrize(
    ("kind", "after_s", "state"),
    [("received", 1, "UNHEARD"), ("started", 1, "stays"), ("started", 4000, "UNHEARD")],
)
def test_a_successor_after_a_shutdown_has_the_same_record(kind, after_s, state):
    scene = Scene().report(kind).beat(1, 1, online=False).beat(0, 5, is_start=True)
    began_at = scene.now
    assert scene.beat(0, after_s).state(scene.answer(began_at=began_at)) == state


@pytest.mark.parametrize(
    ("has_successor", "after_s", "state"),
    [(True, 30, "stays"), (True, 90, "UNHEARD"), (False, 90, "stays")],
)
def test_a_gap_may_hide_the_last_ends_of_a_replaced_worker(has_successor, after_s, state):
    scene = Scene().start().beat(1, 1, online=False).wait(5)
    began_at = scene.now
    scene.gap().wait(after_s)
    answers = [scene.answer(began_at=began_at)] if has_successor else []
    assert scene.state(*answers) == state


def test_a_process_that_this_branch_has_never_heard_is_gone_once_another_answers():
    scene = Scene().start().gap(90)
    unheard = {"workers": {}}
    assert scene.state(signs=unheard) == "stays"
    assert scene.state(scene.answer(began_at=scene.now - 30), signs=unheard) == "UNHEARD"


# --- instances ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("since_s", "pids", "listed", "state"),
    [
        (None, (), (), "lost"),
        (None, (), ("u",), "stays"),
        (-100, (9,), (), "stays"),
        (ORDER_MARGIN_S, (), (), "stays"),
        (ORDER_MARGIN_S, (7, 8), (), "stays"),
        (ORDER_MARGIN_S, (9,), (), "lost"),
        (ORDER_MARGIN_S + 1, (), (), "lost"),
    ],
    ids=["ended", "finishing", "runs", "no pids", "same pid", "replaced at once", "started anew"],
)
def test_a_supervisor_knows_whether_the_process_runs(since_s, pids, listed, state):
    scene = Scene().start()
    since = None if since_s is None else scene.now + since_s
    supervised = {NODE: Supervised(since, listed, pids)}
    assert scene.wait(99).state(signs={"supervised": supervised}) == state


def test_an_instance_that_the_ledger_has_forgotten_is_judged_by_its_supervisor():
    signs = {"supervised": {NODE: Supervised(None)}, "workers": {}}
    assert died().state(signs=signs) == "lost"
    assert died().state(signs=signs, child_at={"u": 1.0}) == "DIED"


# --- a loss that was none -------------------------------------------------------------------------


def test_a_loss_is_taken_back_if_the_worker_was_only_cut_off():
    scene = died().report("lost").beat(1, 20, is_start=True)
    assert scene.state(scene.answer("u")) == "started"
    assert scene.state(scene.answer()) == "UNHEARD"
    assert scene.state(scene.answer(began_at=scene.now)) == "stays"
    assert scene.state() == "stays"
