"""What the client sends, and what it makes of an odd answer."""

import json

import pytest

import cyme.client
from cyme.client import BadReply, ConnectionFailed, commands
from cyme.client.errors import error_of
from cyme.client.events import row_in
from cyme.client.info import Info
from cyme.client.messages import path_of
from cyme.client.sse import FrameParser
from cyme.client.tasks import TaskResult
from tests.client.scripts import Script, fake_time

ANSWER = {"name": "w1", "uuid": "u1", "number": 1, "id": "c1"}


@pytest.mark.parametrize(
    ("call", "members"),
    [
        (lambda it: it.client.adoptions.add("w@h"), {"node": "w@h", "dry_run": False}),
        (lambda it: it.client.correct("u1", queue="q"), {"queue": "q"}),
        (lambda it: it.app.tasks.send("pay"), {"name": "pay", "args": [], "kwargs": {}}),
        (lambda it: it.app.queues.add("q", exchange=None, routing_key="k"), {"routing_key": "k"}),
        (lambda it: it.app.instances.get("w1").stop(), {"is_enabled": False}),
    ],
)
def test_a_request_has_only_what_was_given(call, members):
    script = Script(ANSWER)
    call(script)
    assert script.members == members


def test_a_release_names_only_the_flags_that_are_set():
    script = Script(ANSWER)
    script.app.releases.add(strict=True)
    assert script.members["strict"] is True
    assert "skip_comparison" not in script.members


def test_a_list_of_tasks_has_only_its_filters_in_the_query():
    script = Script([])
    script.client.tasks(app="shop")
    assert script.requests[0].query == "app=shop&limit=50"


def test_an_address_of_none_is_removed():
    script = Script({})
    script.client.membership.set_address(None)
    assert [str(each) for each in script.requests] == ["DELETE /cluster/address/"]


def test_the_name_of_a_queue_may_have_a_slash_in_an_asynchronous_write():
    assert path_of("shop", "queues", "!", "a/b") == "/shop/queues/!/a%2Fb/"


def test_an_instance_without_queues_needs_no_list_of_declarations(client, way):
    consumers = client.add("shop").instances.add("w1").consumers
    way.asked.clear()
    assert consumers.values() == []
    assert "GET /shop/queues/" not in way.asked


def test_a_command_is_no_string():
    script = Script(ANSWER)
    with pytest.raises(TypeError, match="as a list"):
        script.app.commands.start("ls -l")
    assert script.requests == []


def test_the_output_of_a_command_is_given_up_when_its_branch_stays_away(monkeypatch):
    fake_time(monkeypatch, commands)
    monkeypatch.setattr(commands, "RECONNECT_S", 2.5 * commands.RECONNECT_PAUSE_S)
    script = Script(ConnectionFailed("It is away."))
    with pytest.raises(ConnectionFailed):
        script.app.commands.get("c1").wait()
    assert len(script.requests) == 4


def test_a_list_in_place_of_an_object_is_no_answer_of_a_branch():
    with pytest.raises(BadReply, match="not a JSON object"):
        Script([]).client.membership.address()


def test_a_row_must_be_an_object():
    [frame] = FrameParser("").feed(b"event: app\ndata: [1]\n\n")
    with pytest.raises(BadReply, match="not a JSON object"):
        row_in(frame)


def test_odd_entries_of_a_problem_are_left_out():
    problem = {"errors": [1, {"parameter": "pool"}], "remedies": [1, {"action": "list"}]}
    error = error_of(400, {"content-type": "application/json"}, json.dumps(problem).encode())
    assert [each.parameter for each in error.faults] == ["pool"]
    assert [each.action for each in error.remedies] == ["list"]


def test_the_text_of_a_proxy_is_not_taken_for_a_problem():
    error = error_of(404, {"content-type": "text/plain"}, b'{"detail": "hush"}')
    assert error.detail == "The server answered the request with 404."


@pytest.mark.parametrize(
    ("value", "content"),
    [(None, b""), ({"content": "hi"}, b"hi"), ({"content": "/w==", "encoding": "base64"}, b"\xff")],
)
def test_the_content_of_a_result_is_bytes(value, content):
    assert TaskResult("u1", "SUCCESS", value).content == content


def test_a_task_equals_only_a_task():
    task = Script().app.tasks.of("u1")
    assert task == Script().app.tasks.of("u1")
    assert task != "u1"


def test_a_member_of_a_reply_cannot_pass_for_a_special_method():
    assert not hasattr(Info({"__deepcopy__": "x"}), "__deepcopy__")


def test_the_package_offers_no_private_name_of_its_modules():
    assert not hasattr(cyme.client, "error_of")
