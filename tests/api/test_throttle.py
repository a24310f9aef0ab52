"""Wrong passwords slow further ones down, and lock nobody out."""

from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event

from cyme.api.access import throttle
from cyme.api.access.throttle import (
    CHECKS_AT_ONCE,
    THROTTLED_S,
    WRONG_AT_ONCE_MAX,
    PasswordThrottle,
)
from tests.api.branch import VIEWER
from tests.api.test_access import basic
from tests.api.test_users import ANN, BROWSER, LOGINS, SESSION, api

WRONG = basic("ann:guess")


@pytest.fixture
def checks(monkeypatch):
    """Count the checks that are slowed down. They last until ``over`` is set."""
    checks = SimpleNamespace(count=0, over=Event())
    checks.over.set()

    def sleep(_seconds):
        checks.count += 1
        checks.over.wait()

    monkeypatch.setattr(throttle, "gevent", SimpleNamespace(sleep=sleep))
    return checks


@pytest.fixture
def client(branch):
    return api(branch, logins=LOGINS)


def guess(client, path="/"):
    for _ in range(WRONG_AT_ONCE_MAX + 1):
        assert client.get(path, headers=WRONG).status_code == 401


@pytest.mark.parametrize("path", ["/", SESSION])
def test_after_many_wrong_ones_the_right_one_waits_too_and_is_accepted(client, checks, path):
    guess(client, path)
    assert checks.count == 0
    assert client.get(path, headers=WRONG).status_code == 401
    assert client.get(path, headers=ANN).status_code == 200
    assert checks.count == 2


def test_a_token_and_a_browser_that_has_logged_in_under_that_name_do_not_wait(client, checks):
    cookie = client.get("/admin/", headers=ANN | BROWSER).headers["set-cookie"].partition(";")[0]
    assert "set-cookie" not in client.get("/admin/", headers=WRONG | BROWSER).headers
    guess(client)
    checks.count = 0
    assert client.get("/", headers=VIEWER).status_code == 200
    assert client.get("/", headers=ANN | {"Cookie": cookie}).status_code == 200
    assert checks.count == 0
    assert client.get("/", headers=basic("böb:guess") | {"Cookie": cookie}).status_code == 401
    assert checks.count == 1


def test_a_flood_gets_a_few_checks_at_a_time_and_delays_no_other_address(client, checks):
    guess(client)
    checks.over.clear()
    addresses = [f"2001:db8::{number}" for number in range(20)]
    flood = [gevent.spawn(client.get, "/", headers=WRONG, remote_addr=it) for it in addresses]
    gevent.idle()
    assert checks.count == CHECKS_AT_ONCE

    user = gevent.spawn(client.get, "/", headers=ANN, remote_addr="192.0.2.1")
    gevent.idle()
    assert checks.count == CHECKS_AT_ONCE + 1
    checks.over.set()
    assert [each.get().status_code for each in (user, *flood)] == [200] + [401] * 20


def test_the_throttle_ends_by_itself(checks):
    now = [0.0]
    passwords = PasswordThrottle("b1", lambda: now[0])
    for _ in range(WRONG_AT_ONCE_MAX + 1):
        passwords.note_wrong()
    for now[0] in (THROTTLED_S - 1, THROTTLED_S):
        passwords.wait("ann", {})
    assert checks.count == 1


def test_a_browser_gets_its_cookie_only_once():
    passwords = PasswordThrottle("b1")
    cookie = passwords.cookie_for("ann", {}).partition(";")[0]
    assert cookie.startswith("cyme-device-b1=")
    assert passwords.cookie_for("ann", {"HTTP_COOKIE": cookie}) == ""


def test_a_request_that_gets_no_turn_is_told_to_come_back(client, checks, monkeypatch):
    monkeypatch.setattr(throttle, "CHECKS_AT_ONCE", 0)
    monkeypatch.setattr(throttle, "TURN_TIMEOUT_S", 0)
    guess(client)
    reply = client.get("/", headers=WRONG)
    assert (reply.status_code, reply.headers["retry-after"], checks.count) == (429, "10", 0)
