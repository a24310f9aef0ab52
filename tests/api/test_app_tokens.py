"""The token of one app: every route is tried with it, beside an app that it must never see."""

import re

import pytest

from cyme.api.app import create_app
from cyme.api.scopes.table import OPEN
from cyme.api.streaming import rows
from cyme.errors import Unavailable
from cyme.models.access import Caller, Role
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.history.period_figures import together
from tests.api.branch import ADMIN, OPERATOR, TOKENS, client_of
from tests.api.routing import quick_app
from tests.api.streams import serving
from tests.api.test_roles import NAMES, PUBLIC, served
from tests.doubles import stub

CALLERS = TOKENS | {"cyme_a_ci": Caller(Role.ADMIN, "ci", app="shop")}
CI = {"Authorization": "Bearer cyme_a_ci"}
BUNDLE = "0123456789abcdef"
SHIPPED = {"arguments": "--uid shop --gid shop", "celery_app": "shop", "bundle": BUNDLE}

#: The routes without an app that change something, and are open to the token.
SHARED_WRITES = tuple(
    f"/cluster/{each}"
    for each in (
        "archives/",
        "trial",
        "comparison",
        "mutes",
        "tasks/retry",
        "tasks/cancel",
        "tasks/waiting",
        "unmanaged-workers",
    )
)


def ok(reply):
    assert reply.status_code < 300, reply.text
    return reply


def failed_task(branch, app):
    about = (f"{app}-task", f"{app}-1@branch1", branch.clock.wall())
    yield TaskEvent(TaskEventKind.RECEIVED, *about, name=f"{app}.work", queue=f"{app}-1")
    yield TaskEvent(TaskEventKind.FAILED, *about, exception=f"KeyError('{app}')")


@pytest.fixture(name="client")
def with_two_apps(branch):
    """Everything of an app has its name in it. Both apps use one broker."""
    client = client_of(quick_app(branch.service, authenticate=CALLERS.get, open_access=False))
    for app in ("shop", "payroll"):
        for path, body in {
            "": {"env": {"KEY": f"{app}-key"}, "broker": "redis://localhost:1/0"},
            f"queues/{app}-1/": {},
            f"instances/{app}-1/": {"queues": [f"{app}-1"]},
            f"schedules/{app}-1/": {"task": f"{app}.tick", "every": 60, "queue": f"{app}-1"},
            f"limits/{app}-1/": {"at_once": 1},
            "scaling/": {"wait_under": 30, "max": 2},
        }.items():
            ok(client.put(f"/{app}/{path}", json=body, headers=ADMIN))
        ok(client.post(f"/{app}/releases/", json={"max_concurrency": 2}, headers=ADMIN))
        mute = {"cause": "no-consumer", "subject": f"{app}-1", "app": app, "until": 60}
        ok(client.post("/cluster/mutes/", json=mute, headers=ADMIN))
        branch.send_task_events(app, *failed_task(branch, app))
    return client


def requests(branch, app, owner):
    """Yield all requests, with one app in the path and the objects of an owner."""
    own = f"{owner}-1"
    names = NAMES | {"app": app, "name": own, "queue": own, "task": f"{owner}-task"}
    api = create_app(branch.service, authenticate=CALLERS.get, open_access=False)
    for verb, template in sorted(served(api), key=lambda it: (it[0] != "GET", it[0] == "DELETE")):
        if f"{verb} {template}" not in PUBLIC:
            path = re.sub(r"{([\w:]+)}", lambda found: names[found[1]], template)
            without_wait = {"events": "follow=0", "wait": "timeout=0", "masked": "timeout=0"}
            waits = without_wait.get(path[1:].split("-task/")[-1])
            for query in [waits] if waits else ["", "details=1"] if verb == "GET" else [""]:
                yield verb, template, path, query


def records_of_payroll(branch):
    records = branch.records
    kinds = (records.app, records.instances_of, records.queues_of, records.schedules_of)
    return [read("payroll") for read in (*kinds, records.release)]


def test_every_route_of_another_app_is_refused(branch, client):
    tried = [it for it in requests(branch, "payroll", "payroll") if "{app}" in it[1]]
    for verb, _, path, query in tried:
        reply = client.request(verb, path, headers=CI, query_string=query)
        assert (reply.status_code, verb == "HEAD" or "only for the app" in reply.text) == (
            403,
            True,
        )
    assert len(tried) > 200


