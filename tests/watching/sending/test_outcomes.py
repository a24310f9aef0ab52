"""Who is asked for a task's outcome, for how long, and how events correct the answer."""

import gevent
import pytest

from cyme.errors import NotSupported, Unavailable
from cyme.models.application import Application
from cyme.models.task_ids import CHANCE_BYTES, task_id
from cyme.models.tasks import PENDING, TaskOutcome, TaskState
from cyme.watching.attempts.heard import WHY_LOST
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.sending import use_cases
from tests.doubles import double, stub
from tests.support import WALL_S

DONE = TaskOutcome(state=TaskState.SUCCESS, result=3)
FAILED = TaskOutcome(state=TaskState.FAILURE, result="no")
STARTED, RETRY = TaskOutcome(state=TaskState.STARTED), TaskOutcome(state=TaskState.RETRY)


@pytest.fixture
def house(town):
    """Its app ``shop`` has an application, and ``plain`` has none."""
    house = town["b1"]
    house.code.there["shop"] = Application()
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.declare(app="plain")
    return house


@pytest.mark.parametrize(
    ("stored", "seen", "expected"),
    [
        ([DONE], {"state": "STARTED", "resent_at": WALL_S}, DONE),
        ([FAILED], {"state": "STARTED"}, FAILED),
        ([FAILED], {"state": "STARTED", "resent_at": WALL_S}, STARTED),
        ([FAILED], {"state": "FAILURE", "resent_at": WALL_S}, FAILED),
        ([STARTED], {"state": "PENDING"}, STARTED),
        ([RETRY], {"state": "RECEIVED"}, RETRY),
        ([STARTED], {"state": "LOST"}, TaskOutcome(state=TaskState.LOST, note=WHY_LOST)),
        ([PENDING, DONE], {"state": "SUCCESS", "at": WALL_S - use_cases.KEPT_AFTER_S}, DONE),
    ],
)
def test_events_correct_only_an_outdated_outcome(house, stored, seen, expected):
    stub(house.tasks, "outcome", side_effect=stored)
    house.service.task_reports.find = lambda uuid: TaskSnapshot(uuid=uuid, **seen)
    assert house.viewer.tasks.outcome("plain", "t") == expected


@pytest.mark.parametrize(
    ("backend", "sender", "asked"),
    [
        ("rpc://", "b2", "b2"),
        ("rpc://", "b1", "b1"),
        ("rpc://", "gone", "b1"),
        ("redis://127.0.0.1:1/1", "b2", "b1"),
    ],
)
def test_without_a_shared_backend_the_sender_has_the_result(town, house, backend, sender, asked):
    house.admin.apps.put("shop", {"result_backend": backend})
    uuid = task_id(sender, bytes(CHANCE_BYTES))
    town[asked].tasks.outcomes[uuid] = DONE
    for each in (house, town["b2"]):
        stub(each.tasks, "wait", side_effect=AssertionError)
    assert (house.viewer.tasks.outcome("shop", uuid), house.tasks.sources) == (DONE, [])


@pytest.mark.parametrize("app", ["shop", "plain"])
@pytest.mark.parametrize(("wait_s", "parts_s"), [(0.5, [0.5]), (21, [10, 10, 0.5])])
def test_a_wait_goes_in_parts_and_ends_in_time(house, monkeypatch, app, wait_s, parts_s):
    waited, began = [], house.clock.monotonic()

    def wait(_uuid, *, timeout_s, wait_s=None, **_):
        assert wait_s is None or timeout_s == wait_s + use_cases.OWNER_REPLY_TIMEOUT_S
        waited.append(wait_s or timeout_s)
        house.clock.advance(waited[-1])
        return PENDING

    house.tasks.wait = house.tasks.application_outcome = wait
    monkeypatch.setattr(use_cases, "time", house.clock)
    monkeypatch.setattr(use_cases, "gevent", double(gevent, sleep=house.clock.advance))
    assert house.viewer.tasks.wait(app, "t", wait_s=wait_s) == PENDING
    assert (waited, house.clock.monotonic() - began) == (parts_s, wait_s)


def test_the_longest_id_is_accepted(house):
    assert house.viewer.tasks.outcome("plain", "x" * use_cases.TASK_ID_CHARS_MAX) == PENDING


def test_an_app_without_an_application_has_no_results_of_one(house):
    with pytest.raises(NotSupported):
        house.viewer.tasks.application_outcome_here(house.records.app("plain"), "t", wait_s=0)


def test_only_an_application_that_answers_has_tasks_that_are_acknowledged_late(house):
    house.tasks.late, late, names = {"pay"}, house.service.tasks.late, frozenset({"pay", "mail"})
    assert [late(app, names) for app in ("shop", "plain", "gone")] == [("pay",), (), ()]
    house.tasks.failure = Unavailable("It does not load.")
    assert late("shop", names) is None
