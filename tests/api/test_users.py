"""Callers without a token: users with a password, users of a proxy, and anonymous viewers."""

from operator import itemgetter

import pytest

from cyme.api.access.policy import AccessPolicy, TrustedProxy
from cyme.api.app import create_app
from cyme.models.access import Role
from cyme.models.task_events import QUEUED_URL_TASK, TaskEvent, TaskEventKind
from cyme.values import replace
from tests.api.branch import ADMIN, TOKENS, VIEWER, client_of
from tests.api.routing import quick_app
from tests.api.test_access import basic
from tests.api.test_roles import NAMES, PUBLIC, READS, WAITING, path_of, served
from tests.api.test_sessions import log_in
from tests.controller.house import service_of
from tests.support import WALL_S

SESSION = "/admin/session/"
LOGINS = (("ann", "se:cret"), ("böb", "pässword"))
ANN = basic("ann:se:cret")
BROWSER = {"Accept": "text/html,application/xhtml+xml,*/*;q=0.8", "User-Agent": "Mozilla/5.0"}

PROXY = TrustedProxy(
    networks=("127.0.0.1/32", "10.1.0.0/16"),
    roles=(
        *(("staff", Role.VIEWER), ("desk", Role.SUPPORT)),
        *(("ops", Role.OPERATOR), ("root", Role.ADMIN)),
    ),
    user_header="X-Forwarded-Email",
    groups_header="X-Forwarded-Groups",
)

who = itemgetter("name", "role")


def local_client(app):
    """Return a client whose requests come from loopback, unless they name another address."""
    return client_of(lambda env, start: app({"REMOTE_ADDR": "127.0.0.1", **env}, start))


def api(branch, *, is_local=True, hosts=(), **policy):
    options = {"open_access": is_local, "allowed_hosts": hosts, "policy": AccessPolicy(**policy)}
    return local_client(quick_app(branch.service, authenticate=TOKENS.get, **options))


def vouched(groups, name="eve@example.com"):
    return {"X-Forwarded-Email": name, "X-Forwarded-Groups": groups}


def test_a_password_makes_an_operator_and_tokens_keep_working(branch):
    client = api(branch, logins=LOGINS)
    for headers, caller in (
        (ANN, ("ann", "operator")),
        (basic("böb:pässword"), ("böb", "operator")),
        (VIEWER, ("vera", "viewer")),
        (basic("ann:cyme_a_admin"), ("anna", "admin")),
    ):
        assert who(client.get(SESSION, headers=headers).json) == caller
    for wrong in ("ann:se", "ann:pässword", "eve:se:cret", "ann:", ":", "ann"):
        assert client.get("/", headers=basic(wrong)).status_code == 401, wrong
    assert client.get("/", headers={"Authorization": "Bearer se:cret"}).status_code == 401


def test_with_passwords_only_health_checks_and_the_routes_of_joining_are_anonymous(branch):
    policy = AccessPolicy(logins=LOGINS, is_public=True)
    app = create_app(branch.service, authenticate=TOKENS.get, open_access=True, policy=policy)
    anonymous = {
        f"{verb} {template}"
        for verb, template in served(app)
        if client_of(app).request(verb, path_of(template)).status_code != 401
    }
    files = {each for each in PUBLIC if "/admin" in each and "session" not in each}
    assert anonymous == PUBLIC - files


def test_a_browser_is_asked_for_the_password_and_then_gets_the_page(branch):
    client = api(branch, logins=LOGINS)
    from_a_link = BROWSER | {"Sec-Fetch-Mode": "navigate", "Sec-Fetch-Site": "cross-site"}
    for path, status in (("/", 302), ("/admin/tasks", 200)):
        for headers in (BROWSER, from_a_link):
            refused = client.get(path, headers=headers)
            assert refused.status_code == 401
            assert refused.headers["www-authenticate"].startswith("Basic realm=")
            assert client.get(path, headers=headers | ANN).status_code == status
    mistyped = client.post(SESSION, json={"token": "x"}, headers=ANN | {"X-CSRF-Token": ""})
    assert mistyped.headers["www-authenticate"] == 'Bearer realm="cyme"'


def test_a_user_can_log_in_with_a_token_although_the_browser_resends_the_password(branch):
    client = api(branch, logins=LOGINS)
    cookie, with_csrf, _ = log_in(client, "cyme_a_admin")
    assert who(client.get(SESSION, headers=ANN | cookie).json) == ("anna", "admin")
    assert client.put("/foo/?celery_app=x", headers=ANN | cookie).status_code == 403
    assert client.delete(SESSION, headers=ANN | with_csrf).status_code == 200
    assert who(client.get(SESSION, headers=ANN | cookie).json) == ("ann", "operator")