def test_no_route_shows_or_changes_anything_of_another_app(branch, client):
    before, narrowed = records_of_payroll(branch), set()
    for verb, template, path, query in requests(branch, "shop", "shop"):
        reply = client.request(verb, path, headers=CI, query_string=query)
        assert reply.status_code != 500, (verb, path)
        assert "payroll" not in reply.text, (verb, path)
        if verb == "GET" and reply.status_code == 200 and "shop" in reply.text:
            if "payroll" in client.get(path, headers=ADMIN, query_string=query).text:
                narrowed.add(template)
        elif verb not in {"GET", "HEAD"} and "shop" not in path:
            assert reply.status_code == 403 or path.startswith(SHARED_WRITES), (verb, path)
    lists = (
        "tasks",
        "failures",
        "schedules",
        "limits",
        "releases",
        "scaling",
        "mutes",
        "consumers",
    )
    assert narrowed >= {
        "/",
        "/instances",
        "/queues",
        "/events",
        *(f"/cluster/{it}" for it in lists),
    }
    assert records_of_payroll(branch) == before


def test_no_route_reaches_an_instance_or_a_task_of_another_app(branch, client):
    before = records_of_payroll(branch)
    for verb, template, path, query in requests(branch, "shop", "payroll"):
        if (
            re.search(r"(instances?|earlier-workers)(/!)?/{name}|{task}", template)
            and "details" not in query
        ):
            assert client.request(verb, path, headers=CI, query_string=query).status_code == 403, (
                path
            )
    assert records_of_payroll(branch) == before


def test_a_slow_history_opens_no_result_of_another_app(branch, client):
    stub(branch.service.telemetry.known, "find", side_effect=Unavailable("The history is slow."))
    for question in ("state", "result", "wait"):
        reply = client.get(f"/shop/query/payroll-task/{question}/", headers=CI)
        assert (reply.status_code, reply.headers["Retry-After"]) == (503, "2")


def test_parameters_reach_no_other_app(client):
    ok(client.put("/shop/queues/payroll-1/", headers=CI))
    other = {"kind": "app", "app": "shop", "name": "payroll", "parameters": {}}
    for verb, path, body in [
        ("GET", "/cluster/tasks/?app=shop,payroll", None),
        ("GET", "/cluster/tasks/running/?instance=payroll-1", None),
        ("GET", "/cluster/why/?app=payroll", None),
        *(("GET", f"/cluster/why/?subject=payroll{it}", None) for it in ("", "-1", "-task")),
        ("GET", "/shop/queues/payroll-1/tasks/", None),
        ("PUT", "/shop/queues/payroll-1/purge/?expect=0", None),
        ("POST", "/shop/commands/", {"command": ["true"], "instance": "payroll-1"}),
        ("POST", "/cluster/tasks/retry/", {"app": ["payroll"]}),
        ("POST", "/cluster/tasks/cancel/", {"app": ["payroll"]}),
        ("POST", "/cluster/tasks/waiting/", {"app": ["payroll"]}),
        ("GET", "/cluster/why/?subject=payroll.work", None),
        ("POST", "/cluster/mutes/", {"cause": "no-consumer", "app": "payroll"}),
        *(
            ("POST", "/cluster/mutes/", {"cause": "no-consumer", "subject": subject})
            for subject in ("payroll", "payroll.work", "branch1", "redis://localhost:1/0")
        ),
        ("POST", "/cluster/unmanaged-workers/celery@host/control/", {"command": "shutdown"}),
        ("POST", "/cluster/trial/", {"changes": [other]}),
        ("POST", "/cluster/comparison/", {"records": [other]}),
    ]:
        assert client.request(verb, path, json=body, headers=CI).status_code == 403, path
    assert ok(client.get("/cluster/tasks/?instance=payroll-1", headers=CI)).json == []


def test_only_operations_of_the_cluster_are_closed(branch, client):
    of_cluster = (
        "access adoptions address alert-targets audit backup invitations rebalance rotation tokens "
        "tasks/uncopied unmanaged-workers/"
    )
    closed = ("/branches/", "/tokens", "/{app}/invocations")
    closed += tuple(f"/cluster/{each}" for each in of_cluster.split())
    for verb, template, path, query in requests(branch, "shop", "shop"):
        if client.request(verb, path, headers=CI, query_string=query).status_code == 403:
            assert template.startswith(closed), (verb, template)


