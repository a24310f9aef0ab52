"""The addresses of the API: the bare one, those under a prefix, and those of health checks."""

import pytest

from cyme import Client
from cyme.api.http.prefix import under_prefix
from cyme.client import task_methods
from cyme.models.task_events import TaskEvent, TaskEventKind
from tests.api import echo
from tests.api.branch import client_of
from tests.support import WALL_S

PREFIX = "/ops/cyme"
CHROME = {"Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"}


@pytest.fixture
def prefixed(branch):
    return client_of(under_prefix(branch.app, PREFIX))


def test_a_browser_at_the_bare_address_gets_the_page(branch, prefixed):
    from_a_link = CHROME | {"Sec-Fetch-Site": "cross-site", "Referer": "https://wiki.example/"}
    for client, path, headers, location in (
        (branch.closed, "/", CHROME, "./admin/"),
        (branch.client, "/", from_a_link, "./admin/"),
        (branch.client, "/", CHROME | {"X-Forwarded-Prefix": "/cyme"}, "/cyme/admin/"),
        (prefixed, PREFIX, CHROME, f"{PREFIX}/admin/"),
        (prefixed, f"{PREFIX}/", CHROME | {"X-Forwarded-Prefix": PREFIX}, f"{PREFIX}/admin/"),
    ):
        reply = client.get(path, headers=headers)
        assert (reply.status_code, reply.headers["location"]) == (302, location)
    assert branch.client.get("/?details=1", headers=from_a_link).status_code == 403


def test_a_program_at_the_bare_address_gets_the_apps(client):
    client.put("/foo/")
    of_java = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"
    for accepted in ("", "*/*", "application/json", of_java):
        assert client.get("/", headers={"Accept": accepted}).json == ["foo"]


def test_health_checks_answer_under_any_host_name(branch, prefixed):
    for path in ("/ping", "/healthz", "/readyz/"):
        for whole in (path, PREFIX + path):
            assert prefixed.get(whole, headers={"Host": "pod.example"}).status_code == 200
        assert branch.client.get(path, headers={"Origin": "http://evil.example"}).status_code == 403
    branch.client.put("/healthcheck/")
    assert branch.client.get("/healthcheck", headers={"Host": "pod.example"}).status_code == 421


def test_replies_under_a_prefix_lead_to_addresses_under_it(prefixed):
    assert prefixed.put(f"{PREFIX}/foo/").headers["location"] == f"{PREFIX}/foo/"
    assert prefixed.put(f"{PREFIX}/!/bar/").headers["location"] == f"{PREFIX}/bar/"
    page = prefixed.get(f"{PREFIX}/admin/tasks").text
    assert page.count(f'"{PREFIX}/admin/static/') == page.count("/admin/static/") > 10
    assert prefixed.get(f"{PREFIX}/openapi.json").json["servers"] == [{"url": PREFIX}]
    assert "servers" not in prefixed.get("/openapi.json").json
    assert prefixed.get(f"{PREFIX}x/foo/").status_code == 404


def test_the_client_works_under_a_prefix(branch, monkeypatch):
    monkeypatch.setattr(task_methods, "TASKS_IN_A_PAGE_MAX", 2)
    for path in ("/foo/", "/foo/queues/q/", "/foo/instances/w1/"):
        branch.client.put(path)
    received = TaskEventKind.RECEIVED
    events = [TaskEvent(received, f"u{n}", "w1@branch1", WALL_S + n, "add") for n in range(5)]
    branch.send_task_events("foo", *events)
    with (
        echo.serving(under_prefix(branch.app, PREFIX)) as server,
        Client(f"http://127.0.0.1:{server.address[1]}{PREFIX}/") as client,
    ):
        assert len({each.uuid for each in client.all_tasks(limit=5)}) == 5
        link = client.calls.ask("GET", "/cluster/tasks/?limit=1").headers["link"]
        assert link.startswith(f"<{PREFIX}/cluster/tasks/?")
        client.calls.ask("POST", "/foo/queue/q/http://m/a%2Fb?c=d")
    assert "http://m/a%2Fb?c=d" in str(branch.tasks.sent)
