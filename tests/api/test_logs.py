"""The log of a worker over HTTP."""

from datetime import UTC, datetime

import pytest

from cyme.models.access import Caller, Role
from cyme.watching.logs import use_cases as logs
from tests.api.branch import TOKENS
from tests.api.wire import RawClient
from tests.doubles import spy
from tests.waiting import eventually

LOG = "/foo/instances/w1/log/"


@pytest.fixture(autouse=True)
def _instance(branch, monkeypatch):
    monkeypatch.setattr(logs, "LOG_LONG_POLL_S", 0.1)
    monkeypatch.setattr(logs, "POLL_PERIOD_S", 0.01)
    assert branch.client.put("/foo/instances/w1/").status_code == 201


@pytest.fixture
def follower(server):
    with RawClient(server.address) as client:
        yield client


def follow(client, query="", *fields):
    """Begin to follow the log, and return the head of the answer."""
    client.ask(f"GET {LOG}?follow=1{query} HTTP/1.1", *fields)
    return client.read_until(b"\r\n\r\n").decode().lower()


def test_the_log_is_text_under_every_spelling(branch):
    assert branch.client.get(LOG).text == ""
    branch.logs.write("w1", "1 a", "2 b \N{BLACK HEART SUIT}")
    for path in (LOG, "/foo/instance/w1/log/", "/instances/w1/log"):
        answer = branch.client.get(path)
        assert answer.headers["content-type"] == "text/plain; charset=utf-8"
        assert answer.headers["cache-control"] == "no-store"
        assert answer.text == "1 a\n2 b \N{BLACK HEART SUIT}\n"


def test_as_many_lines_are_shown_as_asked_for(branch):
    now = branch.clock.wall()
    branch.logs.write("w1", *(f"{now - n} {n} s ago" for n in range(200, -1, -1)))
    moment = datetime.fromtimestamp(now - 2, UTC).isoformat()
    for params, shown in (
        ({}, 100),
        ({"lines": 2}, 2),
        ({"lines": 0}, 0),
        ({"since": 1.5}, 2),
        ({"since": 150}, 151),
        ({"since": moment}, 3),
        ({"since": moment, "lines": 1}, 1),
    ):
        lines = branch.client.get(LOG, params=params).text.splitlines()
        assert lines == [f"{now - n} {n} s ago" for n in reversed(range(shown))]
    for wrong in ("lines=-1", "lines=10001", "lines=many", "since=yesterday"):
        assert branch.client.get(LOG, query_string=wrong).status_code == 400


def test_what_cannot_be_read_is_a_problem_and_no_text(branch):
    client = branch.client
    assert client.get("/foo/instances/w2/log/").status_code == 404
    assert client.head("/foo/instances/w2/log/").status_code == 404
    assert client.head(LOG).status_code == 200
    branch.give_away("w1")
    answer = client.get(LOG, params={"follow": 1})
    assert answer.status_code == 503
    assert answer.headers["content-type"] == "application/problem+json"


def test_lines_come_as_they_are_written(branch, follower):
    branch.logs.write("w1", "1 a", "2 b")
    assert "transfer-encoding: chunked" in follow(follower, "&lines=1")
    assert follower.read_until(b"b\n\r\n") == b"4\r\n2 "
    branch.logs.write("w1", "3 c")
    assert follower.read_until(b"c\n\r\n") == b"4\r\n3 "


def test_it_ends_when_the_client_goes_away(branch, server):
    with RawClient(server.address) as client:
        assert "200 ok" in follow(client), "the head comes before the first line"
        assert branch.service.logs._followers == 1
    eventually(lambda: not branch.service.logs._followers)


def test_it_ends_when_the_token_is_revoked(branch, follower, monkeypatch):
    monkeypatch.setitem(TOKENS, "cyme_v_other", Caller(Role.VIEWER, "oscar"))
    follow(follower, "", "Authorization: Bearer cyme_v_other")
    monkeypatch.delitem(TOKENS, "cyme_v_other")
    assert follower.read_until(b"0\r\n\r\n") == b""
    eventually(lambda: not branch.service.logs._followers)


CHUNK = "/instances/w1/log/chunk/"


def test_chunks_bring_each_line_once(branch):
    def after(chunk):
        return branch.client.get(CHUNK, params={"cursor": chunk["cursor"]}).json

    before_the_log = branch.client.get(CHUNK, params={"lines": 0}).json
    branch.logs.write("w1", "1 same", "1 same")
    first = after(before_the_log)
    assert (first["text"], after(first)["text"]) == ("1 same\n1 same\n", "")
    branch.logs.write("w1", *["x" * 63] * 6_000)
    second = after(first)
    third = after(second)
    assert (second["has_more"], third["has_more"]) == (True, False)
    assert second["text"] + third["text"] == ("x" * 63 + "\n") * 6_000


@pytest.mark.parametrize("cursor", ["x", "1:2:b", "1:1-1--1-0:b", "1::"])
def test_a_malformed_cursor_is_refused(branch, cursor):
    assert branch.client.get(CHUNK, params={"cursor": cursor}).status_code == 400


def test_a_request_for_the_head_opens_no_log(branch):
    opened = spy(branch.service.logs, "open")
    assert branch.client.head(LOG).status_code == 200
    assert branch.client.head("/foo/instances/ghost/log/").status_code == 404
    opened.assert_not_called()
