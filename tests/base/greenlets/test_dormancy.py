"""During a dormancy, periodic tasks run seldom or only when they are woken."""

import gevent
import pytest

from cyme.base.greenlets.dormancy import Dormancy
from cyme.base.greenlets.periodic_task import PeriodicTask
from tests.waiting import eventually

OFTEN_S = 0.001


@pytest.fixture
def start():
    """Return a function that starts a frequent task, and returns it with the list of its rounds."""
    tasks = []

    def start(dormancy=None, period_s=None):
        rounds = []
        task = PeriodicTask(lambda: rounds.append(1), period_s=OFTEN_S, what="counting")
        if dormancy is not None:
            dormancy.add(task, period_s)
        tasks.append(task)
        task.start()
        return task, rounds

    yield start
    for task in tasks:
        task.stop(1.0)


@pytest.mark.parametrize("period_s", [None, 3600.0])
def test_a_task_sleeps_until_the_end_unless_it_is_woken(start, period_s):
    dormancy = Dormancy()
    task, rounds = start(dormancy, period_s)
    _, others = start()
    eventually(lambda: len(others) > 5)
    assert not rounds

    task.wake()
    others.clear()
    eventually(lambda: len(others) > 5)
    assert len(rounds) == 1

    dormancy.end()
    eventually(lambda: len(rounds) > 5)


def test_a_task_that_is_added_after_the_end_keeps_its_period(start):
    dormancy = Dormancy()
    dormancy.end()
    _, rounds = start(dormancy)
    eventually(lambda: len(rounds) > 5)


def test_the_end_interrupts_a_sleep():
    dormancy = Dormancy()
    sleeper = gevent.spawn(dormancy.sleep, 3600.0)
    gevent.idle()
    assert not sleeper.dead
    dormancy.end()
    eventually(lambda: sleeper.dead)