@pytest.mark.parametrize("hosts", [(), ("*",)])
def test_a_foreign_page_cannot_use_a_login_that_the_browser_resends(branch, hosts):
    branch.client.put("/foo/")
    branch.client.put("/foo/queues/q/")
    client = api(branch, logins=LOGINS, proxy=PROXY, hosts=hosts)
    for login in (ANN, vouched("root"), basic("any:cyme_a_admin")):
        headers = login | {"User-Agent": "Mozilla/5.0"}
        for sign in (
            {"Origin": "http://evil.example"},
            {"Origin": "null"},
            {"Referer": "http://evil.example/"},
            {"Sec-Fetch-Site": "same-site"},
        ):
            assert client.post("/foo/queues/q/purge/", headers=headers | sign).status_code == 403
        # Without TLS, the image of a page that hides its address shows no sign at all.
        assert client.get("/foo/queue/q/http://m/", headers=headers).status_code == 403
    assert branch.tasks.sent == []
    of_program = basic("any:cyme_o_operator")
    assert client.get("/foo/queue/q/http://m/", headers=of_program).status_code == 202


def test_a_user_cannot_queue_a_url_by_the_name_of_its_task(branch):
    branch.client.put("/foo/")
    branch.client.put("/foo/queues/q/")
    client = api(branch, logins=LOGINS)
    hook = {"task": QUEUED_URL_TASK, "queue": "q", "every": 60}
    assert branch.client.put("/foo/schedules/own/", json=hook).status_code == 201
    for refused in (
        client.post("/foo/tasks/", json={"name": QUEUED_URL_TASK, "queue": "q"}, headers=ANN),
        client.put("/foo/schedules/new/", json=hook, headers=ANN),
        client.put("/foo/schedules/own/", json={"args": ["GET", "http://m/"]}, headers=ANN),
        client.post("/foo/schedules/own/run/", headers=ANN),
    ):
        assert (refused.status_code, "queue a URL" in refused.text) == (403, True)
    assert client.post("/foo/schedules/own/pause/", headers=ANN).status_code == 200


#: What a user may change on a watch. None of these chooses code or starts a worker.
OPEN_TO_USERS = {
    *("/{app}/groups/{name}", "/{app}/tasks", "/{app}/tasks/{name}", "/{app}/schedules/take-over"),
    *(f"/{{app}}/limits/{{name}}{verb}" for verb in ("", "/pause", "/resume")),
    *(f"/{{app}}/schedules/{{name}}{verb}" for verb in ("", "/pause", "/resume", "/run")),
    *(f"/{{app}}/queues/{{name}}{verb}" for verb in ("", "/pause", "/resume", "/peek", "/purge")),
    *("/{app}/queues", "/{app}/query/{task}/reveal", "/cluster/mutes", "/cluster/mutes/{name}"),
    *(f"/cluster/tasks/{verb}" for verb in ("retry", "cancel", "{task}/retry", "{task}/cancel")),
    *("/cluster/tasks/{task}/correct", "/cluster/tasks/waiting"),
    *("/cluster/workflows/{task}/continue", "/cluster/unmanaged-workers/{node}/control"),
    *("/cluster/alert-targets/{name}/test", "/cluster/trial", "/cluster/comparison"),
}


@pytest.mark.parametrize(
    ("policy", "headers", "changeable"),
    [
        (AccessPolicy(logins=LOGINS), ANN, OPEN_TO_USERS),
        (AccessPolicy(proxy=PROXY), vouched("ops"), OPEN_TO_USERS),
        (AccessPolicy(logins=LOGINS, is_read_only=True), ANN, {"/cluster/trial"}),
        (AccessPolicy(is_public=True, is_like_flower=True), {}, {"/cluster/trial"}),
    ],
)
def test_no_route_of_a_watch_starts_code_queues_a_url_or_shows_a_secret(
    branch, policy, headers, changeable
):
    branch.service = service_of(replace(branch.service.parts, watched_app="watched"))
    secrets = {"broker": "redis://me:hush@host:6379/1", "env": {"KEY": "hush"}}
    for path in ("/foo/", "/foo/instances/i1/"):
        assert "hush" in branch.closed.put(path, json=secrets, headers=ADMIN).text
    branch.closed.put(f"/foo/queues/{NAMES['queue']}/", headers=ADMIN)
    app = create_app(branch.service, authenticate=TOKENS.get, open_access=True, policy=policy)
    admitted = set()
    for verb, template in served(app):
        query = "follow=0&timeout=0" if template in WAITING else ""
        path = path_of(template) if "{url" not in template else "/foo/queue/q/http://m/"
        reply = local_client(app).request(verb, path, headers=headers, query_string=query)
        assert "hush" not in reply.text, template
        is_change = verb not in READS or "{url" in template
        if is_change and reply.status_code != 403 and f"{verb} {template}" not in PUBLIC:
            admitted.add(template.replace("/!", ""))
    assert admitted == changeable
    assert branch.tasks.sent == []


