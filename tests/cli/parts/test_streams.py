"""Output reaches a pipe before the command waits, and a pipe that fails ends the command."""

import errno
import io
import logging
import sys

import pytest

from cyme.cli import following, kinds, logins, main, messages
from cyme.cli.commands import logs
from cyme.cli.exits import Exit
from cyme.cli.session import CommandSession
from cyme.cli.text.paint import hue
from cyme.client.contexts import Config, Context
from tests.cli.replies import piped


class Failing(io.StringIO):
    """A stream whose writes fail at once, or only when they are flushed."""

    def __init__(self, method, number):
        super().__init__()
        setattr(self, method, self._fail)
        self._number = number

    def _fail(self, *_):
        raise OSError(self._number, "It is full")

    def fileno(self):
        raise ValueError("it has no descriptor")


@pytest.mark.parametrize("method", ["write", "flush"])
@pytest.mark.parametrize(
    ("number", "code", "error"),
    [
        (errno.EPIPE, Exit.BROKEN_PIPE, ""),
        (errno.ENOSPC, Exit.FAILED, "cyme: The output cannot be written: It is full.\n"),
    ],
)
def test_output_that_cannot_be_written_ends_the_command(
    cli, monkeypatch, *, method, number, code, error
):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stdout", Failing(method, number))
        assert cli("help get", code=code).err == error


def test_an_error_reaches_a_pipe_before_the_program_exits(monkeypatch):
    arrived = piped(monkeypatch, "stderr")
    piped(monkeypatch, "stdout")
    monkeypatch.setattr(sys, "argv", ["cyme", "help", "get", "--all"])
    with pytest.raises(SystemExit) as ended:
        main.main()
    assert ended.value.code == Exit.USAGE
    assert arrived.getvalue().startswith(b"cyme: Name a command")


def test_a_message_arrives_at_once_and_after_the_data_before_it(session, monkeypatch):
    data = piped(monkeypatch, "stdout")
    said = piped(monkeypatch, "stderr")
    session.out("w1")
    messages.info("It starts.")
    assert (data.getvalue(), said.getvalue()) == (b"w1\n", b"It starts.\n")


def test_the_user_sees_the_plan_and_the_question_before_answering(session, terminal, monkeypatch):
    terminal("")
    data = piped(monkeypatch, "stdout")
    said = piped(monkeypatch, "stderr")
    seen = []
    sys.stdin.readline = lambda: seen.append(data.getvalue() + said.getvalue()) or "y\n"
    session.out("- delete w1")
    session.confirm("Do that", 1)
    assert seen == [b"- delete w1\nDo that? [y/N] "]


def test_a_watched_row_arrives_at_once(session, monkeypatch):
    arrived = piped(monkeypatch, "stdout")
    session.given.values["output"] = "name"
    following.printer(session, kinds.APPS)([{"name": "shop"}])
    assert arrived.getvalue() == b"app/shop\n"


def test_a_followed_log_arrives_when_no_more_lines_wait(session, monkeypatch):
    arrived = piped(monkeypatch, "stdout")
    monkeypatch.setattr(logs, "_TICK_S", 0.0)
    printer = logs.LogPrinter(session, with_names=False)
    printer.line(logs.Source("shop", "w1"), "ready")
    logs.Followed(session, printer, 0, logs.Search(text=None, level=None)).print_next()
    assert arrived.getvalue() == b"ready\n"


def test_an_instance_that_returns_takes_no_second_colour(session, monkeypatch, capfd):
    monkeypatch.setattr(CommandSession, "colour", True)
    first, second = (logs.Source("shop", name) for name in ("w1", "w2"))
    printer = logs.LogPrinter(session, with_names=True)
    for source in (first, first, second):
        printer.expect([source])
    printer.line(second, "ready")
    assert capfd.readouterr().out == f"{hue(1, 'w2 |', colour=True)} ready\n"


def test_the_result_arrives_before_the_branches_of_a_login_are_asked_for(session, monkeypatch):
    arrived = piped(monkeypatch, "stdout")
    seen = []
    context = Context(("http://127.0.0.1:1",), server_name="cyme")
    logins.write_config(Config("prod", {"prod": context}))
    monkeypatch.setattr(logins, "refresh_urls", lambda *_: seen.append(arrived.getvalue()))
    session.out(session.url)
    session.learn_branches()
    assert seen == [b"http://127.0.0.1:1\n"]


@pytest.mark.usefixtures("still_branch")
def test_no_log_is_set_up_unless_the_user_asks_for_one(cli, answer):
    set_up = answer(logging, "basicConfig", None)
    cli("get apps")
    cli("--loglevel debug get apps")
    assert [each["kwargs"]["level"] for each in set_up] == ["DEBUG"]
