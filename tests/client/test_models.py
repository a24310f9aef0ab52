"""What docs/reference/client.rst does not show of models and sections; test_docs plays that."""

import copy
import json
import pickle
import socket
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from cyme.client import (
    Client,
    Conflict,
    Event,
    Info,
    NotFound,
    PreconditionFailed,
    Timeout,
    plain,
)
from cyme.models.application import Application, Declaration
from cyme.values import asdict, replace
from tests.support.clock import WALL_S
from tests.waiting import eventually


def test_the_client_and_its_sections_are_collections(client, way):
    app = client.add("foo", "amqp://me:pw@host:5673/vhost")
    assert (str(app), repr(app), hash(app)) == ("foo", "<App: foo>", hash(client["foo"]))
    assert (client.all(), client.keys(), list(client), len(client)) == (["foo"],) * 3 + (1,)
    worker = app.instances.add("w1", config="task_time_limit=9", max_concurrency=2)
    assert (worker.extra_config, worker.min_concurrency, worker.is_enabled) == (
        "task_time_limit=9", 1, True,
    )  # fmt: skip
    assert app.created_at == datetime.fromtimestamp(WALL_S, UTC)
    assert dict(app.instances.items()) == {"w1": worker}
    assert worker in client.instances
    assert app not in app.instances
    way.asked.clear()
    assert client.instances.all() == app.instances.values() == [worker]
    assert way.asked == ["GET /instances/", "GET /foo/instances/"]
    stale = app.etag
    app.update(max_concurrency=3)
    with pytest.raises(PreconditionFailed):
        app.delete(if_match=stale)
    del app.instances["w1"]
    del client["foo"]
    assert client, "a client of no apps is one too"
    assert len(client) == 0
    with pytest.raises(NotFound, match="no app named 'foo'"):
        client.delete("foo")


def test_an_instance_moves_and_a_branch_is_drained(client):
    worker = client.add("foo").instances.add("w1")
    with pytest.raises(Conflict):
        worker.move()
    assert worker.move("branch1").branch == "branch1"
    assert (worker.scale(3).max, worker.autoscale().min) == (3, 3)
    branch = client.branch("branch1")
    assert [move.target for move in branch.drain(dry_run=True)] == [None]
    assert not branch.refresh().drained
    branch.drain()
    assert branch.refresh().drained
    branch.undrain()
    assert not branch.refresh().drained
    with pytest.raises(Conflict, match="Drain it"):
        branch.delete()


def test_parameters_may_be_paths_and_nothing_else_that_json_cannot_hold(client):
    app = client.add("foo", workdir=Path("/srv/foo"))
    assert app.workdir == "/srv/foo"
    with pytest.raises(TypeError, match="datetime"):
        app.schedules.add("s", "mail", [datetime.now(UTC)], every=60)


def test_an_app_shows_what_its_workers_run_with(client):
    found = client.add("foo", pool="solo").application()
    assert ("worker_pool", "solo", "told") in [
        (each.name, each.value, each.origin) for each in found.settings
    ]


def test_queues_are_declared_with_options(client):
    app = client.add("foo")
    queue = app.queues.add("q", "ex", "topic", "a.#", durable=False, queue_arguments={"x": 1})
    assert (queue.exchange, queue.exchange_type, queue.routing_key) == ("ex", "topic", "a.#")
    assert queue.options == {"durable": False, "queue_arguments": {"x": 1}}
    assert (queue.app, repr(queue)) == ("foo", "<Queue: q>")
    plain_one = app.queues.add("p")
    assert (plain_one.exchange, plain_one.options) == (None, None)
    assert queue.update(routing_key=None).routing_key is None
    assert [each.name for each in app.queues.all()] == ["p", "q"]
    assert [(each.app, each.name) for each in client.all_queues()] == [("foo", "p"), ("foo", "q")]
    assert app.queues.add("r", options={"durable": True}).options == {"durable": True}
    queue.delete()
    app.queues.delete(plain_one)
    assert list(app.queues) == ["r"]


@pytest.mark.parametrize("name", ["", None, "foo/queues/q", 5])
def test_no_name_leads_to_something_else(client, way, name):
    app = client.add("foo")
    app.queues.add("q")
    asked = list(way.asked)
    for do in (client.get, client.delete, app.instances.of(name).write):
        with pytest.raises(NotFound, match="is not valid in a path"):
            do(name)
    if name:  # without one it is given one
        with pytest.raises(NotFound, match="is not valid in a path"):
            app.instances.add(name)
    assert way.asked == asked
    if not name:
        assert app.instances.add(name, queues="").name


