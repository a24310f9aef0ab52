"""How a worker is stopped, when for a change, and when its successor starts beside it."""

import pytest

from cyme.hosting.supervisor.rules import decide, stopping
from cyme.hosting.supervisor.rules.state import (
    Discard,
    KillLeftovers,
    Leave,
    PendingEvent,
    Signal,
    Start,
)
from cyme.hosting.supervisor.rules.stopping import LEAVING_MAX
from cyme.models.status import InstanceState
from cyme.models.workers import RunningTasks
from cyme.values import replace
from tests.rules.supervisor.walk import (
    ALIVE,
    CHANGED,
    DESIRED,
    KILLED,
    PAUSED,
    POLICY,
    PROCESS,
    REMOVED,
    UNWANTED,
    Walk,
    running,
    sees,
    wants,
)

HOUR = 3600.0
PATIENT = replace(POLICY, stop_timeout_s=None)
LET_GO = replace(ALIVE, has_let_go=True)
TWO = RunningTasks(2, 45.0)
ASKED = replace(DESIRED, restarts_asked=1)


def reported(reason):
    return (PendingEvent("instance.stopping", reason),)


def stopping_for(desired, tasks=None, *, before=DESIRED, policy=PATIENT):
    """Return the walk of a worker that was told to stop, and said what it runs."""
    walk = running(before, at=0.0, policy=policy)
    walk.desired = desired
    assert walk.see(sees()) == (Signal("TERM"),)
    if tasks is not None:
        walk.take(stopping.counted(walk.memory, tasks))
    return walk


# --- what is to stop -----------------------------------------------------------------------------


def test_stops_gracefully_then_by_force_then_kills():
    walk = stopping_for(UNWANTED, policy=POLICY)
    assert walk.last.events == reported("it is not enabled; its tasks have 60 s to finish")
    for now, signal, why in (
        (60, "QUIT", "it has not ended within 60 s: QUIT, which drops its running tasks"),
        (70, "KILL", "it has not ended within 70 s: KILL"),
        (80, "KILL", "it has not ended within 80 s: KILL"),
    ):
        assert walk.see(sees(), at=now - 1) == ()
        assert walk.see(sees(), at=now) == (Signal(signal),)
        assert (walk.last.events, walk.reason) == (reported(why), why)
    assert walk.see(sees(KILLED), at=81) == (KillLeftovers(),)
    assert (walk.state, walk.reason) == (InstanceState.STOPPED, "it is not enabled")


def test_a_soft_shutdown_has_its_time_before_the_kill():
    walk = stopping_for(replace(UNWANTED, soft_shutdown_s=25.0), policy=POLICY)
    assert walk.see(sees(), at=60) == (Signal("QUIT"),)
    assert walk.reason.endswith("drops its running tasks after its soft shutdown of 25 s")
    assert (walk.see(sees(), at=94), walk.see(sees(), at=95)) == ((), (Signal("KILL"),))


def test_a_deleted_instance_is_discarded_whether_it_ran_or_not():
    assert stopping_for(REMOVED).see(sees(KILLED)) == (KillLeftovers(), Discard())
    walk = Walk(REMOVED)
    assert walk.see() == (KillLeftovers(), Discard())
    assert walk.state is InstanceState.STOPPED


def test_what_is_not_enabled_from_the_start_is_never_started():
    walk = Walk(UNWANTED)
    assert walk.see() == ()
    assert walk.state is InstanceState.STOPPED
    before = walk.memory
    assert walk.see(at=10) == ()
    assert walk.memory == before


def test_a_worker_that_dies_as_it_becomes_unwanted_is_not_a_failure():
    walk = running()
    walk.desired = UNWANTED
    walk.see(sees(KILLED))
    assert (walk.state, walk.memory.record.failures) == (InstanceState.STOPPED, 0)


