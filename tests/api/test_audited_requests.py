"""What the audit record keeps of a request, and what a refused caller learns."""

import pytest

from cyme.api.access.policy import AccessPolicy
from cyme.api.sessions import Sessions
from cyme.watching.audit.rules import LOCAL_CHANGES, STRANGERS
from tests.api.branch import ADMIN, OPERATOR, TOKENS, VIEWER
from tests.api.test_access import basic
from tests.api.test_users import LOGINS, api


@pytest.fixture
def entries(branch, monkeypatch):
    branch.declare("orders")
    branch.put("w1")
    entries = []
    monkeypatch.setattr(branch.service.audit, "note", entries.append)
    monkeypatch.setattr(branch.service.hosting.backups, "stream", lambda **_: iter([b""]))
    return entries


@pytest.mark.parametrize(
    ("verb", "path", "headers", "recorded"),
    [
        ("PUT", "/blog/", OPERATOR, [("change", "change")]),
        ("PUT", "/blog/", {}, [("change", LOCAL_CHANGES)]),
        ("PUT", "/blog/", VIEWER, [("refusal", "refusal")]),
        ("PUT", "/blog/", {"Authorization": "Bearer wrong"}, [("refusal", STRANGERS)]),
        ("PUT", "/ping", {}, []),
        ("GET", "/shop/instances/w1/", OPERATOR, [("secret-read", "secret-read")]),
        ("GET", "/shop/instances/w1/", VIEWER, []),
        ("GET", "/cluster/backup/", ADMIN, [("secret-read", "change")]),
    ],
)
def test_each_request_has_its_kind_and_its_bound(branch, entries, verb, path, headers, recorded):
    branch.client.request(verb, path, headers=headers)
    assert [(each.kind, each.pool) for each in entries] == recorded


def test_a_queued_url_is_recorded_without_the_url(branch, entries):
    branch.client.get("/shop/queue/orders/http://shop.invalid/hush", headers=OPERATOR)
    assert [(each.kind, "hush" in each.path) for each in entries] == [("sent-task", False)]


@pytest.mark.parametrize(("query", "parameters"), [("", ""), ("force=1", "force")])
def test_only_a_forced_deletion_is_recorded_as_forced(branch, entries, query, parameters):
    branch.client.delete("/shop/queues/orders/", query_string=query, headers=OPERATOR)
    assert [each.parameters for each in entries] == [parameters]


def test_a_mistyped_kind_does_not_look_like_an_empty_record(branch):
    assert branch.client.get("/cluster/audit/?kind=refusals", headers=ADMIN).status_code == 400


def test_a_refusal_does_not_reveal_whether_a_user_exists(branch):
    client = api(branch, logins=LOGINS)
    details = {client.get("/", headers=basic(it)).json["detail"] for it in ("ann:x", "eve:x")}
    assert details == {"The name or the password is wrong."}
    assert "requires a name and a password" in client.get("/").json["detail"]


def test_a_viewer_with_a_token_is_not_told_to_open_the_branch():
    assert AccessPolicy(is_read_only=True).why_read_only(TOKENS["cyme_v_viewer"]) == ""


def test_a_request_cannot_try_any_number_of_cookies():
    sessions = Sessions(TOKENS.get, "b1")
    _, header = sessions.begin("cyme_a_admin", secure=False)
    cookie = header.partition(";")[0]
    assert sessions.find({"HTTP_COOKIE": cookie})
    assert sessions.find({"HTTP_COOKIE": "cyme-b1=guess; " * 1000 + cookie}) is None
