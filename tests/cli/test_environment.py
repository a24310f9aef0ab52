"""What the command knows of the terminal, and what it asks there."""

import io

import pytest

from cyme.cli import environment
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.given import Given
from cyme.cli.session import CommandSession


class Tty(io.StringIO):
    """A stream with a person at the other end."""

    def isatty(self):
        return True


@pytest.mark.parametrize(
    ("variables", "takes"),
    [({"TERM": "xterm"}, True), ({"TERM": "dumb"}, False), ({"NO_COLOR": "1"}, False)],
)
def test_colours_are_for_terminals_whose_users_want_them(variables, takes, monkeypatch):
    monkeypatch.delenv("NO_COLOR", raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert environment.takes_colour(Tty()) is takes
    assert not environment.takes_colour(io.StringIO())


def test_only_a_terminal_has_a_width(monkeypatch):
    monkeypatch.setenv("COLUMNS", "77")
    assert environment.width_of(Tty()) == 77
    closed = io.StringIO()
    closed.close()
    assert environment.width_of(io.StringIO()) is environment.width_of(closed) is None


@pytest.mark.parametrize(
    ("answer", "meant"),
    [("y\n", True), ("YES\n", True), ("n\n", False), ("\n", False), ("", False)],
)
def test_a_person_is_asked_even_about_one_thing(answer, meant, monkeypatch):
    terminal = Tty()
    monkeypatch.setattr("sys.stdin", Tty(answer))
    monkeypatch.setattr("sys.stderr", terminal)
    session = CommandSession(Given())
    if meant:
        session.confirm("Delete w1", 1)
    else:
        with pytest.raises(CommandFailed) as refused:
            session.confirm("Delete w1", 1)
        assert refused.value.exit_code is Exit.REFUSED
    assert terminal.getvalue() == "Delete w1? [y/N] "


def test_nobody_is_asked_where_nothing_happens_or_yes_was_given():
    session = CommandSession(Given())
    session.confirm("Delete nothing", 0)
    session.confirm("Delete one", 1)
    with pytest.raises(CommandFailed, match="add --yes"):
        session.confirm("Delete two", 2)
    CommandSession(Given(yes=True)).confirm("Delete all", 5)
