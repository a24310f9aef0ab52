import socket
from pathlib import Path

import pytest

from cyme.branch.banner import BranchFacts, banner, commands_for, facts_of
from cyme.branch.registry import RunningBranch
from cyme.branch.settings import Loaded
from tests.branch.parts import base_in

URL = "http://127.0.0.1:8001"
FACTS = BranchFacts(
    branch=RunningBranch(
        id="branch1", url=URL, directory="/d", pid=4711, started="", cluster="default"
    ),
    rows=[("HTTP", URL), ("broker", "redis://:********@127.0.0.1:1/0 (embedded)")],
    commands=commands_for(URL, None, is_tls=False),
    warnings=["the embedded broker is not for production and more of that " * 3],
)


def test_it_shows_what_runs_where_and_how_to_go_on_and_fits_the_terminal():
    text = banner(FACTS, "its workers keep running", 80)
    for words in (
        "branch 'branch1' is ready (process 4711)",
        f"  HTTP         {URL}\n",
        "  note:        the embedded broker is not for production",
        "  cyme create instance -a foo --wait ",
        f"  curl -X PUT {URL}/foo/instances/ ",
        "Ctrl-C stops the branch; its workers keep running.",
    ):
        assert words in text
    for columns in (80, 1):
        assert max(map(len, banner(FACTS, "", columns).splitlines())) <= 80
    assert FACTS.summary == f"HTTP {URL}, broker redis://:********@127.0.0.1:1/0 (embedded)"


def test_the_commands_carry_what_a_protected_branch_asks_for():
    assert commands_for(None, "/d/admin.token", is_tls=True) == ()
    text = "\n".join(commands_for(URL, "/d/admin.token", is_tls=True))
    assert "CYME_CA=CA.pem cyme create app foo " in text
    assert 'curl --cacert CA.pem -H "Authorization: Bearer $(cat /d/admin.token)" -X PUT' in text


def test_a_state_directory_of_its_own_comes_before_the_first_command():
    first, *_ = commands_for(URL, None, is_tls=False, state_dir=Path("/srv/my state"))
    assert first == "export CYME_STATE_DIR='/srv/my state'"


def test_a_watch_shows_only_its_few_rows():
    rows = [("page", f"{URL}/admin/"), ("app", "shop")]
    facts = BranchFacts(branch=FACTS.branch, rows=FACTS.rows, watch_rows=rows)
    title, *lines = banner(facts, "", 80).splitlines()
    assert title.endswith("the watch is ready (process 4711).")
    assert lines == [f"  page         {URL}/admin/", "  app          shop"]


def facts_in(directory, **settings):
    base = base_in(directory, **settings)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        return facts_of(Loaded(base.settings), base, "default", listening, ())


def test_the_rows_have_no_password_and_no_empty_value(tmp_path):
    rows = dict(facts_in(tmp_path, database="postgresql://me:hush@db/cyme").rows)
    assert rows["database"] == "postgresql://me:********@db/cyme"
    assert "settings" not in rows


@pytest.mark.parametrize(
    ("settings", "login"),
    [
        ({"basic_auth": (("ann", "hush"),)}, "with a name and a password"),
        ({"trusted_proxies": ("127.0.0.1",)}, "through the trusted proxy"),
        ({"public": True}, "none, so the page is read-only"),
    ],
)
def test_a_watch_says_how_to_log_in_and_what_to_ask(tmp_path, settings, login):
    facts = facts_in(tmp_path, watch=True, **settings)
    assert dict(facts.watch_rows)["login"] == login
    assert any(each.startswith("cyme get workers") for each in facts.commands)