def test_a_retry_by_filter_takes_the_tasks_of_the_app(client):
    def matched(headers):
        [retry] = ok(client.post("/cluster/tasks/retry/?dry_run=1", headers=headers)).json
        return retry["matched"]

    assert (matched(ADMIN), matched(CI)) == (2, 1)
    assert [it["by"] for it in ok(client.get("/cluster/tasks/retry/", headers=CI)).json] == ["ci"]


def test_a_group_is_retried_if_all_its_tasks_are_of_the_app(branch, client):
    for app, group in (("shop", "own"), ("shop", "mixed"), ("payroll", "mixed")):
        about = (f"{app}-{group}", f"{app}-1@branch1", branch.clock.wall())
        received = TaskEvent(TaskEventKind.RECEIVED, *about, name=f"{app}.work", group=group)
        branch.send_task_events(app, received, TaskEvent(TaskEventKind.FAILED, *about))
    ok(client.post("/cluster/tasks/own/retry/", headers=CI))
    ok(client.get("/cluster/workflows/own/", headers=CI))
    for path in ("/cluster/tasks/mixed/retry/", "/cluster/workflows/mixed/continue/"):
        assert client.post(path, headers=CI).status_code == 403


def test_a_task_shows_no_child_of_another_app(branch, client):
    for app in ("shop", "payroll"):
        about = (f"{app}-child", f"{app}-1@branch1", branch.clock.wall())
        family = {"root": "shop-task", "parent": "shop-task"}
        branch.send_task_events(app, TaskEvent(TaskEventKind.RECEIVED, *about, "work", **family))

    def children(headers):
        task = ok(client.get("/cluster/tasks/shop-task/", headers=headers)).json
        return {each["uuid"] for each in task["children"]}

    assert (children(ADMIN), children(CI)) == ({"shop-child", "payroll-child"}, {"shop-child"})


def test_the_token_mutes_and_unmutes_in_its_app(client):
    for subject in ({}, {"subject": "shop-1"}, {"subject": "shop.work"}):
        mute = {"cause": "tasks-failing", **subject}
        assert ok(client.post("/cluster/mutes/", json=mute, headers=CI)).json["app"] == "shop"
    for mute in client.get("/cluster/mutes/", headers=ADMIN).json:
        client.delete(f"/cluster/mutes/{mute['id']}/", headers=CI)
    assert [it["app"] for it in client.get("/cluster/mutes/", headers=ADMIN).json] == ["payroll"]


def test_the_token_reads_the_metrics_of_its_app(client):
    assert "payroll.work" in client.get("/metrics", headers=ADMIN).text
    text = ok(client.get("/metrics", headers=CI)).text
    assert ("shop.work" in text, "payroll" in text, "cyme_http" in text) == (True, False, False)


def test_the_token_gets_the_period_of_its_app(branch, client):
    period = stub(branch.service.telemetry.queries, "period", return_value=together([]))
    for headers in (CI, ADMIN):
        ok(client.get("/cluster/period/?since=600", headers=headers))
    assert [each.args[1:] for each in period.call_args_list] == [(("shop",),), ()]


def test_the_token_deletes_and_creates_an_app_without_a_user(client):
    ok(client.delete("/shop/?force=1", headers=CI))
    ok(client.put("/shop/", headers=CI))


def test_an_operation_without_a_rule_is_closed(client, monkeypatch):
    ok(client.get("/shop/", headers=CI))
    monkeypatch.delitem(OPEN, "AppsResource.show_app")
    assert "cannot show an app" in client.get("/shop/", headers=CI).json["detail"]


def test_a_stream_has_the_rows_and_events_of_its_app_only(branch, client, monkeypatch):
    monkeypatch.setattr(rows, "ROWS_S", 0.01)
    with (
        serving(branch, authenticate=CALLERS.get) as server,
        server.follow("/events/?rows=1&limit=99", "Authorization: Bearer cyme_a_ci") as follower,
    ):
        frames = [follower.frame()]
        ok(client.delete("/instances/payroll-1/", headers=ADMIN))
        for app in ("payroll", "shop"):
            ok(client.put(f"/{app}/queues/new/", headers=ADMIN))
        while frames[-1].event != "queue":
            frames.append(follower.frame())
    assert "shop" in repr(frames)
    assert "payroll" not in repr(frames)


@pytest.fixture(name="separated")
def with_a_separated_app(branch):
    client = client_of(quick_app(branch.service, authenticate=CALLERS.get, open_access=False))
    ok(client.put("/shop/", json=SHIPPED, headers=ADMIN))
    return client


