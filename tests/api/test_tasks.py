from datetime import UTC, datetime
from operator import itemgetter
from types import SimpleNamespace

import pytest

from cyme.api import task_failures
from cyme.models.access import Caller, Role
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.models.task_ids import CHANCE_BYTES, task_id
from cyme.models.tasks import SendOptions, TaskOutcome, TaskState, WebhookRequest
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from tests.api.branch import ADMIN, OPERATOR, SUPPORT, TOKENS, VIEWER
from tests.api.wire import RawClient
from tests.doubles import stub
from tests.support import WALL_S

ID = "0190163d-8694-739b-aea5-966c26f8ad91"
ID_OF_QUEUED_URL = task_id("branch1", bytes(CHANCE_BYTES))
QUEUE = "/foo/queue/tasks/"


@pytest.fixture(autouse=True)
def queue(client):
    client.put("/foo/")
    client.put("/foo/queues/tasks/")


def test_refuses_what_no_worker_can_request(client):
    for target in (
        *("", "m/x", "ftp://m/", "file:///etc", "http://", "http:///x", "http://m:port/", "http:x"),
    ):
        reply = client.get(QUEUE + target)
        assert (reply.status_code, reply.json["errors"][0]["parameter"]) == (400, "url"), target


def test_every_verb_queues_a_url_byte_for_byte(branch, server):
    target = "http://m/import_contacts?user=133&x=%2f%2F&&y=a+b%20c"
    verbs = ("GET", "HEAD", "POST", "PUT", "DELETE", "TRACE", "OPTIONS", "CONNECT", "PATCH")
    with RawClient(server.address) as client:
        for verb in verbs:
            line = f"{verb} {QUEUE}{target} HTTP/1.1"
            assert client.request(line, "Content-Length: 7", body=b"a b\n%&=").status == 202
            sent = branch.tasks.sent[-1].request
            assert (sent.method, sent.url, sent.body) == (verb, target, b"a b\n%&=")


def test_a_large_body_is_queued_whole_and_one_that_is_too_large_is_not(branch, server):
    with RawClient(server.address) as client:
        for megabytes, status in ((4, 202), (9, 413)):
            body = bytes(range(256)) * 4096 * megabytes
            line = f"POST {QUEUE}http://m/ HTTP/1.1"
            reply = client.request(line, f"Content-Length: {len(body)}", body=body)
            assert reply.status == status
    assert branch.tasks.sent[-1].request.body == body[: 4 * 1024 * 1024]


def test_a_request_is_queued_with_its_verb_query_and_body(branch):
    body = b"username=George Costanza\ncompany=Vandelay Industries\0\xff"
    headers = {"Content-Type": 'Text/Odd; charset="x"'}
    reply = branch.client.delete(f"{QUEUE}http://m/x?force=1", body=body, headers=headers)
    (sent,) = branch.tasks.sent
    url = "http://m/x?force=1"
    assert (sent.request.method, sent.request.url, sent.queue.name) == ("DELETE", url, "tasks")
    assert (sent.request.body, sent.request.content_type) == (body, headers["Content-Type"])
    expected = {"uuid": sent.task_id, "url": url, "queue": "tasks", "method": "DELETE"}
    assert (reply.status_code, reply.json) == (202, expected)
    assert reply.headers["x-cyme-task"] == sent.task_id
    assert reply.headers["location"] == f"/foo/query/{sent.task_id}/state/"