# --- what is to restart --------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("desired", "why"),
    [
        (CHANGED, "its settings changed; restarting it"),
        (ASKED, "a restart was requested"),
        (wants(t="v2"), "the declaration of queue 't' changed; restarting it"),
    ],
)
def test_a_restart_explains_why_at_each_of_its_steps_however_long_its_stop_took(desired, why):
    walk = stopping_for(desired, before=wants(t="v1"), policy=POLICY)
    assert walk.reason == f"{why}; its tasks have 60 s to finish"
    walk.see(sees(), at=60)
    assert walk.see(sees(KILLED), at=61) == (KillLeftovers(),)
    assert walk.last.events == (PendingEvent("instance.stopped", why),)
    assert walk.see(at=61) == (Start(),)
    assert walk.last.events == (PendingEvent("instance.restarting", why),)
    assert walk.memory.record.failures == 0
    walk.started(replace(PROCESS, digest=desired.digest))
    assert Signal("TERM") not in walk.hear()


def test_what_is_to_run_again_during_its_stop_is_started_afterwards():
    walk = stopping_for(UNWANTED)
    walk.desired = DESIRED
    assert walk.see(sees()) == ()
    walk.see(sees(KILLED))
    assert walk.see() == (Start(),)


def test_an_adopted_worker_of_unknown_settings_is_left_alone():
    walk = Walk(memory=decide.adopted(replace(PROCESS, digest=""), DESIRED, 0.0))
    assert walk.hear() == ()
    assert walk.kinds == ["instance.answers"]
    walk.see(sees(KILLED))
    walk.start()
    assert walk.memory.restarts == 1


# --- how long it may take ------------------------------------------------------------------------


def test_tasks_have_all_the_time_that_they_take():
    walk = stopping_for(UNWANTED)
    assert walk.reason == "it is not enabled; it finishes its tasks first"
    walk.take(stopping.counted(walk.memory, TWO))
    assert walk.reason.endswith("finishes its 2 tasks first, the longest has run for 45 s")
    assert walk.last.events == reported(walk.reason)
    assert walk.see(sees(), at=100 * HOUR) == ()
    assert walk.see(sees(KILLED)) == (KillLeftovers(),)


@pytest.mark.parametrize(
    ("for_branch", "for_app", "now", "expected"),
    [(60, None, None, 60), (60, 5, None, 5), (None, 5, None, 5), (60, 5, 0, 0), (None, None, 7, 7)],
)
def test_the_nearest_limit_counts(for_branch, for_app, now, expected):
    walk = running(at=0.0, policy=replace(POLICY, stop_timeout_s=for_branch))
    walk.desired = replace(UNWANTED, stop_timeout_s=for_app)
    walk.see(sees(stop_within_s=now))
    if expected:
        assert walk.see(sees(), at=expected - 0.1) == ()
    assert walk.see(sees(), at=expected) == (Signal("QUIT"),)


def test_tasks_can_be_cut_while_they_are_waited_for():
    walk = stopping_for(UNWANTED)
    assert walk.see(sees(stop_within_s=30), at=HOUR) == ()
    assert walk.see(sees(), at=HOUR + 30) == (Signal("QUIT"),)
    assert walk.see(sees(stop_within_s=30), at=HOUR + 39) == ()
    assert walk.see(sees(), at=HOUR + 40) == (Signal("KILL"),)


def test_one_task_is_reported_as_one():
    one = RunningTasks(1, 3.0)
    assert stopping_for(ASKED, one).reason.endswith("its task first, which has run for 3 s")
    walk = stopping_for(ASKED, one, policy=POLICY)
    assert walk.reason.endswith("its task has 60 s to finish, which has run for 3 s")
    walk = running()
    walk.take(stopping.counted(walk.memory, one))
    assert (walk.state, walk.last.events) == (InstanceState.RUNNING, ()), "it came too late"


def test_a_stop_goes_on_that_an_earlier_run_of_the_branch_began():
    walk = Walk(memory=decide.adopted(PROCESS, DESIRED, 0.0), policy=PATIENT)
    is_stopping = replace(ALIVE, is_stopping=True)
    for now in (0, HOUR):
        assert walk.see(sees(is_stopping), at=now) == ()
        assert walk.state is InstanceState.STOPPING
    assert walk.see(sees(KILLED), at=HOUR) == (KillLeftovers(),)
    assert walk.memory.record.failures == 0


