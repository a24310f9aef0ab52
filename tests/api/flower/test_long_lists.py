"""Flower's list of tasks, where it is long or reads a long history."""

import json

import pytest
from falcon import testing

from cyme.api.flower import tasks as routes
from cyme.api.streaming import long_replies
from cyme.errors import Unavailable
from cyme.peers.late_branches import note_late
from cyme.watching.attempts.snapshot import TaskSnapshot
from tests.doubles import spy, stub

COUNT = 10


@pytest.fixture
def client(flower, monkeypatch):
    monkeypatch.setattr(routes, "FOUND_AT_A_TIME", 2)
    monkeypatch.setattr(long_replies, "SHORT_BYTES_MAX", 1_500)
    monkeypatch.setattr(long_replies, "UNDER_WAY_MAX", 1)
    return flower(is_api_open=True)


@pytest.fixture
def read(client, branch):
    """Give the branch a history, and return the list of the ids that are read from it."""
    uuids = []

    def matching(_wanted):
        for number in range(COUNT):
            uuids.append(f"t{number}")
            yield TaskSnapshot(uuid=f"t{number}", root="first", parent="first")

    stub(branch.service.task_reports, "matching", side_effect=matching)
    return uuids


def begun(client):
    """Return the body of a list that nobody has read yet."""
    return client.app(testing.create_environ("/api/tasks"), testing.StartResponseMock())


def test_a_long_list_is_read_while_it_is_sent(client, read):
    body = begun(client)
    assert len(read) < COUNT
    assert list(json.loads(b"".join(body))) == [f"t{number}" for number in range(COUNT)]


def test_a_further_long_list_is_refused_until_one_has_ended(client, read):
    client.head("/api/tasks")
    body = begun(client)
    assert client.get("/api/tasks").status_code == 503
    assert list(client.get("/api/tasks?limit=1").json) == ["t0"]
    body.close()
    assert len(client.get("/api/tasks").json) == COUNT


def fail():
    raise Unavailable("It is away.")


@pytest.mark.parametrize("fault", [fail, lambda: note_late(["b2"])])
def test_a_list_that_cannot_be_completed_is_cut_off(client, branch, fault):
    def matching(_wanted):
        yield from (TaskSnapshot(uuid=f"t{number}") for number in range(COUNT))
        fault()

    stub(branch.service.task_reports, "matching", side_effect=matching)
    with pytest.raises(ConnectionAbortedError):
        list(begun(client))


def test_a_workflow_is_read_once_for_all_pieces(client, branch, read):
    member = TaskSnapshot(uuid="t0", root="first", parent="t9")
    below = stub(branch.service.workflows, "below", return_value=[member])
    assert client.get("/api/tasks").json["t9"]["children"] == ["t0"]
    below.assert_called_once()


@pytest.mark.parametrize(
    ("query", "texts", "sort_by"),
    [
        ("search=pay+OR+(mail+ann@host)", ("pay", "ann@host"), ""),
        ("search=kwargs:user=71&sort_by=name", ("71",), ""),
        ("search=kwargs:user=o'neil", ("user",), ""),
        ("sort_by=-name&limit=3&offset=2", (), "-name"),
    ],
)
def test_the_history_learns_what_a_list_keeps(client, branch, query, texts, sort_by):
    stub(branch.service.telemetry.queries, "start_of_newest", return_value=7.0)
    matching = spy(branch.service.task_reports, "matching")
    assert client.get(f"/api/tasks?{query}").json == {}
    (wanted,) = matching.call_args.args
    assert (wanted.hint.texts, wanted.hint.sort_by, wanted.since) == (texts, sort_by, 7.0)
    assert wanted.hint.count == (5 if sort_by else 0)