def test_options_ride_in_headers(branch):
    headers = {
        "X-Cyme-Countdown": "1.5",
        "X-Cyme-Expires": "2030-01-31T12:00:00+02:00",
        "X-Cyme-Priority": "9",
        "X-Cyme-Retries": "3",
        "X-Cyme-Timeout": "2",
    }
    branch.client.get(f"{QUEUE}http://m/", headers=headers)
    sent = branch.tasks.sent[-1]
    assert sent.options == SendOptions(
        countdown_s=1.5, expires_at=datetime(2030, 1, 31, 10, tzinfo=UTC), priority=9
    )
    assert (sent.request.retries, sent.request.timeout_s) == (3, 2.0)
    headers = {"X-Cyme-Eta": "2030-01-31T12:00:00Z", "X-Cyme-Expires": "60"}
    branch.client.get(f"{QUEUE}http://m/", headers=headers)
    eta = datetime(2030, 1, 31, 12, tzinfo=UTC)
    assert branch.tasks.sent[-1].options == SendOptions(eta=eta, expires_s=60.0)


def test_refuses_options_that_cannot_be_kept(branch):
    for headers in (
        {"X-Cyme-Countdown": "soon"},
        {"X-Cyme-Eta": "2030-01-31T12:00:00"},
        {"X-Cyme-Countdown": "1", "X-Cyme-Eta": "2030-01-31T12:00:00Z"},
        {"X-Cyme-Priority": "10"},
        {"X-Cyme-Timeout": "0"},
        {"X-Cyme-Countdwon": "1"},
        {"X-Cyme-Eta": "0001-01-01T00:00:00+23:59"},
        {"X-Cyme-Expires": "9999-12-31T23:59:59-23:59"},
    ):
        reply = branch.client.get(f"{QUEUE}http://m/", headers=headers)
        assert reply.status_code == 400, headers
        assert reply.json["errors"][0]["parameter"].startswith("X-Cyme-")
    assert branch.tasks.sent == []


@pytest.mark.parametrize(
    ("outcome", "more"),
    [
        ({"result": {"status_code": 200, "content": "hi"}}, {}),
        ({"result": {"exc_type": "ConnectionError"}, "traceback": "T"}, {"traceback": "T"}),
        ({"result": None, "note": "It is not kept."}, {"note": "It is not kept."}),
    ],
)
def test_shows_state_and_result(branch, outcome, more):
    state = TaskState.FAILURE if "traceback" in outcome else TaskState.SUCCESS
    branch.tasks.outcomes[ID] = TaskOutcome(state=state, **outcome)
    expected = {"uuid": ID, "state": state}
    assert branch.client.get(f"/foo/query/{ID}/state/").json == expected
    for end in ("result/", "wait"):
        shown = branch.client.get(f"/foo/query/{ID}/{end}").json
        assert shown == expected | {"result": outcome["result"]} | more


def test_wait_answers_504_with_the_state_so_far(branch):
    branch.tasks.outcomes[ID] = TaskOutcome(state=TaskState.STARTED)
    reply = branch.client.get(f"/foo/query/{ID}/wait/?timeout=0")
    assert (reply.status_code, reply.json["uuid"], reply.json["state"]) == (504, ID, "STARTED")


@pytest.mark.parametrize("end", ["result", "wait", "masked"])
@pytest.mark.parametrize("task", [ID, ID_OF_QUEUED_URL])
def test_a_viewer_reads_no_result_and_support_a_masked_one(branch, task, end):
    result = {"url": "http://m/?order=4711&token=hush", "headers": {"Set-Cookie": "id=hush"}}
    branch.tasks.outcomes[task] = TaskOutcome(state=TaskState.SUCCESS, result=result)

    def get(end, headers):
        return branch.closed.get(f"/foo/query/{task}/{end}/", headers=headers)

    assert (get(end, VIEWER).status_code, get("state", VIEWER).json["state"]) == (403, "SUCCESS")
    assert ("4711" in get(end, SUPPORT).text, "hush" in get(end, SUPPORT).text) == (True, False)
    assert (get(end, OPERATOR).json["result"] == result) is (end != "masked")


