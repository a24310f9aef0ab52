"""The sessions of those who log in to the page."""

import time
from http.cookies import SimpleCookie

import gevent
import pytest

from cyme.api import login
from cyme.api.parameters import PUBLIC_BODY_BYTES_MAX
from cyme.api.sessions import (
    LIFE_S_MAX,
    SESSION_IDLE_S_MAX,
    SESSIONS_MAX,
    SESSIONS_PER_TOKEN_MAX,
    Sessions,
    cookies_in,
)
from tests.api.branch import TOKENS
from tests.waiting import eventually

ADMIN_TOKEN = "cyme_a_admin"
OPERATOR_TOKEN = "cyme_o_operator"
FROM_PAGE = {"Origin": "http://localhost:8000", "Sec-Fetch-Site": "same-origin"}
SESSION = "/admin/session/"


@pytest.fixture
def closed(branch):
    """A client of the branch while it asks for tokens."""
    return branch.closed


def log_in(client, token=OPERATOR_TOKEN, **headers):
    """Log in; return headers with the cookie, the same with the second secret, and the reply."""
    reply = client.post(SESSION, json={"token": token}, headers=FROM_PAGE | headers)
    assert reply.status_code == 200, reply.text
    (cookie,) = SimpleCookie(reply.headers["set-cookie"]).values()
    shown = {"Cookie": f"{cookie.key}={cookie.value}"}
    return shown, shown | {"X-CSRF-Token": reply.json["csrf"]}, reply.json


def test_an_open_branch_needs_no_login(branch):
    answer = branch.client.get(SESSION, headers={"Cookie": "cyme-branch1=stale"}).json
    own = {"name": "local", "role": "operator", "csrf": "", "open": True, "branch": "branch1"}
    assert own.items() < answer.items()
    assert set(answer) - set(own) == {
        "cluster",
        "version",
        "watches",
        "broker",
        "is_user",
        "read_only",
    }
    assert answer["broker"] == ""
    assert branch.client.put("/foo/", headers=FROM_PAGE).status_code == 201
    assert branch.client.put("/foo/?celery_app=proj").status_code == 403
    _, with_csrf, _ = log_in(branch.client, ADMIN_TOKEN)
    lent = branch.client.put("/foo/?celery_app=proj", headers=with_csrf)
    assert lent.status_code == 200, "a login lends the role of its token"


def test_a_page_whose_token_is_revoked_does_not_go_on_as_the_owner(branch, monkeypatch):
    _, with_csrf, _ = log_in(branch.client)
    monkeypatch.delitem(TOKENS, OPERATOR_TOKEN)
    for reply in (
        branch.client.put("/foo/", headers=FROM_PAGE | with_csrf),
        branch.client.get(SESSION, headers=with_csrf),
    ):
        assert (reply.status_code, "session has ended" in reply.text) == (401, True)
    assert branch.service.apps.names() == []
    reloaded = with_csrf | {"X-CSRF-Token": ""}
    assert branch.client.get(SESSION, headers=reloaded).json["name"] == "local"


def test_a_closed_branch_wants_a_login_and_browsers_open_no_prompt(closed):
    for headers in (
        {"Sec-Fetch-Mode": "cors", "Sec-Fetch-Site": "same-origin"},
        {"X-CSRF-Token": ""},
        {"Accept": "text/event-stream"},
    ):
        for path in (SESSION, "/", "/events/", "/nothing/at/all"):
            reply = closed.get(path, headers=headers)
            asked = reply.headers["www-authenticate"]
            assert (reply.status_code, asked) == (401, 'Bearer realm="cyme"')
            assert reply.json["type"] == "urn:cyme:problem:not-authenticated"
    assert "Basic" in closed.get("/").headers["www-authenticate"], "a program may use it"


