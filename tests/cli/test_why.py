"""``cyme why`` answers in one command, and ``cyme stack`` shows where a task is."""

import json

import pytest

from cyme.cli.exits import Exit
from cyme.client import Client
from cyme.client.replies.health import DiagnosisInfo
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.stacks import StackFrame, Thread
from cyme.watching.diagnosis.rules.findings import Basis, Diagnosis
from tests.support import WALL_S

TASK = "0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa"


@pytest.fixture(autouse=True)
def worker(branch, url):
    """A worker that has run a task for a while."""
    branch.client.simulate_put("/shop/")
    branch.client.simulate_put("/shop/queues/orders/")
    branch.client.simulate_put("/shop/instances/w1/?queues=orders")
    branch.supervisor.runs("w1", 7)
    running = HeldTask(uuid=TASK, name="mail", began_at=WALL_S - 360, queue="orders", pid=7)
    branch.inspections.answers["w1@branch1"] = WorkerAnswer(
        queues=("orders",), tasks=(running,), slots=1
    )
    frames = (
        StackFrame(function="send", file="mail.py", line=3),
        StackFrame(function="f", file="a.py"),
    )
    branch.stacks.threads = (Thread(name="T1", frames=frames), Thread(name="T2"))


def test_gives_the_cause_first_then_what_speaks_for_it_and_what_mends_it(cli, branch):
    branch.queue_monitor.depths["orders"] = 5
    lines = cli("why orders", code=Exit.FAILED).lines
    assert lines[:4] == [
        "The only slot is busy with mail for 6 min, and 5 more wait.",
        f"  w1 has been running mail for 6 min ({TASK})",
        "  5 messages in orders",
        "  -> cyme scale shop 2 --like w1",
    ]
    assert any(line.startswith("Ruled out: the broker answers") for line in lines)


def test_returns_0_where_nothing_is_stuck(cli, branch):
    assert cli("why").lines == [
        "Nothing is stuck.",
        "All is well. Checked 1 queue and 1 worker: 1 task running, 0 ended in the last minute.",
    ]
    assert cli("why queue/orders").lines[0] == "orders is empty."
    assert json.loads(cli("why -o json").out)["stuck"] is False


def test_what_could_not_be_asked_is_not_taken_for_well(cli, branch, monkeypatch):
    nothing = Diagnosis(unknown=("the state of amqp://mq// (no answer in time)",), is_whole=False)
    monkeypatch.setattr(branch.service.diagnoses, "why", lambda *_: nothing)
    lines = cli("why", code=Exit.UNREACHABLE).lines
    assert lines[0] == "Cyme cannot tell whether anything is stuck."
    assert lines[-1].startswith("Not known: the state of amqp://mq//")


def test_what_is_only_concluded_is_labelled_so(cli, branch):
    branch.client.simulate_put("/shop/queues/lonely/")
    branch.queue_monitor.depths["lonely"] = 5
    lines = cli("why lonely", code=Exit.FAILED).lines
    assert lines[0].startswith("Probably: No worker consumes from lonely")
    assert any(line.startswith("Not known: whether unmanaged workers") for line in lines)


def test_shows_where_a_task_is(cli):
    ran = cli("stack", TASK)
    assert ran.lines == ["  send  mail.py:3", "  f  a.py:0"]
    assert ran.err == "mail runs on w1 as process 7:\n"
    assert cli("stack", f"task/{TASK}", "--all").lines[-1] == "thread T2"
    assert json.loads(cli("stack", TASK, "-o", "json").out)["pid"] == 7


def test_an_instance_is_described_with_the_tasks_that_it_holds(cli):
    lines = cli("describe instance w1").lines
    assert any(line.split()[:3] == [TASK, "mail", "active"] for line in lines)


@pytest.fixture
def reserved_verdict(branch, monkeypatch):
    unseen = "Cyme cannot see the tasks of w2"
    found = Diagnosis(basis=Basis(queues=1, died=1), notes=(unseen,), unknown_notes=(unseen,))
    monkeypatch.setattr(branch.service.diagnoses, "why", lambda *_: found)
    return [unseen, "1 worker ended without a shutdown a moment ago"], str(found.basis)


def test_a_verdict_with_a_reservation_does_not_repeat_that_nothing_is_stuck(cli, reserved_verdict):
    (unseen, died), checked = reserved_verdict
    lines = ["Nothing is stuck.", f"But {died}.", checked, f"{unseen}."]
    assert cli("why").lines == cli("status").lines[-4:] == lines


def test_the_parts_of_a_verdict_have_their_own_fields(cli, reserved_verdict):
    (unseen, died), checked = reserved_verdict
    found = json.loads(cli("why -o json").out)
    assert found["verdict"] == f"Nothing is stuck, but {unseen}, and {died}. {checked}"
    assert (found["answer"], found["basis_text"]) == ("Nothing is stuck.", checked)
    assert found["reservations"] == [
        {"text": unseen, "is_unknown": True},
        {"text": died, "is_unknown": False},
    ]


def test_the_verdict_of_an_earlier_branch_is_shown_whole(cli, monkeypatch):
    verdict = "Nothing is stuck, but 1 periodic task stopped arriving. Checked 1 queue."
    earlier = DiagnosisInfo({"summary": "orders is empty.", "verdict": verdict})
    monkeypatch.setattr(Client, "why", lambda *_, **__: earlier)
    assert cli("why").lines == ["orders is empty.", verdict]
    assert cli("status").lines[-1] == verdict


def test_an_id_without_a_record_is_called_so_before_what_may_hold_it_up(cli, branch):
    branch.queue_monitor.depths["orders"] = 5
    lines = cli("why", TASK.replace("aa", "bb"), code=Exit.FAILED).lines
    assert lines[0].startswith("Cyme has no record of it.")
    assert lines[2].startswith("The only slot is busy")
