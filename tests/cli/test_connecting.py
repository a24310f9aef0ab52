"""Which branch the command talks to, with which token, and what it says where it cannot."""

import io
import json
import os
import socket
import stat
import subprocess
import sys

import pytest

from cyme.branch import registry
from cyme.branch.registry import RunningBranch, start_token
from cyme.cli import discovery
from cyme.cli.exits import Exit, error_text
from cyme.cli.logins import write_config
from cyme.client import Client
from cyme.client.contexts import Config, Context, read_config
from cyme.errors import _REMEDIES, CymeError, NotAuthenticated, Remedy
from tests.api.branch import ADMIN, OPERATOR, VIEWER
from tests.cli.conftest import served

OPERATOR_TOKEN = OPERATOR["Authorization"].removeprefix("Bearer ")
VIEWER_TOKEN = VIEWER["Authorization"].removeprefix("Bearer ")
ADMIN_TOKEN = ADMIN["Authorization"].removeprefix("Bearer ")


def piped(text):
    return io.TextIOWrapper(io.BytesIO(text.encode()))


def shown(cli, *words):
    return json.loads(cli(*words, "context", "show", "-o", "json").out)


def register(tmp_path, url, *, id_="b1", token=ADMIN_TOKEN, cluster="default"):
    directory = tmp_path / id_
    directory.mkdir()
    if token is not None:
        (directory / "admin.token").write_text(f"{token}\n")
    running = RunningBranch(
        id=id_, url=url, directory=str(directory), pid=os.getpid(),
        started=start_token(os.getpid()), cluster=cluster,
    )  # fmt: skip
    registry.register(tmp_path / "state", running)


def test_explains_how_to_name_a_branch_if_it_finds_none(cli):
    assert shown(cli)["urls"] == []
    ran = cli("status", code=Exit.UNREACHABLE)
    assert "no watch or branch of this user runs with the state directory" in ran.err
    assert "give the same --state-dir" in ran.err
    assert "or branch of this user" in cli("--url", "", "status", code=Exit.UNREACHABLE).err
    assert "There is no URL in --url" in cli("--url", ",", "status", code=Exit.USAGE).err


def test_reaches_a_service_on_the_usual_port_without_a_stored_token(cli, branch, monkeypatch):
    with served(branch.app) as url:
        monkeypatch.setattr(discovery, "DEFAULT_URL", url)
        write_config(
            Config().with_context("prod", Context(urls=(url,), token=ADMIN_TOKEN), use=False)
        )
        cli("create app shop")
        assert "'local' has operator" in cli("set app shop workdir=/srv", code=None).err
        cli("--state-dir elsewhere get apps", code=Exit.UNREACHABLE)
        monkeypatch.setenv("CYME_TOKEN", ADMIN_TOKEN)
        refused = cli("set app shop workdir=/srv", code=Exit.UNREACHABLE)
        assert f"set CYME_URL={url}" in refused.err
        monkeypatch.setenv("CYME_URL", url)
        cli("set app shop workdir=/srv")


@pytest.mark.parametrize("reply", [b"<html>", b'{"ok": true}', b""])
def test_another_program_on_the_usual_port_gets_only_a_ping(cli, monkeypatch, reply):
    requests = []

    def other(environ, start_response):
        requests.append((environ["PATH_INFO"], environ.get("HTTP_AUTHORIZATION")))
        start_response(
            "200 OK" if reply else "404 Not Found", [("Content-Length", f"{len(reply)}")]
        )
        return [reply]

    monkeypatch.setenv("CYME_TOKEN", ADMIN_TOKEN)
    with served(other) as url:
        monkeypatch.setattr(discovery, "DEFAULT_URL", url)
        assert f"no Cyme answers at {url}" in cli("create app shop", code=Exit.UNREACHABLE).err
    assert requests == [("/ping/", None)]


def test_reports_in_one_line_that_a_branch_cannot_be_reached(cli):
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}"
    ran = cli("--url", url, "status", code=Exit.UNREACHABLE)
    assert ran.err.startswith(f"cyme: {url} cannot be reached")
    assert ran.err.count("\n") == 1