def test_a_token_opens_a_session_that_reads_and_writes(branch, closed):
    cookie, with_csrf, answer = log_in(closed)
    assert (answer["name"], answer["role"], answer["open"]) == ("otto", "operator", False)
    assert closed.get("/", headers=cookie).status_code == 200
    assert closed.get(SESSION, headers=cookie).json == answer, "the same second secret"
    assert closed.put("/foo/", headers=FROM_PAGE | with_csrf).status_code == 201
    began, created = branch.service.parts.journal.recent(10)
    assert (began.kind, began.data["by"], created.kind) == ("session.began", "otto", "app.created")
    assert OPERATOR_TOKEN not in str(began)
    _, as_viewer, _ = log_in(closed, "cyme_v_viewer")
    assert closed.put("/foo/", headers=as_viewer).status_code == 403


def test_the_cookie_is_kept_from_scripts_and_other_sites(closed):
    def cookie_of(**headers):
        reply = closed.post(SESSION, json={"token": OPERATOR_TOKEN}, headers=headers)
        return reply.headers["set-cookie"].split("; ")

    plain, *rest = cookie_of()
    assert plain.startswith("cyme-branch1=")
    assert set(rest) == {"HttpOnly", "SameSite=Strict", "Path=/", f"Max-Age={int(LIFE_S_MAX)}"}
    behind_proxy, *rest = cookie_of(Origin="https://localhost:8000")
    assert behind_proxy.startswith("__Host-cyme-branch1=")
    assert "Secure" in rest


def test_the_header_wins_over_the_cookie(closed):
    cookie, _, _ = log_in(closed, ADMIN_TOKEN)
    for token, status in (("cyme_v_viewer", 403), ("stale", 401), (OPERATOR_TOKEN, 201)):
        headers = cookie | {"Authorization": f"Bearer {token}"}
        assert closed.put("/foo/", headers=headers).status_code == status


def test_what_changes_something_by_cookie_needs_the_second_secret(branch, closed):
    _, _, other = log_in(closed)
    cookie, with_csrf, _ = log_in(closed)
    for method, path in (
        ("PUT", "/foo/"),
        ("DELETE", "/foo/"),
        ("GET", "/foo/queue/q/http://internal.example/"),
        ("HEAD", "/foo/queue/q/http://internal.example/"),
        ("DELETE", SESSION),
    ):
        assert closed.request(method, path, headers=cookie).status_code == 403, (method, path)
        for csrf in ("", "wrong", "é", other["csrf"]):
            refused = closed.request(method, path, headers=cookie | {"X-CSRF-Token": csrf})
            assert refused.status_code == 403
        assert branch.tasks.sent == []
        assert closed.request(method, path, headers=with_csrf).status_code != 403


def test_logging_out_ends_the_session(branch, closed):
    cookie, with_csrf, _ = log_in(closed)
    reply = closed.delete(SESSION, headers=with_csrf)
    assert (reply.status_code, "Max-Age=0" in reply.headers["set-cookie"]) == (200, True)
    assert closed.get("/", headers=cookie).status_code == 401
    assert branch.service.parts.journal.recent(1)[0].kind == "session.ended"
    assert closed.delete(SESSION, headers=cookie).status_code == 200
    replaced, _, _ = log_in(closed)
    log_in(closed, ADMIN_TOKEN, **replaced)
    assert closed.get("/", headers=replaced).status_code == 401, "a new login ends it too"


def test_who_logs_in_and_out_all_the_time_pushes_nothing_out_of_the_journal(branch, closed):
    for _ in range(50):
        _, with_csrf, _ = log_in(closed, "cyme_v_viewer")
        closed.delete(SESSION, headers=with_csrf)
    assert len(branch.service.parts.journal.recent(1000)) == 20
    log_in(closed)
    assert branch.service.parts.journal.recent(1)[0].data["by"] == "otto"


def env_of(header):
    return {"HTTP_COOKIE": f"other=1; {header.split(';')[0]}"}


def test_a_session_ends_with_its_token(monkeypatch):
    sessions = Sessions(TOKENS.get, "b")
    _, header = sessions.begin(OPERATOR_TOKEN, secure=False)
    assert sessions.find(env_of(header))
    monkeypatch.delitem(TOKENS, OPERATOR_TOKEN)
    assert sessions.find(env_of(header)) is None
    assert len(sessions) == 0


