"""Results of tasks that a user's application sent itself, and what events tell beyond them."""

import pytest

from cyme.models.application import ApplicationSource
from cyme.models.records import Broker
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.tasks import PENDING, TaskOutcome, TaskState
from tests.controller.house import BROKER
from tests.controller.town import running_application
from tests.support import WALL_S

PYTHON = "/srv/venv/bin/python"
DONE = TaskOutcome(state=TaskState.SUCCESS, result=3)


@pytest.fixture
def town():
    with running_application("shop.tasks", python=PYTHON, workdir="/srv", env={"A": "1"}) as town:
        yield town


def send_event(town, action, after_s=0.0, **more):
    """Have a worker tell of the task ``t``, and let time pass."""
    event = TaskEvent(action, "t", "w1@b2", WALL_S + after_s, **more)
    for house in town:
        house.listeners.deliver(BROKER, event)
        house.clock.advance(10.0)


def outcome(house):
    return house.operator.tasks.outcome("shop", "t")


def test_a_result_is_read_as_the_application_reads_it(town):
    here = town["b1"]
    here.tasks.outcomes["t"] = DONE
    assert outcome(here) == here.service.tasks.wait("shop", "t", wait_s=30.0) == DONE
    env = (("A", "1"),)
    assert set(here.tasks.sources) == {
        ApplicationSource(celery_app="shop.tasks", python=PYTHON, workdir="/srv", env=env)
    }


def test_what_is_set_in_cyme_of_broker_backend_and_settings_goes_along(town):
    changes = {
        "broker": Broker("amqp://b//"),
        "result_backend": "db+sqlite:///r",
        "extra_config": "task_acks_late=true",
    }
    town["b1"].admin.apps.put("shop", changes)
    outcome(town["b1"])
    (source,) = town["b1"].tasks.sources
    assert dict(source.env) == {
        "A": "1",
        "CELERY_BROKER_URL": "amqp://b//",
        "CELERY_RESULT_BACKEND": "db+sqlite:///r",
        "CYME_SETS_BROKER": "1",
        "CYME_SETS_RESULT_BACKEND": "1",
    }
    assert source.settings == ("task_acks_late=(bool)true",)
    assert "amqp" not in repr(source)


@pytest.mark.parametrize(
    ("action", "state"),
    [
        (TaskEventKind.RECEIVED, TaskState.RECEIVED),
        (TaskEventKind.STARTED, TaskState.STARTED),
        (TaskEventKind.LOST, TaskState.LOST),
        (TaskEventKind.REQUEUED, TaskState.PENDING),
    ],
)
def test_events_show_what_no_backend_does(town, action, state):
    send_event(town, action)
    assert outcome(town["b1"]).state is state


def test_a_result_that_is_not_kept_is_no_reason_to_wait(town):
    send_event(town, TaskEventKind.SUCCEEDED)
    here = town["b1"]
    found = here.service.tasks.wait("shop", "t", wait_s=30.0)
    assert (found.state, found.result) == (TaskState.SUCCESS, None)
    assert found.note == "its result was not stored, or has expired"
    here.tasks.outcomes["t"] = TaskOutcome(state=TaskState.PENDING, note="it keeps none")
    send_event(town, TaskEventKind.FAILED, 99.0, exception="ValueError('no')")
    assert outcome(here) == TaskOutcome(
        state=TaskState.FAILURE,
        result={"exc_type": "ValueError", "exc_message": "ValueError('no')"},
        note="it keeps none",
    )


def test_a_result_that_is_on_its_way_is_waited_for(town):
    send_event(town, TaskEventKind.SUCCEEDED, 8.0)
    assert outcome(town["b1"]) == PENDING
