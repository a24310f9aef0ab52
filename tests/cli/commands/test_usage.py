"""A command line that cannot mean what its author wants is refused, with what to type instead."""

import io

import click
import pytest

from cyme.cli.exits import Exit, exit_of
from cyme.cli.options import Command
from cyme.client.errors import TaskPending
from cyme.errors import CymeError

pytestmark = pytest.mark.usefixtures("still_branch")

#: A command line, and a part of its refusal.
REFUSED = """
adopt a@web b@web --name w | --name names one instance
backup - | so it needs a file
cluster-address cyme.test --unset | Give an address or --unset, not both.
context set new | The context needs a URL.
control w@box pool_grow 2 | '2' is not a parameter such as queue=mails.
delete consumer w1 | Use: cyme delete consumer INSTANCE QUEUE.
deploy shop blog | 'blog' is not a parameter
deploy shop --frozen | --frozen needs --from.
get apps --state running | --state applies to instances
get audit --watch | The audit record cannot be watched
get audit shop | Choose entries with --by
get audit -a shop | Choose entries with --by
get apps -o xml | There is no output 'xml'.
get apps -o csv --watch | A stream has no CSV form.
help get --all | Name a command, or give --all, but not both.
invite | Whom? Use: cyme invite NAME
invite --machine --role admin | A machine has no role
invite ann -a '' | -a is empty
queue shop orders | The URL is missing.
rank -a '' | -a is empty
scale shop 2 --for 0 | --for needs a duration over 0
scale shop --min 2 | has no policy yet. Add --max N
scale '' 2 | The name of the app is empty.
send shop | Name an app and a task.
send shop -a shop | Name an app and a task.
set instance pool=solo | Which instance?
stop w1 --for 0 | --for needs a duration over 0
token create ci -a '' | -a is empty
token revoke ci --branch branch1 --all-branches | Use --branch or --all-branches, not both.
wait instance | Which instance?
wait release v1 v2 -a shop | Name only one release, and no state.
wait release v1 -a shop --for stopped | Name only one release, and no state.
watch | Name the broker, as in
wait task unknown | The app of the task unknown is not known
"""


@pytest.mark.parametrize("line", REFUSED.strip().splitlines())
def test_a_line_that_is_unclear_is_refused(cli, monkeypatch, line):
    monkeypatch.delenv("CELERY_BROKER_URL", raising=False)
    monkeypatch.setattr("cyme.cli.main.become_watch", lambda *_: None)
    words, refusal = line.split(" | ")
    ran = cli(words, code=Exit.USAGE)
    assert refusal in ran.err
    assert ran.out == ""


@pytest.mark.parametrize("text", ["", "\N{BYTE ORDER MARK} \r\n"])
def test_an_alert_target_without_a_url_is_refused(cli, monkeypatch, text):
    monkeypatch.setattr("sys.stdin", io.StringIO(text))
    assert "Standard input has no URL." in cli("alert-target set ops", code=Exit.USAGE).err


@pytest.mark.parametrize(
    ("module", "words", "name"),
    [
        ("commands.dev", "dev -a shop", "cyme dev"),
        ("commands.flower", "flower", "cyme flower"),
        ("commands.watch", "watch", "cyme watch"),
        ("session", "--local get apps", "cyme --local"),
    ],
)
def test_windows_is_sent_to_wsl_for_what_runs_a_branch(cli, monkeypatch, module, words, name):
    monkeypatch.setattr("cyme.cli.main.become_watch", lambda *_: None)
    monkeypatch.setattr(f"cyme.cli.{module}.IS_WINDOWS", True)
    refusal = cli(words, code=Exit.USAGE).err
    assert name in refusal
    assert "WSL" in refusal


def test_the_examples_of_a_help_have_no_empty_lines():
    command = Command("backup", examples="\n    cyme backup shop.backup\n    ")
    assert click.Context(command).get_help().endswith("Examples:\n  cyme backup shop.backup")


def test_an_error_has_the_exit_code_of_its_nearest_known_class():
    assert exit_of(TaskPending("It waits.", uuid="t1", state="PENDING")) is Exit.TIMED_OUT
    assert exit_of(CymeError("It failed.")) is Exit.FAILED


def test_a_shell_that_completes_after_an_unknown_command_gets_no_error(cli, monkeypatch):
    monkeypatch.setenv("_CYME_COMPLETE", "bash_complete")
    monkeypatch.setenv("COMP_WORDS", "cyme gte instan")
    monkeypatch.setenv("COMP_CWORD", "2")
    assert cli().err == ""
