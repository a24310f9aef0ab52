import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import cyme
from cyme.branch.settings import TABLE
from tests.branch.running import NO_BROKER, environment, refused, run
from tests.waiting import millisecond

pytestmark = pytest.mark.processes

ROOT = Path(__file__).parents[2]
HELP_MS_MAX = 700
HELP_TRIES = 3


def test_the_help_names_every_setting(command):
    done = command("--help")
    assert done.returncode == 0
    for row in TABLE:
        for flag in (row.flag, row.short and f"-{row.short},"):
            assert flag in done.stdout
    assert "Examples:" in done.stdout
    assert "cyme create app shop celery_app=shop" in done.stdout
    assert not re.search(r"default: \W*\]", done.stdout), "each default is told in words"


def test_the_help_comes_at_once(home):
    # Processor time, because others use this machine too; the quickest try is what it takes.
    took_s = min(_processor_s(home, "--help") for _ in range(HELP_TRIES))
    assert took_s < HELP_MS_MAX * millisecond()


def _processor_s(home, *arguments):
    before = os.times()
    run(home, *arguments)
    after = os.times()
    return sum(after[2:4]) - sum(before[2:4])


HEAVY = {"celery", "peewee", "falcon", "kombu", "redis", "psycopg", "psycopg2", "pymysql"}


def ended(home, *arguments, variables=None):
    """Run a program to its end; return how that was, and what it had loaded of what is heavy."""
    script = (
        "import atexit, os, sys\n"
        "def tell():\n"
        f"    loaded = [name for name in {HEAVY!r} if sys.modules.get(name)]\n"
        "    print(*loaded, file=sys.stderr, flush=True)\n"
        "atexit.register(tell)\n"
        "os._exit = lambda code, end=os._exit: [tell(), end(code)]\n"
        f"sys.argv = ['cyme-branch', *{arguments!r}]\n"
        "from cyme.branch.__main__ import main\n"
        "main()\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", script],
        cwd=home,
        env=environment(home, variables),
        capture_output=True,
        text=True,
        check=False,
    )
    return done, set(done.stderr.splitlines()[-1].split())


@pytest.mark.parametrize("arguments", [["--help"], ["--version"], ["--sup-interval", "x"]])
def test_nothing_heavy_is_loaded_before_a_branch_starts(home, arguments):
    assert ended(home, *arguments)[1] == set()


@pytest.mark.long
def test_a_database_that_cannot_be_reached_is_reported_by_its_driver(home):
    url = "postgresql://user:hushhush@127.0.0.1:1/cyme"
    done, loaded = ended(home, ":0", "-D", "branch", "-b", NO_BROKER, variables={"CYME_DB": url})
    refused(done, 7, "port 1 failed: Connection refused")
    assert "hushhush" not in done.stderr
    assert "psycopg" in loaded


@pytest.mark.long
def test_a_branch_on_sqlite_loads_no_driver_of_servers(home):
    done, loaded = ended(home, "--workdir", "/no")
    refused(done, 2, "--workdir")
    assert "peewee" in loaded
    assert loaded.isdisjoint({"psycopg", "psycopg2", "pymysql"})


def test_it_runs_from_a_checkout(home):
    done = subprocess.run(
        [sys.executable, ROOT / "bin/cyme-branch", "--version"],
        cwd=home,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.startswith(f"cyme-branch {cyme.__version__}"), done.stderr


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["--sup-intervall", "3"], ["No such option", "--sup-interval"]),
        (["--sup-interval", "soon"], ["--sup-interval: 'soon' is not a number of seconds"]),
        (["--sup-interval"], ["requires an argument"]),
        (["--broker", "--detach"], ["a value is missing before '--detach'"]),
        (["--uid", "4294967295"], ["--uid: '4294967295' is not an account id"]),
        (["--gid", "9" * 5000], ["--gid: '999", "is not an account id"]),
        ([":8001", ":8002"], ["unexpected extra argument"]),
        (["nonsense"], ["'nonsense' is not an address; write it as :8000"]),
    ],
)
def test_a_bad_command_line_is_refused(command, arguments, words):
    refused(command(*arguments), 2, *words)


@pytest.mark.parametrize(
    ("words", "fault"),
    [
        ("--watch --watch-app shop --watch-command shop", "--watch-app: --watch-command chooses"),
        ("--watch --watch-command shop --watch-key-prefix s", "--watch-key-prefix: the"),
        ("--watch-command shop", "--watch-command: it needs --watch."),
        ("--store postgres://db/shop", "--store: it needs --watch."),
        ("--store mysql://db/shop", "it must be PostgreSQL"),
        ("--watch -b redis://a --store postgres://db/a --task-history-days 0", "is turned off"),
    ],
    ids=["both", "prefix", "alone", "store", "other database", "no history"],
)
def test_an_option_of_watching_without_effect_is_refused(command, words, fault):
    refused(command(*words.split()), 2, fault)


def test_watching_needs_a_broker(command):
    refused(command("--watch"), 2, "--watch", "CYME_BROKER")