def test_an_instance_has_queues_that_its_application_declares(client, branch):
    app = client.add("foo", celery_app="foo")
    mails = Declaration(name="mails", exchange="post", exchange_type="direct", routing_key="m")
    branch.find_application.answer_with(lambda *_: Application(queues=(mails,)))
    app.queues.add("q", routing_key="k")
    for one in ("mails", app.queues["q"]):
        assert len(app.instances.add("w1", queues=one).queues) == 1
    worker = app.instances.add("w1", queues=["mails", "q"])
    assert [(each.name, each.routing_key) for each in worker.queues] == [("mails", "m"), ("q", "k")]
    odd = replace(mails, name="mails/eu:1 %2F")
    branch.find_application.answer_with(lambda *_: Application(queues=(odd,)))
    worker.consumers.add(app.queues[odd.name])
    assert [each.name for each in worker.queues] == ["q", odd.name], "nobody declares mails now"
    assert app.instances.add("w1", queues=odd.name).queue_names == (odd.name,)
    worker.consumers.delete(odd.name, nowait=True)
    eventually(lambda: odd.name not in worker.consumers)
    assert app.queue_url(odd.name, "http://host/").info.queue == odd.name


def test_nowait_goes_through_the_form_with_an_exclamation_mark(client, way):
    app = client.add("foo", nowait=True)
    assert app.name == "foo"
    eventually(lambda: "foo" in client)
    queue = app.queues.add("q", nowait=True, routing_key="k")
    eventually(lambda: "q" in app.queues)
    assert queue.routing_key == "k"
    worker = app.instances.add("w1", nowait=True)
    eventually(lambda: "w1" in app.instances)
    assert (worker.app, worker.pool) == ("foo", "prefork")
    worker.consumers.add(queue, nowait=True)
    eventually(lambda: list(worker.consumers) == ["q"])
    assert worker.autoscale(max=5, nowait=True) == Info({"max": 5})
    eventually(lambda: worker.autoscale().max == 5)
    worker.consumers.delete("q", nowait=True)
    eventually(lambda: not list(worker.consumers))
    worker.delete(nowait=True)
    eventually(lambda: not list(app.instances))
    app.queues.delete("q", nowait=True)
    eventually(lambda: not list(app.queues))
    client.delete("foo", nowait=True)
    eventually(lambda: not list(client))
    writes = [asked for asked in way.asked if asked.startswith(("PUT", "DELETE"))]
    assert len(writes) == 9
    assert all("/!/" in asked for asked in writes)
    unnamed = client.add("bar").instances.add(nowait=True)
    eventually(lambda: unnamed.name in client.instances)


def test_waits_until_a_worker_runs(client, branch):
    worker = client.add("foo").instances.add("w1")
    with pytest.raises(Timeout, match=r"not running or stopped after 0.1 s: it is pending \("):
        worker.wait(("stopped", "running"), timeout_s=0.1)
    branch.supervisor.runs("w1", 12, 13)
    assert worker.wait().pids == (12, 13)
    with socket.create_server(("127.0.0.1", 0)) as still:
        silent = Client(f"http://127.0.0.1:{still.getsockname()[1]}").apps.of("foo").instances
        began = time.monotonic()
        with pytest.raises(Timeout):
            silent.of("w1").wait(timeout_s=0.3)
        assert time.monotonic() - began < 10
    assert worker.since == datetime.fromtimestamp(WALL_S, UTC)
    assert client.get("foo").instances.add("w2", wait_s=1).name == "w2"
    assert branch.supervisor.waited == ["w2"]


def test_what_was_not_read_is_read_when_it_is_asked_for(client, way):
    client.add("foo", pool="solo")
    way.asked.clear()
    app = client.apps.of("foo")
    assert way.asked == []
    assert (app.name, app.pool, app.info.pool) == ("foo", "solo", "solo")
    assert way.asked == ["GET /foo/"]
    nowhere = client.apps.of("bar")
    with pytest.raises(NotFound):
        _ = nowhere.pool


def test_an_info_is_a_mapping_with_attributes():
    info = Info({"a": {"b": [{"c": 1}]}, "password": "s3cret"})
    assert (info.a.b[0].c, info["a"]["b"][0]["c"], len(info), "a" in info) == (1, 1, 2, True)
    assert plain(info) == {"a": {"b": [{"c": 1}]}, "password": "s3cret"}
    assert json.dumps(plain(info))
    assert info == {"a": {"b": [{"c": 1}]}, "password": "s3cret"}
    assert "s3cret" not in repr(info)
    assert "password" in dir(info)
    assert pickle.loads(pickle.dumps(info)) == copy.deepcopy(info) == info
    event = Event.of({"at": "2026-01-01T00:00:00Z", "kind": "a.b", "data": {"b": [{"c": 1}]}})
    assert asdict(event)["data"] == {"b": [{"c": 1}]}
    with pytest.raises(AttributeError, match="there are a, password"):
        _ = info.nothing


def test_a_write_sends_its_parameters_as_they_are_and_reports_what_existed(client):
    created = client.apps.write("foo", {"pool": "solo", "max_concurrency": "1"})
    assert (created.existed, created.info.pool, created.info.max_concurrency) == (False, "solo", 1)
    changed = client.apps.write("foo", {"pool": None}, if_match="*")
    assert (changed.existed, changed.info.pool == "solo") == (True, False)
    instances = client.apps.of("foo").instances
    unnamed = instances.write(None, {}).info.name
    assert instances.all_names() == [unnamed]
    assert instances.remove(unnamed).ok == "ok"
    assert instances.all_names() == []