@pytest.mark.parametrize(
    "change",
    [
        {"arguments": None},
        {"arguments": "--uid root --gid shop"},
        {"arguments": "--uid shop --gid 0"},
        {"bundle": None},
        {"workdir": "/tmp"},
        {"result_backend": "file:///etc"},
    ],
)
def test_the_token_cannot_get_its_code_to_the_user_of_the_branch(separated, change):
    paths = {"/shop/": {}, "/!/shop/": {}, "/shop/releases/": {}, "/shop/plan/": {}}
    if None not in change.values():  # an instance would inherit the value
        paths |= {"/shop/instances/": {}, "/shop/instances/w1/": {}}
    if "arguments" in change:
        paths["/shop/bundles/"] = {"archive": BUNDLE}
    for path, more in paths.items():
        assert separated.post(path, json=change | more, headers=CI).status_code == 403, path
    harmless = {"arguments": "--gid=shop --uid=shop -E", "env": {"A": "b"}}
    ok(separated.put("/shop/", json=harmless, headers=CI))


def test_the_token_cannot_create_its_app_again_without_the_user(separated):
    assert separated.delete("/shop/", headers=CI).status_code == 403
    ok(separated.delete("/shop/", headers=ADMIN))
    for path in ("/shop/", "/shop/instances/w1/"):
        assert separated.put(path, headers=CI).status_code == 403


def test_the_token_cannot_roll_back_to_before_the_user(branch):
    client = client_of(quick_app(branch.service, authenticate=CALLERS.get, open_access=False))
    ok(client.put("/shop/instances/w1/", headers=ADMIN))
    ok(client.post("/shop/releases/", json={"arguments": "--uid shop"}, headers=ADMIN))
    assert "--uid" in client.post("/shop/rollback/", headers=CI).json["detail"]
    assert (
        client.put("/shop/instances/w1/", json={"arguments": "-E"}, headers=CI).status_code == 403
    )


def test_the_creation_warns_unless_the_app_has_its_own_user(separated, monkeypatch):
    monkeypatch.setattr("os.geteuid", lambda: 0)

    def made(name, app):
        return separated.put(f"/cluster/tokens/{name}/?app={app}", headers=ADMIN)

    assert made("a", "shop").json["warning"] == ""
    ok(separated.put("/shop/instances/w1/", json={"arguments": "--uid 0"}, headers=ADMIN))
    assert "can read the cluster's secret" in made("b", "shop").json["warning"]
    assert "no app shpo" in made("c", "shpo").json["warning"]
    assert [made("d", app).status_code for app in ("", "a:b")] == [400, 400]


def test_an_operator_of_all_apps_cannot_remove_the_user_either(separated):
    for path in ("/shop/", "/shop/releases/"):
        assert separated.post(path, json={"arguments": "-E"}, headers=OPERATOR).status_code == 403
    ok(separated.put("/shop/instances/w1/", json={"max_concurrency": 2}, headers=OPERATOR))
    ok(separated.put("/blog/", json=SHIPPED | {"arguments": None}, headers=ADMIN))
    ok(separated.post("/blog/releases/", json={"arguments": "--uid blog"}, headers=ADMIN))
    assert "the user" in separated.post("/blog/rollback/", headers=OPERATOR).json["detail"]


def test_it_marks_a_failure_whose_id_is_nothing_that_the_app_has(client):
    [group] = client.get("/cluster/failures/", headers=CI).json["groups"]
    mark = {"cause": "failure", "subject": group["id"], "app": "shop"}
    assert ok(client.post("/cluster/mutes/", json=mark, headers=CI)).json["subject"] == group["id"]


def test_it_learns_of_all_wrong_parameters_at_once(client):
    reply = client.put("/shop/", json={"env": {"A=B": "1"}, "arguments": "--uid 'open"}, headers=CI)
    assert {each["parameter"] for each in reply.json["errors"]} == {"arguments", "env"}


def test_its_role_applies_as_well(client, monkeypatch):
    monkeypatch.setitem(CALLERS, "cyme_a_ci", Caller(Role.VIEWER, "ci", app="shop"))
    assert client.get("/shop/", headers=CI).status_code == 200
    refused = client.put("/shop/queues/new/", headers=CI)
    assert (refused.status_code, "operator" in refused.json["detail"]) == (403, True)