@pytest.fixture
def seen(branch):
    """Let workers tell of three tasks."""
    branch.client.put("/foo/instances/w1/?branch=branch1")
    kinds = TaskEventKind
    for number, kind in enumerate([kinds.SUCCEEDED, kinds.FAILED, kinds.STARTED]):
        uuid, worker = f"u{number}", "w1@branch1"
        branch.send_task_events(
            "foo",
            TaskEvent(kinds.SENT, uuid, "cyme@branch1", WALL_S, queue="q", app="foo"),
            TaskEvent(kinds.RECEIVED, uuid, worker, WALL_S + 1, name="add"),
            TaskEvent(kind, uuid, worker, WALL_S + 2 + number, runtime_s=0.5),
        )


def test_tasks_that_were_seen_lately_are_listed_the_newest_first(client, seen):
    for query, uuids in (
        ("", ["u2", "u1", "u0"]),
        ("limit=2&app=foo,bar", ["u2", "u1"]),
        ("queue=q&instance=w2", []),
        ("state=FAILURE,started&q=U1", ["u1"]),
        ("name=add&worker=w1@branch1&since=2011-08-15T22:06:46Z", ["u2", "u1"]),
        ("until=2011-08-15T22:06:46Z", ["u0"]),
        ("name=mail", []),
    ):
        listed = client.get("/cluster/tasks/", query_string=query)
        assert [each["uuid"] for each in listed.json] == uuids, query


def test_a_long_list_leads_from_page_to_page(client, seen):
    uuids, query = [], "limit=1&state=SUCCESS,FAILURE,STARTED"
    while query:
        page = client.get("/cluster/tasks/", query_string=query)
        uuids += [each["uuid"] for each in page.json]
        link = page.headers.get("link", "")
        assert not link or link.endswith(">; rel=next")
        query = link.partition(">")[0].partition("?")[2]
    assert uuids == ["u2", "u1", "u0"]


def test_a_task_shows_those_that_it_sent_and_viewers_no_traceback(branch, seen):
    branch.send_task_events(
        "foo",
        TaskEvent(TaskEventKind.RECEIVED, "c", "w1@branch1", WALL_S, "add", root="u0", parent="u0"),
        TaskEvent(TaskEventKind.FAILED, "c", "w1@branch1", WALL_S + 1, traceback="  in hush"),
    )
    parent = branch.client.get("/cluster/tasks/u0/").json
    assert parent["children"] == [{"uuid": "c", "name": "add", "state": "FAILURE", "app": "foo"}]
    assert parent["workflow"] == {"total": 2, "succeeded": 1, "failed": 1, "not_sent": 0}
    branch.keep_traceback("  in hush")
    for headers in (VIEWER, OPERATOR):
        child = branch.closed.get("/cluster/tasks/c/", headers=headers).json
        assert (child["root"], child["parent"], child["args"]) == ("u0", "u0", None)
        assert child["siblings"] == {"total": 1, "succeeded": 0, "failed": 1}
        assert ("hush" in str(child)) is (headers is OPERATOR)


def test_what_cannot_be_chosen_by_is_refused(client):
    for query, parameter in (("state=done", "state"), ("limit=0", "limit"), ("what=x", "what")):
        reply = client.get("/cluster/tasks/", query_string=query)
        assert (reply.status_code, parameter in reply.text) == (400, True)


def test_a_task_shows_all_that_its_events_report(branch, seen):
    shown = branch.client.get("/cluster/tasks/u0/").json
    where = {"app": "foo", "instance": "w1", "queue": "q", "worker": "w1@branch1"}
    when = {"sent_at": "2011-08-15T22:06:43Z", "started_at": None, "runtime_s": 0.5}
    assert (
        {"uuid": "u0", "name": "add", "state": "SUCCESS"} | where | when
    ).items() < shown.items()
    unseen = branch.client.get("/cluster/tasks/what/")
    assert unseen.status_code == 404
    assert "only from worker events" in unseen.json["detail"]


