"""The page behind a proxy that replaces ``Host``, drops its port or removes a prefix."""

import re
from urllib.parse import urljoin

import pytest

from cyme.api import auth, logs
from cyme.values import replace
from tests.api.branch import VIEWER
from tests.api.test_sessions import log_in
from tests.api.test_users import ANN, LOGINS, PROXY, SESSION, api, vouched

PAGE = "http://ops.example:8080"
#: What a browser sends without TLS: for a read of the page, for its write, and for a module.
READ = {"Referer": f"{PAGE}/admin/"}
WRITE = {"Origin": PAGE, "X-CSRF-Token": ""}
MODULE = {"Origin": PAGE}
MAIN = "/admin/static/js/main.js"


@pytest.mark.parametrize("host", ["localhost:8000", "ops.example"])
@pytest.mark.parametrize(
    ("options", "login"), [({"logins": LOGINS}, ANN), ({"proxy": PROXY}, vouched("ops"))]
)
def test_the_page_loads_reads_and_writes_but_a_form_of_its_origin_does_not(
    branch, host, options, login
):
    client = api(branch, hosts=["ops.example"], **options)
    headers = login | {"Host": host}
    assert client.get(MAIN, headers=headers | MODULE).status_code == 200
    assert client.get(SESSION, headers=headers | READ).status_code == 200
    assert client.put("/foo/", headers=headers | WRITE).status_code == 201
    # Another port of the same host may serve a foreign page.
    assert client.post("/bar/", headers=headers | {"Origin": PAGE}).status_code == 403
    assert client.get("/", headers=headers | {"Origin": PAGE}).status_code == 403
    assert client.get("/foo/queue/q/http://m/", headers=headers | READ).status_code == 403


def test_a_password_needs_no_allowed_name_if_the_proxy_replaces_the_host(branch):
    assert api(branch, logins=LOGINS).put("/foo/", headers=ANN | WRITE).status_code == 201


def test_the_header_of_the_page_does_not_outweigh_the_word_of_the_browser(branch):
    headers = ANN | WRITE | {"Sec-Fetch-Site": "same-site"}
    assert api(branch, logins=LOGINS).put("/foo/", headers=headers).status_code == 403


@pytest.mark.parametrize(
    "sign",
    [
        {"headers": {"X-Forwarded-For": "127.0.0.1"}},
        {"headers": {"X-Forwarded-Proto": "https"}},
        {"headers": {"Forwarded": "for=192.0.2.1"}},
        {"headers": {"X-Real-IP": "192.0.2.1"}},
        {"headers": {"CF-Connecting-IP": "192.0.2.1"}},
        {"headers": {"Via": "1.1 Caddy"}},
        {"headers": {"Host": "ops.example"}},
        {"headers": READ},
        {"headers": {"Connection": "close"}, "http_version": "1.0"},
    ],
)
def test_a_proxy_of_the_branchs_own_user_lends_its_visitors_nothing(branch, sign):
    client = api(branch, hosts=["ops.example"])
    for path in ("/", "/metrics"):
        refused = client.get(path, **sign)
        assert (refused.status_code, "cyme token create" in refused.text) == (401, True)
    assert client.get("/healthz", **sign).status_code == 200
    assert client.get("/", **sign | {"headers": sign["headers"] | VIEWER}).status_code == 200


@pytest.mark.parametrize("host", ["localhost:9000", "127.0.0.1", "[::1]:8000"])
def test_a_tunnel_is_no_proxy(client, host):
    headers = {"Host": host, "Origin": f"http://{host}", "Connection": "close"}
    assert client.put("/foo/", headers=headers).status_code == 201


def test_a_rebound_page_cannot_act_through_the_proxy_and_the_cure_is_logged_once(branch, caplog):
    client, login = api(branch, proxy=PROXY), vouched("ops")
    assert client.get(MAIN, headers=MODULE).status_code == 200, "so the page can show the cure"
    for refused in (
        client.put("/foo/", headers=login | WRITE),
        client.put("/foo/", headers=login | WRITE | {"Sec-Fetch-Site": "same-origin"}),
        client.get(SESSION, headers=login | READ),
    ):
        assert refused.status_code == 403
        assert "--allowed-host ops.example " in refused.json["detail"]
    assert caplog.text.count("--allowed-host ops.example ") == 1


def test_made_up_names_cannot_fill_the_log_or_a_command_line(branch, caplog):
    client = api(branch)
    for number in range(100):
        assert client.get("/", headers={"Host": f"$(rm).{number}"}).status_code == 421
    assert caplog.text.count("--allowed-host NAME") == 10


@pytest.mark.parametrize("path", ["/admin", "/admin/", "/admin/tasks/shop/a%2Fb/?q=x/y"])
def test_the_page_finds_its_files_under_a_prefix_that_nobody_has_named(client, path):
    extras = {"RAW_URI": path}
    page = client.get(path.replace("%2F", "-"), extras=extras).text
    for link in re.findall(r'(?:src|href)="([^"]*)"', page):
        assert urljoin(f"{PAGE}/ops{path}", link).startswith(f"{PAGE}/ops/admin/static/")


def test_a_session_is_found_among_the_large_cookies_of_a_proxy(client):
    cookie, *_ = log_in(client, "cyme_a_admin")
    of_proxy = "; ".join(f"_oauth2_proxy_{number}={'a' * 3900}" for number in range(4))
    headers = {"Cookie": f"{of_proxy}; {cookie['Cookie']}"}
    assert client.get(SESSION, headers=headers).json["role"] == "admin"


@pytest.mark.parametrize(
    ("header", "role"), [("X-authentik-groups", "operator"), ("X-Forwarded-Groups", "viewer")]
)
def test_a_bar_separates_groups_only_for_authentik(branch, header, role):
    client = api(branch, proxy=replace(PROXY, groups_header=header))
    headers = {"X-Forwarded-Email": "ann", header: "staff,x|ops"}
    assert client.get(SESSION, headers=headers).json["role"] == role


def test_the_stream_of_a_user_ends_so_that_the_proxy_checks_the_login_again(branch, monkeypatch):
    checks = []

    def note_check(req):
        checks.append(auth.still_welcome(req))
        return bool  # ends the stream

    monkeypatch.setattr(logs, "still_welcome", note_check)
    branch.client.put("/foo/instances/w1/")
    client = api(branch, proxy=PROXY)
    for limit_s, headers in ((60, vouched("ops")), (0, vouched("ops")), (0, VIEWER)):
        monkeypatch.setattr(auth, "VOUCHED_S_MAX", limit_s)
        client.get("/instances/w1/log/?follow=1", headers=headers)
    assert [is_welcome() for is_welcome in checks] == [True, False, True]
