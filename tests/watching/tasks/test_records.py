"""The record of a task outlasts the branch's memory, with the states that it reports itself."""

import json

import pytest
from msgspec import structs

from cyme.base.text.arguments import Unmasked
from cyme.watching.listing.filters import TaskFilter
from tests.controller.house import BROKER
from tests.support import WALL_S
from tests.support.events import events_in
from tests.watching.collecting.collecting import collector, task_event
from tests.watching.tasks.test_attempts import forget
from tests.watching.tasks.test_task_search import town  # noqa: F401 - a fixture

# ruff: noqa: F811


def attempt(node, after_s, end, ended_s, retries=0):
    return (
        task_event("received", "u1", after_s, node=node, name="add", queue="q", retries=retries),
        task_event("started", "u1", after_s + 1, node=node),
        task_event(end, "u1", ended_s, node=node, exception="E()" * (end == "retried")),
    )


@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize("late", [1, 3], ids=["its end", "all its events"])
def test_an_earlier_attempt_that_is_heard_late_leaves_a_forgotten_success(town, late, is_written):
    house, _ = collector(town)
    history = house.service.telemetry.history
    first = attempt("w1@b1", 0, "retried", 9)
    house.listeners.deliver(BROKER, *first[:-late], *attempt("w2@b1", 3, "succeeded", 5, 1))
    if is_written:
        history.write(whole=True)
    forget(house)
    house.listeners.deliver(BROKER, *first[-late:])
    reports = house.service.task_reports
    assert reports.find("u1").state == "SUCCESS"
    history.write(whole=True)
    assert [(it.state, it.worker) for it in reports.recent(TaskFilter())] == [("SUCCESS", "w2@b1")]
    attempts, _ = reports.attempts(reports.find("u1"))
    assert [each.state for each in attempts] == ["RETRY", "SUCCESS"]


def progress(after_s, **fields):
    event = {"type": "task-progress", "uuid": "u1", "hostname": "w1@b1", "pid": 99}
    return events_in(json.dumps(event | {"timestamp": WALL_S + after_s} | fields), None, WALL_S)


@pytest.mark.parametrize(
    ("is_shown", "is_early", "shown"),
    [(True, False, "{'done': 2, 'note': '********'}"), (True, True, None), (False, False, None)],
)
def test_progress_passes_the_gate_and_is_stored(town, monkeypatch, is_shown, is_early, shown):
    house, other = collector(town)
    telemetry = house.service.telemetry
    monkeypatch.setattr(telemetry.values, "shows_arguments", lambda *_: is_shown)
    receipt, start, end = attempt("w1@b1", 0, "failed", 9)
    receipt = structs.replace(receipt, unmasked=Unmasked(kwargs="{'password': 'hunter22'}"))
    reports = [*progress(3, done=2, note="hunter22"), *progress(2, done=1)]
    events = (*reports, receipt, start) if is_early else (receipt, start, *reports)
    house.listeners.deliver(BROKER, *events, end)
    for _ in ("in memory", "written"):
        wanted = TaskFilter(fields=(("own_state", ("PROGRESS",)),))
        (found,) = other.service.task_reports.recent(wanted)
        assert (found.state, found.own_state, found.progress) == ("FAILURE", "PROGRESS", shown)
        for name, value in (("own_state", "OTHER"), ("of_a_later_release", "PROGRESS")):
            assert not other.service.task_reports.recent(TaskFilter(fields=((name, (value,)),)))
        telemetry.history.write(whole=True)
        forget(house)