def test_finds_a_branch_with_a_state_directory_of_its_own(cli, branch, tmp_path, monkeypatch):
    monkeypatch.setenv("CYME_STATE_DIR", str(tmp_path / "usual"))
    with served(branch.closed_app) as url:
        register(tmp_path, url)
        cli("get apps", code=Exit.UNREACHABLE)
        cli("--state-dir state create app shop")
        monkeypatch.setenv("CYME_URL", "http://127.0.0.1:1")
        assert cli("get apps -o name --state-dir state").out == "app/shop\n"


def test_finds_a_branch_on_this_machine_and_its_token(cli, branch, tmp_path):
    with served(branch.closed_app) as url:
        register(tmp_path, url)
        found = shown(cli)
        assert found["urls"] == [url]
        assert found["token_from"] == str(tmp_path / "b1" / "admin.token")
        out = cli("context show").out
        assert "because  'b1' runs on this machine" in out
        assert ADMIN_TOKEN not in out
        cli("create app shop celery_app=x")  # which takes an administrator
        named = url.replace("127.0.0.1", "localhost")
        assert cli("--url", named, "get", "apps", "-o", "name").out == "app/shop\n"


def test_another_cluster_on_this_machine_is_another(cli, tmp_path):
    for id_, port, cluster in (("b1", 1, "one"), ("b2", 2, "two"), ("b3", 3, "one")):
        register(tmp_path, f"http://127.0.0.1:{port}", id_=id_, cluster=cluster)
    found = shown(cli)
    assert found["urls"] == ["http://127.0.0.1:1", "http://127.0.0.1:3"]
    assert "the first of 3" in str(found["why"])


def test_a_token_is_sent_to_nobody_else(cli, branch, tmp_path):
    register(tmp_path, "http://127.0.0.1:1")
    with served(branch.closed_app) as url:
        assert shown(cli, "--url", url)["token_from"] is None
        cli("--url", url, "get", "apps", code=Exit.NOT_ALLOWED)


def test_url_beats_context_beats_variable_beats_this_machine(cli, tmp_path, monkeypatch):
    register(tmp_path, "http://127.0.0.1:1")
    cli("context set prod https://a:8443 https://b:8443 --app shop --ca ca.pem")
    assert shown(cli)["urls"] == ["http://127.0.0.1:1"]
    cli("context use prod")
    assert shown(cli) == {
        "context": "prod", "urls": ["https://a:8443", "https://b:8443"],
        "why": "it is the context 'prod', which 'cyme context use' names",
        "token_from": None, "ca": str(tmp_path / "ca.pem"), "app": "shop",
    }  # fmt: skip
    monkeypatch.setenv("CYME_CA", "/etc/ca.pem")
    monkeypatch.setenv("CYME_APP", "blog")
    assert (shown(cli)["ca"], shown(cli)["app"]) == ("/etc/ca.pem", "blog")
    monkeypatch.setenv("CYME_URL", "c:1,d:2")
    assert shown(cli)["urls"] == ["http://c:1", "http://d:2"]
    assert shown(cli, "--context", "prod")["context"] == "prod"
    assert shown(cli, "--url", "e")["urls"] == ["http://e"]
    monkeypatch.delenv("CYME_URL")
    monkeypatch.setenv("CYME_CONTEXT", "nope")
    assert "There is no context named 'nope'." in cli("context show", code=3).err
    monkeypatch.delenv("CYME_CONTEXT")
    cli("context none")
    assert shown(cli)["urls"] == ["http://127.0.0.1:1"]


def test_contexts_are_kept_for_their_owner_alone(cli, tmp_path):
    cli("context set 'a b' http://x", code=2)
    cli("context set prod http://x:1 --use")
    path = tmp_path / ".config" / "cyme" / "config.toml"
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700
    assert cli("context list").out.split()[:4] == ["NAME", "URLS", "TOKEN", "APP"]
    assert "*  prod" in cli("context list").out
    assert cli("context list -o 'jsonpath={.items[0].urls[0]}'").out == "http://x:1\n"
    assert "Did you mean 'prod'?" in cli("context use prd", code=3).err
    cli("context delete prod")
    assert cli("context list -o name").out == ""
    assert read_config() == Config()