def test_workflows_are_listed(branch, seen):
    branch.send_task_events(
        "foo",
        TaskEvent(TaskEventKind.RECEIVED, "c", "w1@branch1", WALL_S, "add", root="u0", parent="u0"),
    )
    page = branch.client.get("/cluster/workflows/?state=running").json
    assert ([each["uuid"] for each in page["workflows"]], page["cursor"]) == (["u0"], None)
    assert branch.client.get("/cluster/workflows/?state=failed").json["workflows"] == []
    assert branch.client.get("/cluster/workflows/?state=odd").status_code == 400


def test_only_operators_find_a_workflow_by_an_argument(branch, seen):
    def found(headers):
        page = branch.closed.get("/cluster/workflows/?q=4711", headers=headers).json
        return [each["uuid"] for each in page["workflows"]]

    branch.closed.put("/foo/?show_arguments=true", headers=ADMIN)
    ties = {"root": "u0", "parent": "u0", "args": "(4711,)"}
    branch.send_task_events(
        "foo", TaskEvent(TaskEventKind.RECEIVED, "c", "w1@branch1", WALL_S, "add", **ties)
    )
    assert (found(OPERATOR), found(SUPPORT), found(VIEWER)) == (["u0"], ["u0"], [])


def test_a_failed_task_took_the_time_between_its_events(branch, seen):
    branch.send_task_events(
        "foo",
        TaskEvent(TaskEventKind.STARTED, "f", "w1@branch1", WALL_S - 9, "slow"),
        TaskEvent(TaskEventKind.FAILED, "f", "w1@branch1", WALL_S),
    )
    (row,) = branch.client.get("/cluster/tasks/?name=slow").json
    assert (row["runtime_s"], row["took_s"]) == (None, 9)


def test_the_mark_of_a_failure_leaves_the_same_error_alone_where_a_retry_cured_it(branch):
    def group(state):
        (only,) = branch.client.get(f"/cluster/failures/?name=pay&state={state}").json["groups"]
        return only

    # Only the history of a real branch keeps the errors that a retry has cured.
    task = TaskSnapshot(uuid="t", name="pay", app="foo", at=WALL_S - 1, exception="OSError('away')")
    stub(branch.service.task_reports, "matching", return_value=[task])
    mark = {"cause": "failure", "subject": group("cured")["id"], "until": "1d"}
    branch.client.post("/cluster/mutes/", json=mark)
    assert (group("failure")["is_handled"], group("cured")["is_handled"]) == (True, False)


def test_a_search_says_which_arguments_it_cannot_find(branch):
    def note(path, headers=OPERATOR):
        return branch.closed.get(path, headers=headers).headers.get("cyme-arguments-note", "")

    assert note("/cluster/tasks/?q=4711") == "", "queued URLs have no arguments"
    branch.service.telemetry.watched_apps.own = "foo"
    for path in ("tasks", "tasks/count", "failures"):
        assert "cyme set app foo show_arguments=true" in note(f"/cluster/{path}/?q=4711")
    assert note("/cluster/tasks/") == note("/cluster/tasks/?q=4711&app=other") == ""
    assert note("/cluster/tasks/?q=4711", VIEWER).startswith("Viewers cannot")
    assert branch.client.get("/cluster/tasks/arguments/").json["unrecorded_apps"] == ["foo"]


def test_only_operators_see_and_search_arguments_and_results(branch, seen):
    def get(path, headers):
        return branch.closed.get(f"/cluster/tasks/{path}", headers=headers)

    assert "show_arguments=true" in get("u0/", OPERATOR).json["result_note"]
    assert "show_arguments=true" in get("u0/arguments/", OPERATOR).json["detail"]
    branch.closed.put("/foo/?show_arguments=true&masked_keys=iban", headers=ADMIN)
    assert "before Cyme recorded" in get("u0/", OPERATOR).json["arguments_note"]
    of_task = "paid", "w1@branch1", WALL_S
    branch.send_task_events(
        "foo",
        TaskEvent(TaskEventKind.RECEIVED, *of_task, "pay", args="(4711,)", kwargs="{'iban': 'x'}"),
        TaskEvent(TaskEventKind.SUCCEEDED, *of_task, result="{'id': 'ch_17', 'token': 'x'}"),
    )
    values = itemgetter("args", "kwargs", "result")
    (row,) = get("?q=ch_17", OPERATOR).json
    assert values(row) == (
        "(4711,)",
        "{'iban': '********'}",
        "{'id': 'ch_17', 'token': '********'}",
    )
    assert get("paid/", OPERATOR).json["result_note"] is None
    assert get("?q=ch_17", VIEWER).json == []
    (row,), details = get("?name=pay", VIEWER).json, get("paid/", VIEWER).json
    assert values(row) == values(details) == (None, None, None)
    assert details["result_note"].startswith("Viewers")