@pytest.mark.parametrize(
    ("tasks", "process_status", "after_s", "signal"),
    [
        (TWO, PAUSED, 60, "CONT"),
        (RunningTasks(0), ALIVE, 300, "QUIT"),
        (RunningTasks(0), replace(ALIVE, cpu_s=1e9), 300, None),
    ],
)
def test_what_cannot_finish_is_not_waited_for(tasks, process_status, after_s, signal):
    walk = stopping_for(ASKED, tasks)
    assert walk.see(sees(process_status), at=after_s - 1) == ()
    assert walk.see(sees(process_status), at=after_s) == ((Signal(signal),) if signal else ())


# --- beside its successor ------------------------------------------------------------------------


def test_the_successor_starts_when_the_worker_has_made_room():
    walk = stopping_for(ASKED, TWO)
    assert walk.see(sees(), at=1) == ()
    assert walk.see(sees(LET_GO), at=2) == (Leave(PROCESS),)
    assert (walk.state, walk.kinds) == (InstanceState.PENDING, ["instance.finishing"])
    walk.start(replace(PROCESS, pid=8))
    assert walk.see(sees(), at=3) == ()
    assert walk.see(sees(stop_within_s=0), at=3) == (Signal("QUIT", PROCESS),)
    assert walk.kinds == ["instance.finishing"]
    walk.see(sees(leaving=(KILLED,)))
    assert "instance.finished" in walk.kinds
    assert not walk.memory.leaving


@pytest.mark.parametrize(
    ("desired", "tasks"),
    [(replace(ASKED, may_overlap=False), TWO), (ASKED, RunningTasks(0)), (UNWANTED, TWO)],
)
def test_otherwise_the_worker_ends_first(desired, tasks):
    walk = stopping_for(desired, tasks)
    assert walk.see(sees(LET_GO), at=2) == ()
    assert walk.state is InstanceState.STOPPING


def test_only_so_many_workers_finish_tasks_beside_each_other():
    walk = stopping_for(ASKED, TWO)
    for number in range(1, LEAVING_MAX + 1):
        assert walk.see(sees(LET_GO)) == (Leave(replace(PROCESS, pid=6 + number)),)
        walk.start(replace(PROCESS, pid=7 + number))
        walk.desired = replace(DESIRED, restarts_asked=1 + number)
        walk.see(sees())
    for _ in range(2):
        assert walk.see(sees(LET_GO)) == ()
        assert walk.reason.count("3 earlier workers are still running") == 1
    walk.desired = UNWANTED
    walk.see(sees(KILLED))
    assert walk.reason == f"it is not enabled; {LEAVING_MAX} earlier workers finish tasks"


def test_an_instance_has_stopped_when_its_earlier_workers_have_too():
    walk = stopping_for(ASKED, TWO)
    walk.see(sees(LET_GO), at=2)
    walk.desired = REMOVED
    for now in (3, 4):
        assert walk.see(at=now) == ()
        assert walk.state is InstanceState.STOPPING
        assert walk.reason == "it was deleted; an earlier worker finishes tasks"
    ended = sees(None, leaving=(KILLED,))
    assert walk.see(ended, at=5) == (KillLeftovers(), KillLeftovers(), Discard())
    assert walk.kinds == ["instance.stopped", "instance.finished"]


@pytest.mark.parametrize(
    ("failed", "state"),
    [({"given_up": True}, InstanceState.DISABLED), ({"retry_at": HOUR}, InstanceState.BACKOFF)],
)
def test_what_failed_before_waits_as_it_would(failed, state):
    walk = stopping_for(ASKED, TWO)
    walk.memory = replace(walk.memory, record=replace(walk.memory.record, **failed))
    walk.see(sees(LET_GO), at=2)
    assert walk.state is state


def test_an_idle_worker_keeps_the_time_between_quit_and_kill():
    walk = stopping_for(UNWANTED, RunningTasks(0, 0.0))
    assert walk.reason.endswith("it runs no tasks")
    assert walk.see(sees(), at=HOUR) == (Signal("QUIT"),)
    assert walk.see(sees(), at=HOUR + 1) == ()
