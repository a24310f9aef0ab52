"""What result backends hold is read as plain JSON."""

import json
import pickle

import pytest

from cyme.brokers.tasks.outcomes import UNREADABLE, UNREADABLE_PAYLOAD, outcome_of
from cyme.models.tasks import TaskOutcome, TaskState


def payload(status, result=None, traceback=None):
    return json.dumps({"status": status, "result": result, "traceback": traceback}).encode()


def test_a_success_is_what_was_returned():
    outcome = outcome_of(payload("SUCCESS", {"a": [1, "ü", None]}))
    assert outcome == TaskOutcome(state=TaskState.SUCCESS, result={"a": [1, "ü", None]})


@pytest.mark.parametrize(
    ("message", "shown"),
    [(["gone"], "gone"), (["a", 2], "a, 2"), ("gone", "gone"), ([], ""), (None, "")],
)
def test_a_failure_is_its_exception_and_traceback(message, shown):
    exception = {"exc_type": "Broken", "exc_message": message, "exc_module": "m"}
    outcome = outcome_of(payload("FAILURE", exception, "Traceback..."))
    assert outcome == TaskOutcome(
        state=TaskState.FAILURE,
        result={"exc_type": "Broken", "exc_message": shown},
        traceback="Traceback...",
    )


def test_what_kombu_wrote_for_other_types_is_its_text():
    moment = {"__type__": "datetime", "__value__": "2026-11-21T09:00:00"}
    assert outcome_of(payload("SUCCESS", [moment])).result == ["2026-11-21T09:00:00"]


def test_a_state_of_the_users_making_is_one_of_a_running_task():
    outcome = outcome_of(payload("PROGRESS", {"done": 5}))
    assert (outcome.state, outcome.result) == (TaskState.STARTED, {"done": 5})


def test_half_a_character_is_escaped_so_that_a_reply_can_hold_it():
    outcome = outcome_of(payload("SUCCESS", ["\ud800", "\U0001f600"]))
    assert outcome.result == ["\\ud800", "\U0001f600"]


def test_a_float_that_json_lacks_is_named():
    outcome = outcome_of(payload("SUCCESS", [float("nan"), float("-inf")]))
    assert outcome.result == ["NaN", "-Infinity"]


@pytest.mark.parametrize(
    "content",
    [
        UNREADABLE_PAYLOAD,
        b"",
        b"{",
        b"[]",
        b'{"status": 1}',
        b"[" * 100_000,
        b"\xff\xfe",
        pickle.dumps({"status": "SUCCESS", "result": 1}),
    ],
)
def test_what_is_not_json_is_a_failure_that_reports_it(content):
    assert outcome_of(content) is UNREADABLE


def test_nothing_is_unpickled():
    class Trap:
        def __reduce__(self):
            return pytest.fail, ("it was unpickled",)

    assert outcome_of(pickle.dumps(Trap())) is UNREADABLE
