"""The command itself: what it loads, how it finds what it is asked for, what it says of itself."""

import subprocess
import sys

import pytest

from cyme.cli import session
from cyme.cli.catalogue import ENTRIES, NAMES, OVERVIEW
from cyme.cli.exits import Exit

#: What the overview and a read must not load, for they load long.
HEAVY = {"gevent", "peewee", "celery", "kombu", "zmq", "falcon", "msgspec", "psutil"}


def python(code):
    return subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    ).stdout


@pytest.mark.parametrize("name", NAMES)
def test_every_command_has_a_help(name, cli):
    ran = cli(name, "--help")
    assert ran.out.startswith("Usage: cyme ")
    assert not ran.err
    assert cli("help", name).out == ran.out


def test_the_overview_loads_no_command_and_nothing_heavy():
    loaded = python(
        "import sys; sys.argv = ['cyme', '--help']\n"
        "from cyme.cli.root import run\n"
        "assert run(['--help']) == 0\n"
        "print('LOADED', *sorted(sys.modules))"
    ).split("LOADED")[1]
    names = set(loaded.split())
    assert not {name for name in names if name.startswith("cyme.cli.commands.")}
    assert not {name for name in names if name.startswith(("cyme.client", "http.client"))}
    assert not names & HEAVY


def test_a_read_loads_nothing_heavy():
    loaded = python(
        "import sys\n"
        "from cyme.cli.root import run\n"
        "run(['--url', 'http://127.0.0.1:1', 'get', 'instances'])\n"
        "print(*sorted(sys.modules))"
    )
    assert not set(loaded.split()) & HEAVY


def test_the_overview_fits_one_screen_and_begins_with_the_first_steps(cli, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    lines = cli("--help").lines
    assert len(lines) < 24
    assert max(map(len, lines)) <= 80
    first = lines[lines.index("Start here:") + 1 :][:5]
    assert [line.split()[0] for line in first] == ["watch", "flower", "why", "review", "retry"]
    assert cli().lines == cli("help").lines == lines
    usages = [each for section in OVERVIEW.values() for row in section for each in row.split(", ")]
    assert {usage.split()[0] for usage in usages} <= ENTRIES.keys()


def test_the_full_help_names_every_command_option_and_exit_code(cli):
    out = cli("help --all").out
    assert all(f"  {name}" in out for name in ENTRIES)
    assert all(f"  {int(code)} " in out for code in Exit)
    assert "-L, --local" in out


def test_the_full_help_has_no_term_of_hosting_before_its_sections(cli):
    of_watch, _ = cli("help --all").out.split("Let Cyme run the workers:")
    assert [word for word in ("branch", "instance", "cluster") if word in of_watch] == []


def test_the_help_finds_subcommands_and_corrects_a_typo(cli):
    for words in ("token create", "instances.add"):
        assert cli(f"help {words}").out == cli(f"{words} --help").out
    assert "Did you mean 'deploy'?" in cli("help depoly", code=Exit.USAGE).err


@pytest.mark.parametrize(
    ("name", "other"), [("autoscale", "scale APP --wait-under"), ("restart-all", "restart --all")]
)
def test_a_help_leads_to_the_command_that_most_users_want(cli, name, other):
    assert other in " ".join(cli("help", name).out.split())


def test_completes_commands_without_loading_them():
    completions = python(
        "import os, sys\n"
        "os.environ.update(COMP_WORDS='cyme res', COMP_CWORD='1', _CYME_COMPLETE='bash_complete')\n"
        "from cyme.cli.root import run\n"
        "run([])\n"
        "assert not [name for name in sys.modules if name.startswith('cyme.cli.commands.')]"
    )
    assert completions.split() == ["plain,resume", "plain,restart", "plain,restart-all"]


def test_prints_its_version(cli):
    assert cli("--version").out.startswith("cyme ")


def test_an_error_that_nobody_foresaw_is_a_sentence(cli, monkeypatch):
    def fails(_self):
        raise RuntimeError("\x1b[2Jboom")

    monkeypatch.setattr(session.CommandSession, "close", fails)
    ran = cli("version --client", code=1)
    assert "Internal error: RuntimeError: \\x1b[2Jboom." in ran.err
    assert "Traceback" not in ran.err
    monkeypatch.setenv("CYME_DEBUG", "1")
    with pytest.raises(RuntimeError):
        cli("version --client")


@pytest.mark.usefixtures("still_branch")
def test_code_for_the_shell_is_to_blame_for_its_own_errors(cli):
    assert cli("shell", "-c", "print(client.all())").out == "['blog', 'shop']\n"
    ran = cli("shell", "-c", "\nnope", code=1)
    assert 'File "<cyme shell>", line 2' in ran.err
    assert "Internal error" not in ran.err


@pytest.mark.processes
def test_requests_are_logged_where_that_is_wanted(branch, url, tmp_path):
    branch.client.simulate_put("/shop/")

    def logged(*words):
        command = [sys.executable, "-m", "cyme.cli", *words, "-f", "log.txt", "get", "apps"]
        subprocess.run(command, check=True, capture_output=True, cwd=tmp_path, timeout=60)
        return (tmp_path / "log.txt").read_text()

    assert logged() == ""
    assert f"DEBUG cyme.client.calls: GET /: 200 from {url} after " in logged("-l", "DEBUG")
