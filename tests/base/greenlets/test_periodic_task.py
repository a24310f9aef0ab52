"""What is done again and again goes on until it is stopped, whatever fails."""

from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event

from cyme.base.greenlets import periodic_task
from cyme.base.greenlets.periodic_task import PeriodicTask
from tests.doubles import double
from tests.waiting import eventually


def test_it_is_done_again_after_a_failure_until_it_is_stopped(caplog):
    done = []

    def action():
        done.append(1)
        if len(done) == 1:
            raise ValueError("a bug")

    task = PeriodicTask(action, period_s=0.001, what="tidying up")
    task.start()
    assert not done, "the first round comes after a period"
    eventually(lambda: len(done) > 2)
    assert task.is_running
    task.stop(1.0)
    task.stop(1.0)
    assert not task.is_running
    made = len(done)
    gevent.sleep(0.01)
    assert len(done) == made
    assert "tidying up failed" in caplog.text
    assert "ValueError: a bug" in caplog.text


def test_it_is_done_when_it_is_woken_and_at_once_where_it_is_due():
    done = []
    task = PeriodicTask(lambda: done.append(1), period_s=lambda: None, what="", is_due=True)
    task.start()
    eventually(lambda: len(done) == 1)
    task.wake()
    eventually(lambda: len(done) == 2)
    task.stop(1.0)


@pytest.mark.parametrize(
    ("now", "period_s", "pause_s"), [(7.25, 1.0, 0.75), (7.75, 5.0, 5.25), (7.25, 0.5, 0.5)]
)
def test_a_long_period_ends_at_a_whole_second(monkeypatch, now, period_s, pause_s):
    monkeypatch.setattr(periodic_task, "time", SimpleNamespace(time=lambda: now))
    task = PeriodicTask(lambda: None, period_s=period_s, what="")
    task._wake = double(Event, **{"wait.return_value": False})

    task._wait()

    task._wake.wait.assert_called_once_with(pause_s)
