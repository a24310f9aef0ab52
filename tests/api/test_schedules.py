import pytest

from cyme.values import replace
from cyme.watching.diagnosis.facts.cluster import ClusterFactFinder
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.observations import observed


@pytest.fixture(autouse=True)
def schedules(client):
    for app in ("foo", "bar"):
        client.put(f"/{app}/")
        client.put(f"/{app}/queues/q/")
        given = {"task": "report", "cron": "0 3 * * *", "queue": "q"}
        assert client.put(f"/{app}/schedules/nightly/", json=given).status_code == 201


def test_lists_the_schedules_that_are_named(client):
    names = [(each["app"], each["name"]) for each in client.get("/cluster/schedules/").json]
    assert names == [("bar", "nightly"), ("foo", "nightly")]
    [found] = client.get("/cluster/schedules/?names=foo/nightly,foo/none").json
    assert (found["app"], len(found["next_runs"])) == ("foo", 1)


def test_lists_schedules_without_their_runs(client):
    listed = client.get("/cluster/schedules/?runs=0").json
    assert [(each["next_runs"], each["last_runs"]) for each in listed] == [([], []), ([], [])]


def test_nothing_was_due_since_a_schedule_was_paused(client, branch):
    client.put("/foo/schedules/often/", json={"task": "report", "every": 10, "queue": "q"})
    branch.clock.advance(30.0)
    assert len(client.get("/foo/schedules/often/").json["last_runs"]) == 3
    client.post("/foo/schedules/often/pause/")
    branch.clock.advance(30.0)
    assert len(client.get("/foo/schedules/often/").json["last_runs"]) == 3


def test_runs_that_pause_are_neither_shown_as_sent_nor_promised(client, branch, monkeypatch):
    client.put("/foo/schedules/often/", json={"task": "report", "every": 60, "queue": "q"})
    branch.clock.advance(190.0)
    now, path = branch.clock.wall(), "/foo/schedules/often/"
    before = client.get(path).json
    paused = observed(Cause.SCHEDULE_NOT_SENT, "foo", "a clock was ahead", "foo", now - 90)
    answer = [replace(paused, until=now + 120)], ()
    monkeypatch.setattr(ClusterFactFinder, "ask_branches", lambda _: answer)
    shown = client.get(path).json
    assert [each["state"] for each in shown["last_runs"]] == ["UNSENT", "UNSENT", None]
    assert shown["next_runs"][0] == before["next_runs"][2]
    troubles = {(each["app"], each["trouble"]) for each in client.get("/cluster/schedules/").json}
    assert troubles == {("foo", paused.reason), ("bar", "")}