@pytest.mark.parametrize("pause_s", [SESSION_IDLE_S_MAX, SESSION_IDLE_S_MAX - 1])
def test_a_session_ends_by_itself(pause_s):
    now = [0.0]
    sessions = Sessions(TOKENS.get, "b", monotonic=lambda: now[0])
    _, header = sessions.begin(OPERATOR_TOKEN, secure=False)
    while now[0] + pause_s <= LIFE_S_MAX:
        now[0] += pause_s
        assert sessions.find(env_of(header)), "it is in use"
    now[0] += SESSION_IDLE_S_MAX + 1 if pause_s == SESSION_IDLE_S_MAX else pause_s
    assert sessions.find(env_of(header)) is None
    assert len(sessions) == 0


def test_the_table_of_sessions_is_bounded_and_nobody_fills_it_for_others():
    sessions = Sessions(TOKENS.get, "b")
    _, first = sessions.begin(ADMIN_TOKEN, secure=False)
    for _ in range(SESSIONS_PER_TOKEN_MAX * 3):
        sessions.begin(OPERATOR_TOKEN, secure=False)
    assert len(sessions) == SESSIONS_PER_TOKEN_MAX + 1
    assert sessions.find(env_of(first)), "another's sessions stand"
    for number in range(SESSIONS_MAX * 2):
        sessions.begin(f"token {number}", secure=False)
    assert len(sessions) == SESSIONS_MAX


def test_cookies_of_others_and_nonsense_are_no_session():
    sessions = Sessions(TOKENS.get, "b1")
    _, header = sessions.begin(OPERATOR_TOKEN, secure=False)
    value = header.split(";")[0].partition("=")[2]
    for cookie, is_found in (
        (f"cyme-b1={value}", True),
        (f"a=b; cyme-b1=stale; __Host-cyme-b1={value}", True),
        (f"cyme-b1={value}; __Host-cyme-b1=stale", False),
        (f"cyme-b2={value}", False),
        *((f"cyme-b1{rest}", False) for rest in ("", "=", "=é", "=" + "x" * 9000)),
    ):
        assert bool(sessions.find({"HTTP_COOKIE": cookie})) is is_found, cookie
    by_tls = {"HTTP_COOKIE": f"cyme-b1={value}", "wsgi.url_scheme": "https"}
    assert not sessions.find(by_tls)


def test_an_unknown_token_is_refused_after_a_while(closed):
    for token in ("unknown", "x" * 3000, "é"):
        began = time.monotonic()
        reply = closed.post(SESSION, json={"token": token}, headers=FROM_PAGE)
        assert (reply.status_code, "set-cookie" in reply.headers) == (401, False)
        assert time.monotonic() - began > 0.2
    lacking = closed.post(SESSION, json={})
    assert lacking.json["detail"] == "token: is missing; it must be a token of this branch"
    in_url = closed.post(f"{SESSION}?token={OPERATOR_TOKEN}")
    assert (in_url.status_code, "set-cookie" in in_url.headers) == (400, False)


def test_who_shows_no_token_fills_no_memory(closed):
    reply = closed.post(SESSION, body=b" " * (PUBLIC_BODY_BYTES_MAX + 1))
    assert reply.status_code == 413


def test_failed_logins_delay_themselves_and_lock_nobody_out(branch, closed, monkeypatch):
    monkeypatch.setattr(login, "DELAYED_MAX", 5)

    def fail():
        return closed.post(SESSION, json={"token": "unknown"}).status_code

    failing = [gevent.spawn(fail) for _ in range(12)]
    # So many are under way that the others are told to wait.
    eventually(lambda: [each.value for each in failing].count(429) == 7)
    log_in(closed)
    gevent.killall(failing)
    journal = [event.kind for event in branch.service.parts.journal.recent(100)]
    assert journal == ["session.began"], "who guesses pushes nothing out of the journal"


def test_an_emptied_cookie_counts_as_none():
    assert cookies_in({"HTTP_COOKIE": "a=; b=1; a=2"}, "a") == ["2"]