@pytest.mark.parametrize(
    ("options", "headers", "caller", "advice"),
    [
        ({"is_public": True, "is_local": False}, {}, "anonymous", "CYME_BASIC_AUTH"),
        ({"is_public": True, "is_like_flower": True}, {}, "anonymous", "FLOWER_BASIC_AUTH"),
        ({"is_public": True}, basic("of:a-proxy"), "anonymous", "CYME_BASIC_AUTH"),
        ({"is_read_only": True}, {}, "local", "without --read-only"),
        ({"is_read_only": True, "logins": LOGINS}, ANN, "ann", "without --read-only"),
        ({"is_read_only": True, "proxy": PROXY}, vouched("root", "eve"), "eve", "--read-only"),
        ({"proxy": PROXY}, vouched("staff", "eve"), "eve", "a group with the role operator"),
    ],
)
def test_a_viewer_without_a_token_learns_how_to_make_changes(
    branch, options, headers, caller, advice
):
    client = api(branch, **options)
    session = client.get(SESSION, headers=headers).json
    assert (who(session), session["open"]) == ((caller, "viewer"), False)
    assert advice in session["read_only"]
    assert client.put("/foo/", headers=headers).status_code == 403
    assert client.put("/foo/", headers=ADMIN).status_code == 201
    assert client.get("/", headers={"Authorization": "Bearer cyme_o_revoked"}).status_code == 401


def test_the_end_of_a_session_does_not_make_the_browser_forget_its_password(branch):
    refused = api(branch, logins=LOGINS).put("/foo/", headers=ANN | {"X-CSRF-Token": "ended"})
    assert (refused.status_code, "Basic" in refused.headers["www-authenticate"]) == (401, False)


def test_read_only_opens_no_closed_branch(branch):
    assert api(branch, is_local=False, is_read_only=True).get("/").status_code == 401


def test_only_in_the_place_of_flower_do_viewers_without_a_token_see_values(branch):
    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    branch.closed.put("/foo/instances/w1/", headers=ADMIN)
    of_task = "paid", "w1@branch1", WALL_S
    branch.send_task_events(
        "foo",
        TaskEvent(TaskEventKind.RECEIVED, *of_task, "pay", args="(4711,)", kwargs="{'token': 'x'}"),
        TaskEvent(TaskEventKind.SUCCEEDED, *of_task, result="'sent'"),
    )
    values = itemgetter("args", "kwargs", "result")
    flower = api(branch, is_public=True, is_like_flower=True)
    (row,) = flower.get("/cluster/tasks/?q=4711").json
    details = flower.get("/cluster/tasks/paid/").json
    assert values(row) == values(details) == ("(4711,)", "{'token': '********'}", "'sent'")
    for client, headers in ((flower, VIEWER), (api(branch, is_public=True), {})):
        assert values(client.get("/cluster/tasks/paid/", headers=headers).json) == (None,) * 3


def test_roles_follow_the_groups_that_a_proxy_names(branch):
    client = api(branch, proxy=PROXY)
    assert "role operator" in client.get(SESSION, headers=vouched("desk")).json["read_only"]
    for groups, role in (
        ("staff", "viewer"),
        ("staff,desk", "support"),
        ("x, ops,staff,desk", "operator"),
        ("desk,root", "admin"),
    ):
        assert who(client.get(SESSION, headers=vouched(groups)).json) == ("eve@example.com", role)
    for groups in ("", "ex-ops", "OPS", "*"):
        assert "no group" in client.get("/", headers=vouched(groups)).json["detail"]
    assert client.get("/", headers=vouched("ops", "e" * 200)).status_code == 403
    assert who(client.get(SESSION, headers=vouched("ops") | VIEWER).json) == ("vera", "viewer")
    passed_on = vouched("ops") | {"Authorization": "Bearer of.the.provider"}
    assert client.get(SESSION, headers=passed_on).json["role"] == "operator"
    for_all = api(branch, proxy=replace(PROXY, roles=(("*", Role.VIEWER),)))
    assert for_all.get(SESSION, headers=vouched("")).json["role"] == "viewer"


def test_the_headers_of_a_proxy_count_for_nothing_from_anywhere_else(branch):
    client = api(branch, proxy=PROXY, is_public=True)
    headers = vouched("root") | {"X-Forwarded-For": "127.0.0.1"}
    for peer, status in (("10.1.2.3", 200), ("::ffff:10.1.2.3", 200), ("10.2.0.1", 401)):
        assert client.get("/", headers=headers, remote_addr=peer).status_code == status
    assert client.get("/", headers={"X-Forwarded-Groups": "root"}).status_code == 401
    assert branch.client.get(SESSION, headers=headers).status_code == 401


def test_any_host_name_gives_a_rebound_page_no_more_than_a_viewer(branch):
    rebound = {"Host": "evil.example", "Origin": "http://evil.example"}
    for options, headers, status in (
        ({}, {}, 401),
        ({"proxy": PROXY}, vouched("root"), 421),
        ({}, VIEWER, 200),
        ({"logins": LOGINS}, ANN, 200),
        ({"is_public": True}, {}, 200),
    ):
        client = api(branch, hosts=["*"], **options)
        assert client.get("/", headers=headers).status_code == 200
        for path in ("/", SESSION):
            assert client.get(path, headers=headers | rebound).status_code == status, options


def test_with_any_host_name_a_proxy_may_replace_the_host(branch):
    of_page = {"Origin": "https://ops.example.com", "Sec-Fetch-Site": "same-origin"}
    client = api(branch, hosts=["*"], logins=LOGINS)
    assert client.put("/foo/", headers=ANN | of_page).status_code == 201
    assert api(branch, hosts=["*"]).put("/foo/", headers=of_page).status_code == 401
