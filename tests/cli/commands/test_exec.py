"""``cyme exec`` starts a command once, and passes its output and the user's signals on."""

import signal
from functools import partial
from types import SimpleNamespace

import pytest

from cyme.cli.exits import Exit
from cyme.client.commands import Command, Commands
from cyme.client.errors import ConnectionFailed
from tests.cli.replies import piped

pytestmark = pytest.mark.usefixtures("still_branch")

DASHES = "Put the command after --"


@pytest.fixture(autouse=True)
def started(answer):
    """The starts of a command, which prints one line."""
    answer(Command, "__iter__", iter([("stdout", b"done\n")]))
    return answer(Commands, "start", Command(None, "shop", "m1.5d"))


@pytest.mark.parametrize(
    ("words", "refusal"),
    [
        ("exec shop", DASHES),
        ("exec shop python -- manage.py", DASHES),
        ("exec shop ls --all", DASHES),
        ("--local exec shop -- true", "exec needs a running branch"),
        ("exec shop --attach m1.5d -- true", "--attach starts nothing"),
        ("exec shop --attach m1.5d --branch m2", "--attach starts nothing"),
        ("exec shop --branch '' -- true", "the branch or the instance is empty"),
        ("exec -a '' -- true", "the branch or the instance is empty"),
    ],
)
def test_an_unclear_line_starts_nothing(cli, started, words, refusal):
    assert refusal in cli(words, code=Exit.USAGE).err
    assert started == []


def test_a_wrong_option_before_the_dashes_gets_no_advice_about_dashes(cli):
    refusal = cli("exec shop --all -- true", code=Exit.USAGE).err
    assert "No such option" in refusal
    assert DASHES not in refusal


def test_with_nowait_only_the_id_is_printed(cli):
    assert cli("exec shop --nowait -- true").out == "m1.5d\n"


@pytest.mark.parametrize("was_sent", [True, False])
def test_only_a_start_that_may_have_arrived_is_a_doubt(cli, answer, was_sent):
    answer(Commands, "start", ConnectionFailed("It broke.", was_sent=was_sent))
    error = cli("exec shop -- true", code=Exit.UNREACHABLE).err
    assert ("whether it has started" in error) is was_sent


def test_output_reaches_a_pipe_while_the_command_runs(cli, monkeypatch):
    arrived = piped(monkeypatch, "stdout")
    seen = []

    def output(_command):
        yield "stdout", b"step 1"
        seen.append(arrived.getvalue())

    monkeypatch.setattr(Command, "__iter__", output)
    cli("exec shop -- true")
    assert seen == [b"step 1"]


def test_ctrl_c_interrupts_then_kills_and_then_gives_up(cli, answer, monkeypatch):
    def at_once(*, target, args, **_):
        return SimpleNamespace(start=partial(target, *args))

    def press_three_times(_command):
        for _ in range(3):
            signal.getsignal(signal.SIGINT)(signal.SIGINT, None)
        return iter(())

    monkeypatch.setattr("cyme.cli.commands.execute.threading", SimpleNamespace(Thread=at_once))
    monkeypatch.setattr(Command, "__iter__", press_three_times)
    sent = answer(Command, "send_signal", None)
    ran = cli("exec shop -- true", code=Exit.INTERRUPTED)
    assert [each["name"] for each in sent] == ["INT", "KILL"]
    assert "'cyme exec shop --attach m1.5d' follows it" in ran.err