def test_the_masked_result_hides_what_only_a_reveal_shows(branch):
    task = branch.tasks.new_id()
    branch.closed.put("/foo/", headers=ADMIN)
    result = {"user": "ann", "token": "hush"}
    branch.tasks.outcomes[task] = TaskOutcome(state=TaskState.SUCCESS, result=result)
    shown = branch.closed.get(f"/foo/query/{task}/masked/", headers=OPERATOR).json
    assert (shown["result"], shown["is_masked"]) == ({"user": "ann", "token": "********"}, True)
    reveal = f"/foo/query/{task}/reveal/"
    assert branch.closed.post(reveal, headers=VIEWER).status_code == 403
    assert branch.closed.post(reveal, headers=OPERATOR).json["result"] == result


def test_only_an_administrator_changes_which_keys_are_masked(branch):
    branch.closed.put("/foo/?masked_keys=iban", headers=ADMIN)
    assert branch.closed.put("/foo/?masked_keys=", headers=OPERATOR).status_code == 403
    assert "with commas" in branch.closed.put("/foo/?masked_keys=a%20b", headers=ADMIN).text


def test_a_cancel_with_an_unknown_selection_cancels_nothing(branch, seen):
    refused = branch.client.post("/cluster/tasks/cancel/?q=add&selection=forgotten").json
    assert (refused["count"], refused["is_complete"]) == (0, False)
    assert "Count them again" in refused["warnings"][0]
    assert branch.client.post("/cluster/tasks/cancel/?selection=x").status_code == 400


def test_cured_only_filters_lists(branch):
    assert branch.client.get("/cluster/tasks/?state=cured").json == []
    assert branch.client.get("/cluster/tasks/?state=cured,failed").status_code == 400
    assert "only filters lists" in branch.client.post("/cluster/tasks/retry/?state=cured").text


def test_scheduled_tasks_are_listed_and_counted_beside_their_own_state(branch, seen):
    for uuid, eta in (("due", WALL_S - 60), ("later", WALL_S + 600)):
        received = TaskEvent(TaskEventKind.RECEIVED, uuid, "w1@branch1", WALL_S, "mail", eta=eta)
        branch.send_task_events("foo", received)
    get = branch.client.get
    (row,) = get("/cluster/tasks/?state=scheduled").json
    assert (row["uuid"], row["state"], row["due_at"]) == (
        "later",
        "RECEIVED",
        "2011-08-15T22:16:43Z",
    )
    counts = get("/cluster/tasks/states/?name=mail").json
    assert {it["state"]: it["count"] for it in counts if it["count"]} == {
        "RECEIVED": 2,
        "SCHEDULED": 1,
    }
    assert get("/cluster/tasks/count/?state=scheduled").json["count"] == 1
    assert get("/cluster/tasks/?state=scheduled,failed").status_code == 400
    assert get("/cluster/tasks/states/?state=failed").status_code == 400
    assert "only filters lists" in branch.client.post("/cluster/tasks/cancel/?state=scheduled").text


def test_a_queued_url_without_options_has_the_usual_timeout_and_retries(branch):
    branch.client.get(f"{QUEUE}http://m/")
    sent, usual = branch.tasks.sent[-1].request, WebhookRequest(method="GET", url="http://m/")
    assert (sent.timeout_s, sent.retries) == (usual.timeout_s, usual.retries)