def test_a_file_that_others_can_read_is_refused(tmp_path, cli):
    path = tmp_path / ".config" / "cyme" / "config.toml"
    write_config(Config("x", {"x": Context(("http://x",), token="t")}))
    path.chmod(0o644)
    assert "chmod 600" in cli("get apps", code=2).err
    path.chmod(0o600)
    for text, fault in (
        ("current = 3", "'current' is not a text"),
        ("[contexts.x]\nurl = 'http://x'", "'url' of the context 'x' is not known"),
        ("[contexts.x]\nurls = 3", "the context 'x' has a value that is not a string"),
        ("contexts = { x = 3 }", "'contexts' must contain only tables"),
        ("= =", "cannot be understood"),
    ):
        path.write_text(text)
        assert fault in cli("get apps", code=2).err


def test_what_is_written_is_read_again():
    odd = Context(("http://x:1",), token="t\\\"'\x7f", ca="/ä 👋", app="shop")
    config = Config('odd."name', {'odd."name': odd, "plain": Context(("http://y",))})
    write_config(config)
    assert read_config() == config


def test_login_tries_and_keeps_a_token(cli, branch, monkeypatch):
    with served(branch.closed_app) as url:
        monkeypatch.setattr("sys.stdin", piped("wrong\n"))
        ran = cli("login", url, "--token-stdin", code=Exit.NOT_ALLOWED)
        assert "wrong" not in ran.err
        assert not read_config().contexts
        monkeypatch.setattr("sys.stdin", piped(f"{OPERATOR_TOKEN}\n"))
        ran = cli("login", "--context", "prod", url, "--token-stdin")
        assert "is not encrypted" not in ran.err, "it does not leave the machine"
        assert OPERATOR_TOKEN not in ran.err + ran.out
        assert "in the context prod" in ran.err
        cli("create app shop")
        assert OPERATOR_TOKEN not in cli("context show").out
        assert OPERATOR_TOKEN not in cli("context list -o json").out
        monkeypatch.setenv("CYME_TOKEN", f"{VIEWER_TOKEN}\r\n")  # of a file from Windows
        cli("delete app shop --yes", code=Exit.NOT_ALLOWED)
        monkeypatch.delenv("CYME_TOKEN")
        cli("context set prod http://elsewhere:1")
        assert read_config().contexts["prod"].token is None


@pytest.mark.parametrize("token", ["cyme_a_hush\nhush", "hush\N{SNOWMAN}", "hush hush"])
def test_what_can_be_no_token_is_not_sent_and_not_shown(token, cli, url, monkeypatch):
    monkeypatch.setenv("CYME_TOKEN", token)
    ran = cli("--url", url, "get", "apps", code=Exit.USAGE)
    assert "The token from CYME_TOKEN contains invalid characters." in ran.err
    assert "hush" not in ran.err


def test_a_token_is_kept_for_the_url_that_it_was_asked_for(cli, monkeypatch):
    cli("context set prod https://prod:1")
    cli("context use prod")
    monkeypatch.setattr("sys.stdin", piped("cyme_o_x"))
    ran = cli("--url http://other:1 login --token-stdin --no-check")
    assert "is not encrypted" in ran.err
    config = read_config()
    assert config.contexts["prod"] == Context(urls=("https://prod:1",))
    assert config.contexts["default"].urls == ("http://other:1",)


@pytest.mark.parametrize("token", ["", "two words", "with\x1b"])
def test_login_takes_no_token_that_is_none(token, cli, monkeypatch):
    monkeypatch.setattr("sys.stdin", piped(token))
    cli("login http://x:1 --token-stdin", code=2)
    assert "There is no terminal to ask on" in cli("login http://x:1", code=2).err
    assert "Name the URL or the invitation." in cli("login", code=2).err


