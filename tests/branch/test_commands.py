import json
import re

import pytest

from tests.branch.running import refused


@pytest.fixture
def directory(home):
    path = home / "branch"
    path.mkdir(mode=0o700)
    return path


def test_a_token_is_made_shown_once_listed_and_revoked(command, directory):
    made = command("token", "create", "deploy", "--role", "viewer", "-D", "branch")
    assert made.returncode == 0, made.stderr
    token = made.stdout.strip()
    assert re.fullmatch(r"cyme_v_[A-Za-z0-9_-]{43}", token)
    assert token not in made.stderr
    assert "not shown again" in made.stderr
    assert token not in (directory / "tokens.json").read_text()

    listed = command("token", "list", "-D", "branch").stdout
    assert re.search(r"^deploy +viewer +\d{4}-\d\d-\d\d \d\d:\d\dZ$", listed, re.MULTILINE)
    assert token not in listed

    assert command("token", "revoke", "deploy", "-D", "branch").returncode == 0
    assert "deploy" not in command("token", "list", "-D", "branch").stdout


def test_a_token_for_support_is_stored_as_a_viewers_with_a_mark(command, directory):
    assert (
        command("token", "create", "sue", "-r", "support", "-D", "branch").stdout[:7] == "cyme_s_"
    )
    assert re.search(r"sue +support", command("token", "list", "-D", "branch").stdout)
    (change,) = json.loads((directory / "tokens.json").read_text())["pending"]
    assert {"role": 1, "is_support": True}.items() < json.loads(change)["tokens"][0].items()


def test_the_directory_may_come_from_the_environment(command, directory, monkeypatch):
    monkeypatch.setenv("CYME_INSTANCE_DIR", "branch")
    assert command("token", "create", "x").stdout.startswith("cyme_o_")
    assert (directory / "tokens.json").exists()


@pytest.mark.parametrize(
    ("arguments", "exit_code", "words"),
    [
        (["create", "x", "-D", "branch"], 1, ["already"]),
        (["create", "../x", "-D", "branch"], 1, ["not a name"]),
        (["create", "y", "-r", "king", "-D", "branch"], 2, ["viewer"]),
        (["create", "admin", "-r", "support", "-D", "branch"], 1, ["another name"]),
        (["revoke", "nobody", "-D", "branch"], 1, ["no token named 'nobody'"]),
        (["list", "-D", "elsewhere"], 3, ["no branch directory", "-D"]),
        (["create"], 2, ["Missing argument 'NAME'"]),
    ],
)
@pytest.mark.usefixtures("directory")
def test_what_cannot_be_done_is_reported(command, arguments, exit_code, words):
    command("token", "create", "x", "-D", "branch")
    refused(command("token", *arguments), exit_code, *words)


@pytest.mark.parametrize("name", ["token", "broker", "secret"])
def test_the_commands_have_help_of_their_own(command, name):
    done = command(name, "--help")
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith(f"Usage: cyme-branch {name} ")


def test_it_asks_whether_the_embedded_broker_runs(command):
    done = command("broker", "status", "--state-dir", "state")
    assert done.returncode == 3
    assert "does not run" in done.stdout
    assert command("broker", "stop", "--state-dir", "state").returncode == 0
