"""A stopping worker gives waiting tasks back for a limited time, and only where limits work."""

import threading

import pytest
from kombu import Connection

from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.limits import departure
from cyme.inside.worker.limits.limiter import Limiter
from cyme.inside.worker.limits.lines import Lines
from cyme.worker_protocol.limits.definitions import Limit, Limits, Line
from cyme.worker_protocol.limits.session import Session
from tests.doubles import double

ONE = Limit("shop", "pay", at_once=1)
LINES = {Line(ONE.name, "celery", "all"): 9}


@pytest.mark.parametrize(
    ("slow_step", "answers", "steps"),
    [("lines", [None, None, {}], 0), ("lines", [LINES], 0), ("give_back", [1, 1, 0], 1)],
)
def test_no_step_begins_after_the_time_is_over(
    worker, clock, monkeypatch, caplog, slow_step, answers, steps
):
    def answer_slowly(*_):
        clock.sleep(departure.DEPARTURE_S_MAX + 1)
        return next(left)

    def thread(target, **_):
        return double(threading.Thread, join=lambda _timeout: target())

    left = iter(answers)
    session = double(Session, is_served=lambda _: False)
    session.lines.return_value = LINES
    getattr(session, slow_step).side_effect = answer_slowly
    monkeypatch.setattr(departure, "time", clock)
    monkeypatch.setattr(departure, "pause", lambda: None)
    monkeypatch.setattr(departure, "threading", double(threading, Thread=thread))
    monkeypatch.setattr(departure, "open_session", lambda _: (session, double(Connection).close))
    leaving = departure.Departure(
        worker.app, double(Limits, read=lambda: {"pay": ONE}), double(Lines)
    )
    leaving.begin()
    leaving.finish()
    assert "returning them takes over 60 seconds" in caplog.text
    assert session.give_back.call_count == steps


def test_on_a_broker_without_limits_the_worker_starts_and_stops_no_round(worker):
    worker.start()
    limiter = Limiter(worker.app, Limits(), Life(), {})
    limiter.start(worker.consumer)
    limiter.stop()
    worker.timer.call_after.assert_not_called()