def test_a_masked_result_has_the_rules_of_any_wait(branch):
    branch.tasks.outcomes[ID] = TaskOutcome(state=TaskState.STARTED)
    path = f"/foo/query/{ID}/masked/?timeout=0"
    assert branch.closed.get(path, headers=VIEWER).status_code == 403
    reply = branch.closed.get(path, headers=OPERATOR)
    assert (reply.status_code, reply.json["state"]) == (504, "STARTED")


def test_an_action_cannot_hide_tasks(client):
    reply = client.post("/cluster/tasks/cancel/?app=foo&hide=pay")
    assert (reply.status_code, reply.json["errors"][0]["parameter"]) == (400, "hide")


def test_a_change_of_limits_must_name_one(client):
    reply = client.put("/foo/tasks/pay/")
    assert reply.status_code == 400
    assert reply.json["detail"].startswith("Name a limit to change: rate_limit")


def test_a_viewer_causes_no_search_for_cut_arguments(branch):
    searched = stub(branch.service.task_reports, "with_gaps")
    assert (
        branch.closed.get("/cluster/tasks/arguments/", headers=VIEWER).json["may_search"] is False
    )
    searched.assert_not_called()


def test_a_dry_run_of_a_correction_sends_nothing(branch):
    call = SimpleNamespace(app="foo", name="pay", args=[1], kwargs={}, queue="tasks")
    stub(branch.service.corrections, "call_of", return_value=(call, True))
    sent = stub(branch.service.corrections, "correct")
    reply = branch.client.post("/cluster/tasks/u1/correct/?dry_run=1")
    assert reply.status_code == 200
    assert {"uuid": None, "is_kept": True, **vars(call)}.items() <= reply.json.items()
    sent.assert_not_called()


@pytest.fixture
def workflow(branch, seen):
    """A task of foo has sent one of its own app, and one of bar."""
    branch.client.put("/bar/instances/w2/")
    for app, uuid, worker in (("foo", "own", "w1@branch1"), ("bar", "other", "w2@branch1")):
        branch.closed.put(f"/{app}/?show_arguments=true", headers=ADMIN)
        ties = {"root": "u0", "parent": "u0", "args": f"('{app}-card',)"}
        branch.send_task_events(
            app, TaskEvent(TaskEventKind.RECEIVED, uuid, worker, WALL_S, "add", **ties)
        )


@pytest.mark.usefixtures("workflow")
def test_a_viewer_sees_no_arguments_in_a_workflow(branch):
    assert "foo-card" in branch.closed.get("/cluster/workflows/u0/", headers=OPERATOR).text
    reply = branch.closed.get("/cluster/workflows/u0/", headers=VIEWER)
    assert {each["args"] for each in reply.json["rows"]} == {None}


@pytest.mark.usefixtures("workflow")
def test_the_token_of_an_app_sees_no_child_of_another_app(branch, monkeypatch):
    monkeypatch.setitem(TOKENS, "of-foo", Caller(Role.OPERATOR, "ci", app="foo"))
    reply = branch.closed.get("/cluster/tasks/u0/", headers={"Authorization": "Bearer of-foo"})
    assert [each["uuid"] for each in reply.json["children"]] == ["own"]


def test_a_failure_names_the_release_that_has_brought_it(branch, seen, monkeypatch):
    branch.closed.put("/foo/?pool=threads", headers=ADMIN)
    [release, *_] = branch.records.releases_of("foo")
    labelled = [replace(release, name=it, label=f"v{it}", tried=("w1",)) for it in "32"]
    stub(branch.records, "releases_of", return_value=labelled)
    monkeypatch.setattr(task_failures, "release_behind", lambda *_: 2)
    [group] = branch.client.get("/cluster/failures/").json["groups"]
    assert (group["new_in_release"], group["new_in_label"]) == (2, "v2")
