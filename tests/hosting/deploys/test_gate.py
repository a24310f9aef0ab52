"""How a gate is sent, and where its outcome comes from."""

import pytest

from cyme.controller.workers import WorkerCommands
from cyme.errors import NotFound
from cyme.hosting.deploys import gate
from cyme.hosting.deploys.code_check import CodeChecker
from cyme.models.records import Broker, ReleaseState
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.sending.use_cases import Tasks
from cyme.watching.tasks.missing_periods import MissingPeriods
from cyme.watching.tasks.use_cases import TaskReports
from cyme.worker_protocol.local_channel import RUN_COMMAND
from tests.doubles import double

UNKNOWN = NotFound("No such task.")
FAILURE = TaskState.FAILURE


@pytest.fixture
def first_look(shop, monkeypatch):
    """Sends a gate to w1, and returns whether it has ended at the first look, and its error."""
    monkeypatch.setattr(gate, "GATE_POLL_S", 0.0)

    def run(*, event=UNKNOWN, result=UNKNOWN):
        app = shop.records.app("shop")
        runner = gate.ReleaseGate(
            shop.context,
            shop.service.applications,
            double(CodeChecker, new_spec=lambda *_: app.spec),
            double(TaskReports, **{"find.side_effect": [event]}),
            double(Tasks, **{"outcome.side_effect": [result]}),
            double(WorkerCommands, running_tasks=lambda *_: None),
            shop.controls,
            shop.tasks,
            shop.machine,
            double(MissingPeriods, recent_drops=lambda *_, **__: []),
        )
        release = shop.release(state=ReleaseState.FIRST, first="w1", gate="check")
        progress = next(runner.runs(app, release, shop.records.instance("w1")))
        return progress.has_ended, progress.error

    return run


def test_a_gate_that_has_ended_by_its_events_needs_no_result(first_look):
    failed = TaskSnapshot(uuid="1", state="FAILURE", exception="KeyError('user')")
    assert first_look(event=failed) == (True, "KeyError('user')")


@pytest.mark.parametrize(
    ("result", "error"),
    [
        (TaskOutcome(state=TaskState.SUCCESS), ""),
        (TaskOutcome(state=FAILURE, traceback="Traceback\nKeyError: 1\n"), "KeyError: 1"),
        (
            TaskOutcome(state=FAILURE, result={"exc_type": "Late", "exc_message": "9 s"}),
            "Late: 9 s",
        ),
        (
            TaskOutcome(state=FAILURE, result={"exc_type": "Late", "exc_message": "Late()"}),
            "Late()",
        ),
    ],
)
def test_a_gate_without_events_ends_with_its_result(first_look, result, error):
    assert first_look(result=result) == (True, error)


def test_a_worker_on_a_local_channel_is_told_to_run_its_gate(shop, first_look):
    shop.put(broker=Broker("sqs://k:s@127.0.0.1:7001"))
    assert first_look() == (False, "")
    assert [each[1] for each in shop.controls.calls_of(RUN_COMMAND)] == ["w1@b1"]
    assert shop.tasks.sent == []
