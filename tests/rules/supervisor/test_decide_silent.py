"""A worker that is replaced for its silence keeps its running tasks."""

import pytest

from cyme.hosting.supervisor.rules.running import trouble_of
from cyme.hosting.supervisor.rules.state import Leave, Leaving, Signal, Start, Stop
from cyme.hosting.supervisor.rules.stopping import LEAVING_MAX
from cyme.models.status import InstanceState
from cyme.models.workers import Finishing, FinishingTask
from cyme.values import replace
from tests.rules.supervisor.walk import (
    ALIVE,
    DESIRED,
    PAUSED,
    POLICY,
    PROCESS,
    SOLO,
    Walk,
    running,
    sees,
)

DAY = 86_400.0
PATIENT = replace(POLICY, stop_timeout_s=None)
STOP_FIRST = replace(DESIRED, may_overlap=False)
BUSY = replace(ALIVE, has_let_go=True, finishing=Finishing(0.0, (FinishingTask("t", "pay", 1.0),)))
EMPTY = replace(BUSY, finishing=Finishing(0.0, ()))


def silent(desired=DESIRED, process_status=ALIVE, policy=PATIENT):
    """Return the walk of a worker that has just got TERM for its silence, at the moment 0."""
    walk = running(desired, at=-200.0, policy=policy)
    for now in (-100.0, -50.0, 0.0):
        actions = walk.see(sees(process_status, asked_at=now), at=now)
    assert actions == (Signal("TERM"),)
    return walk


def test_a_silent_worker_with_tasks_stays_beside_its_successor():
    walk = silent()
    assert walk.see(sees(BUSY), at=4) == (Leave(PROCESS),)
    assert walk.see(sees(None, leaving=(BUSY,))) == (Start(),)
    assert walk.see(sees(None, leaving=(BUSY,)), at=DAY) == ()


def test_a_silent_worker_without_tasks_is_ended_after_the_kill_timeout():
    walk = silent()
    assert walk.see(sees(EMPTY), at=9) == ()
    assert walk.see(sees(EMPTY), at=10) == (Signal("QUIT"),)
    assert walk.see(sees(EMPTY), at=20) == (Signal("KILL"),)


def test_a_silent_worker_may_settle_its_last_task():
    walk = silent(STOP_FIRST)
    walk.see(sees(BUSY), at=500)
    assert walk.see(sees(EMPTY), at=509) == ()
    assert walk.see(sees(EMPTY), at=510) == (Signal("QUIT"),)


def test_a_silent_worker_that_reports_nothing_may_have_tasks():
    walk = silent()
    assert walk.see(sees(), at=9) == ()
    assert walk.see(sees(), at=10) == (Leave(PROCESS),)
    walk.start(replace(PROCESS, pid=8))
    walk.hear(at=DAY)
    assert [each.stop.signal for each in walk.memory.leaving] == ["TERM"]


@pytest.mark.parametrize(("desired", "process_status"), [(STOP_FIRST, BUSY), (SOLO, ALIVE)])
def test_a_successor_that_may_not_overlap_waits_for_the_tasks(desired, process_status):
    walk = silent(desired, PAUSED)
    assert walk.see(sees(process_status), at=10) == ()
    trouble = trouble_of(desired, walk.memory, PATIENT, walk.now)
    assert trouble.endswith("'cyme restart w --stop-timeout 0' ends it with its tasks")
    assert walk.see(sees(process_status), at=DAY) == ()
    assert (walk.state, walk.last.events) == (InstanceState.STOPPING, ())
    assert walk.see(sees(process_status, stop_within_s=0)) == (Signal("QUIT"),)


def test_the_successor_of_a_silent_worker_waits_at_the_bound_of_earlier_workers():
    walk = silent()
    earlier = Leaving(replace(PROCESS, pid=6), Stop(signal="TERM", since=0.0))
    walk.memory = replace(walk.memory, leaving=(earlier,) * LEAVING_MAX)
    assert walk.see(sees(BUSY), at=DAY) == ()
    assert "earlier workers are still running" in walk.reason
    assert "--stop-timeout 0" in trouble_of(DESIRED, walk.memory, PATIENT, walk.now)


def test_a_stop_timeout_also_limits_a_silent_worker():
    walk = silent(STOP_FIRST, policy=POLICY)
    assert walk.see(sees(BUSY), at=59) == ()
    assert walk.see(sees(BUSY), at=60) == (Signal("QUIT"),)


def test_a_paused_worker_is_resumed_and_so_is_a_paused_earlier_one():
    walk = silent(process_status=PAUSED)
    assert walk.see(sees(PAUSED), at=1) == (Signal("CONT"),)
    walk.see(sees(BUSY), at=2)
    assert walk.see(sees(None, leaving=(PAUSED,))) == (Signal("CONT", PROCESS), Start())


def test_a_worker_that_was_ready_and_never_answered_may_have_tasks():
    walk = Walk(STOP_FIRST, policy=PATIENT)
    walk.start()
    assert walk.see(sees(is_ready=True), at=30) == (Signal("TERM"),)
    assert walk.see(sees(BUSY), at=DAY) == ()
