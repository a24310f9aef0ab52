import io
import logging
import sys

import pytest

from cyme.branch.shutdown_stack import ShutdownStack, StopAsked
from cyme.errors import StorageUnavailable


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.fixture
def lifetimes():
    return ShutdownStack(lambda: False)


def test_what_was_started_is_stopped_in_reverse_and_what_was_not_is_left(lifetimes):
    done = []
    assert lifetimes.step("one", lambda: 1, end=lambda: done.append("one")) == 1
    lifetimes.step("two", lambda: done.append("begin"), end=lambda: done.append("two"))
    with pytest.raises(ZeroDivisionError):
        lifetimes.step("three", lambda: 1 / 0, end=lambda: done.append("three"))
    lifetimes.stop()
    lifetimes.stop()
    assert done == ["begin", "two", "one"]


def test_an_end_that_fails_keeps_no_other_from_ending(lifetimes, caplog):
    done = []

    def refuse():
        raise StorageUnavailable("the disk is gone")

    lifetimes.at_end(lambda: done.append("one"))
    lifetimes.at_end(refuse, "closing")
    lifetimes.at_end(lambda: 1 / 0)
    with caplog.at_level(logging.ERROR):
        lifetimes.stop()
    assert done == ["one"]
    assert "closing failed: the disk is gone" in caplog.text
    assert "ZeroDivisionError" in caplog.text


def test_a_wish_to_stop_is_granted_between_two_steps():
    asked = False
    lifetimes = ShutdownStack(lambda: asked)
    lifetimes.step("one", lambda: None)
    asked = True
    with pytest.raises(StopAsked):
        lifetimes.step("two", lambda: None)
    done = []
    lifetimes.at_end(lambda: done.append("what one has left"))
    lifetimes.stop()
    assert done


@pytest.mark.parametrize(
    ("stream", "shown"), [(Terminal(), "... one\n... undoing one\n"), (io.StringIO(), "")]
)
def test_steps_are_shown_on_a_terminal_alone(lifetimes, stream, shown, monkeypatch, caplog):
    caplog.set_level("INFO")
    monkeypatch.setattr(sys, "stderr", stream)
    lifetimes.step("one", lambda: None, end=lambda: None, end_title="undoing one")
    lifetimes.step("", lambda: None)
    lifetimes.stop()
    assert stream.getvalue() == shown


def test_all_is_stopped_though_the_terminal_was_closed(lifetimes, monkeypatch, caplog):
    caplog.set_level("INFO")
    terminal, done = Terminal(), []

    def fail(_text):
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(terminal, "write", fail)
    monkeypatch.setattr(sys, "stderr", terminal)
    lifetimes.at_end(lambda: done.append("one"))
    lifetimes.at_end(lambda: done.append("two"), "undoing two")
    lifetimes.stop()
    assert done == ["two", "one"]


def test_a_part_on_a_reserved_stack_stops_at_that_place_although_it_starts_last():
    stopped = []
    stack = ShutdownStack(lambda: False)
    reserved = stack.reserve()
    stack.at_end(lambda: stopped.append("second"))
    reserved.at_end(lambda: stopped.append("last"))
    stack.stop()
    assert stopped == ["second", "last"]
