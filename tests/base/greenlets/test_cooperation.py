"""Long work gives way once in each turn."""

from types import SimpleNamespace

from cyme.base.greenlets import cooperation
from tests.waiting import replace_own_sleep


def test_the_time_decides_how_often_work_gives_way_and_not_the_number_of_steps(monkeypatch):
    clock = SimpleNamespace(now=0.0, perf_counter=lambda: clock.now)
    monkeypatch.setattr(cooperation, "time", clock)
    monkeypatch.setattr(cooperation, "_turn_ends_at", cooperation.TURN_S)
    pauses = []
    replace_own_sleep(monkeypatch, pauses.append)
    for step in cooperation.cooperatively([0.1] * 5 + [2.0] * 3 + [0.1] * 5):
        clock.now += step * cooperation.TURN_S
    assert pauses == [cooperation.YIELD_S] * 3
