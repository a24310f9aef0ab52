"""Flower's routes that send a task, read its result, or control a worker."""

import pytest

from cyme.models.task_events import FAILED, SUCCEEDED, TaskEvent
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.values import replace
from tests.api.branch import ADMIN
from tests.api.test_watched_workers import NODE
from tests.controller.house import service_of

ERROR = {"exc_type": "OSError", "exc_message": "redis://me:hush@db/0"}
MASKED_ERROR = "OSError('redis://me:********@db/0')"


@pytest.fixture
def client(flower, branch):
    branch.service = service_of(replace(branch.service.parts, default_result_backend="redis://db"))
    branch.service.watching.step()
    branch.controls.calls.clear()
    return flower(is_api_open=True)


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        (f"worker/queue/add-consumer/{NODE}", 400, "Missing argument queue"),
        (f"worker/queue/add-consumer/{NODE}?queue=+", 400, "Missing argument queue"),
        ("task/revoke/t1?terminate=maybe", 400, "Invalid argument 'maybe' of type 'bool'"),
        ("task/revoke/t1?terminate=1&signal=nap", 400, "Unknown signal 'nap'"),
        ("task/timeout/pay?workername=w&hard=inf", 400, "Invalid argument 'inf' of type 'float'"),
        ("task/timeout/pay?workername=w&soft=x", 400, "Invalid argument 'x' of type 'float'"),
        ("task/apply/ghost", 404, "Unknown task 'ghost'"),
        ("task/async-apply/ghost", 404, "Unknown task 'ghost'"),
        (f"task/timeout/ghost?workername={NODE}&hard=5", 404, "Unknown task 'ghost'"),
        (f"task/rate-limit/ghost?workername={NODE}&ratelimit=1/s", 404, "Unknown task 'ghost'"),
        ("worker/shutdown/ghost@h", 404, "Unknown worker 'ghost@h'"),
    ],
)
def test_a_wrong_command_is_refused_in_flowers_words(client, branch, path, status, text):
    reply = client.post(f"/api/{path}")
    assert (reply.status_code, reply.text) == (status, text)
    assert branch.tasks.requests == []


def test_a_routing_key_must_be_the_name_of_the_queue(client, branch):
    refused = client.post("/api/task/send-task/pay", json={"queue": "a", "routing_key": "b"})
    assert (refused.status_code, branch.tasks.requests) == (400, [])
    assert "takes a routing_key only if" in refused.text
    client.post("/api/task/send-task/pay", json={"queue": "a", "routing_key": "a"})
    assert [each.queue for each in branch.tasks.requests] == ["a"]


def test_a_task_without_an_expiry_never_expires(client, branch):
    assert client.post("/api/task/async-apply/pay").json["state"] == "PENDING"
    assert [each.expires for each in branch.tasks.requests] == [None]


def test_a_revocation_reaches_the_workers_with_its_signal(client, branch):
    reply = client.post("/api/task/revoke/t1?terminate=true&signal=kill")
    assert reply.json == {"message": "Revoked 't1'"}
    [call] = branch.controls.calls_of("revoke")
    assert "t1" in call[-1]
    assert "SIGKILL" in call[-1]


@pytest.mark.parametrize(
    ("outcome", "event", "shown"),
    [
        ({"result": {"sum": 3}}, {"result": "'cut'"}, {"sum": 3}),
        ({"note": "It is not kept."}, {"result": "{'sum': 4}"}, {"sum": 4}),
        ({"result": ERROR}, {"exception": "OSError(2, 'away')"}, "OSError(2, 'away')"),
        ({"result": ERROR}, {"exception": "OSError(2, 'aw"}, MASKED_ERROR),
    ],
)
def test_a_result_comes_from_the_source_that_has_it_whole(client, branch, outcome, event, shown):
    kind, state = (FAILED, "FAILURE") if "exception" in event else (SUCCEEDED, "SUCCESS")
    task = branch.tasks.new_id()
    branch.closed.put("/watched/?show_arguments=true", headers=ADMIN)
    branch.tasks.outcomes[task] = TaskOutcome(state=TaskState(state), **outcome)
    branch.send_task_events("watched", TaskEvent(kind, task, NODE, branch.clock.wall(), **event))
    assert client.get(f"/api/task/result/{task}").json["result"] == shown


@pytest.mark.parametrize(
    ("message", "line", "shown"),
    [
        ("no order 8, 7", "('no order 8', 7)", "ValueError('no order 8', 7)"),
        ("no order 8, 7", "no order 8, 7", "ValueError('no order 8, 7')"),
        ("(8, 7)", "(8, 7)", "ValueError('(8, 7)')"),
        ("8, 7", "8, 7", "ValueError('8, 7')"),
        ("gone", "(8, 7)", "ValueError('gone')"),
        pytest.param("gone", f"{'(' * 199}{'-' * 290})", "ValueError('gone')", id="too deep"),
    ],
)
def test_an_exception_keeps_its_arguments_before_its_event_has_come(
    client, branch, message, line, shown
):
    task = branch.tasks.new_id()
    branch.closed.put("/watched/?show_arguments=true", headers=ADMIN)
    branch.tasks.outcomes[task] = TaskOutcome(
        state=TaskState.FAILURE,
        result={"exc_type": "ValueError", "exc_message": message},
        traceback=f"Traceback (most recent call last):\nValueError: {line}\n",
    )
    assert client.get(f"/api/task/result/{task}").json["result"] == shown


def test_only_a_read_of_a_link_is_redirected(client):
    assert client.get("/tasks").status_code == 302
    assert client.post("/tasks").status_code == 403