def test_login_keeps_the_certificates_of_the_variable(cli, monkeypatch, tmp_path):
    monkeypatch.setenv("CYME_CA", str(tmp_path / "ca.pem"))
    monkeypatch.setattr("sys.stdin", piped(OPERATOR_TOKEN))
    cli("login https://m1:8443 --token-stdin --no-check")
    assert read_config().contexts["default"].ca == str(tmp_path / "ca.pem")


def test_login_does_not_take_an_ordinary_token_for_a_host(cli):
    ran = cli("login", f"cyme_a_{'hush' * 10}", code=2)
    assert "'cyme invite NAME' prints one" in ran.err
    assert "hush" not in ran.err


def test_a_reader_who_leaves_early_gets_no_error(url, branch):
    """The exit code is that of a program that SIGPIPE ended."""
    branch.client.simulate_put("/shop/")
    command = [sys.executable, "-m", "cyme.cli", "get", "apps", "-o", "name"]
    with subprocess.Popen(
        command,
        env={**os.environ, "PYTHONUNBUFFERED": ""},  # so that the last flush writes
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.close()
        assert process.stderr.read() == b""
    assert process.returncode == Exit.BROKEN_PIPE


@pytest.mark.parametrize(
    ("full", "why"),
    [
        ('exec "$@" >/dev/full', "No space left on device"),
        ('ulimit -f 0; exec "$@" >"$OUT"', "File too large"),  # it is noticed by the last flush
    ],
)
def test_a_disk_that_is_full_is_reported(full, why, url, branch, tmp_path):
    branch.client.simulate_put("/shop/")
    ran = in_shell(full, "get", "apps", "-o", "name", OUT=str(tmp_path / "out"))
    assert ran.returncode == Exit.FAILED
    assert ran.stderr == f"cyme: The output cannot be written: {why}.\n"


def test_does_its_work_where_its_streams_are_closed(url, branch):
    branch.client.simulate_put("/shop/")
    ran = in_shell('exec "$@" <&- >&- 2>&-', "delete", "app", "shop")
    assert ran.returncode == Exit.OK, ran.stderr
    assert branch.client.simulate_get("/shop/").status_code == 404


def in_shell(line, *words, **variables):
    """Run the command as a line of the shell says, in which it is ``$@``."""
    return subprocess.run(
        ["sh", "-c", line, "sh", sys.executable, "-m", "cyme.cli", *words],
        env={**os.environ, "PYTHONUNBUFFERED": "", **variables},
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.parametrize("action", _REMEDIES)
def test_the_command_has_its_own_words_for_each_remedy(action):
    remedy = Remedy(action, "shop", "orders")
    worded = error_text(CymeError(f"It failed; {remedy}.").suggesting(remedy))
    assert worded.startswith("It failed; ")
    assert worded != f"It failed; {remedy}."
    assert error_text(CymeError(f"A task printed {remedy}")) == f"A task printed {remedy}"


def test_the_client_uses_the_logins_of_the_command(cli, branch, monkeypatch):
    with served(branch.closed_app) as url:
        monkeypatch.setattr("sys.stdin", piped(ADMIN_TOKEN))
        cli("login", url, "--token-stdin")
        with Client.from_login() as client:
            assert client.url == url
            assert client.all() == []
        assert Client.from_environment().url == "http://127.0.0.1:8000"
        cli("context set other :1")
        monkeypatch.setenv("CYME_CONTEXT", "other")
        assert [Client.from_environment().url] == shown(cli)["urls"] == ["http://127.0.0.1:1"]
        monkeypatch.setenv("CYME_URL", url)  # a context's token is for the context alone
        cli("get apps", code=Exit.NOT_ALLOWED)
        with Client.from_environment() as client, pytest.raises(NotAuthenticated):
            client.all()


def test_the_client_trusts_the_certificates_of_the_variable():
    variables = {"CYME_URL": "https://127.0.0.1:1", "CYME_CA": "absent.pem"}
    with pytest.raises(CymeError, match=r"absent\.pem"):
        Client.from_environment(variables, retries=0).all()
