"""The keys and the screen of ``cyme top``."""

import os
import signal
from contextlib import nullcontext

import pytest

from cyme.cli.live import keyboard, screen
from cyme.cli.live.view import View, poll
from cyme.client import Client
from cyme.client.replies.health import ClusterVitalsInfo
from cyme.values import replace
from tests.cli.live.test_view import figures, lines_of
from tests.cli.replies import piped


@pytest.fixture
def keys(monkeypatch):
    """The other end of standard input."""
    reading, writing = os.pipe()
    os.set_blocking(reading, False)
    with os.fdopen(reading) as stdin, os.fdopen(writing, "wb", buffering=0) as keys:
        monkeypatch.setattr("sys.stdin", stdin)
        yield keys


def test_a_key_is_reported_once(keys):
    keys.write(b"\x1b[A")
    assert [keyboard.next_key(0), keyboard.next_key(0)] == ["up", None]


def test_a_terminal_that_is_gone_quits(keys):
    keys.close()
    assert keyboard.next_key(0) == "q"


@pytest.mark.parametrize("key", ["q", "Q", "escape"])
def test_the_screen_is_drawn_before_a_key_is_awaited_and_left_at_the_end(
    session, answer, monkeypatch, key
):
    arrived = piped(monkeypatch, "stdout")
    seen = []

    def next_key(_wait_s):
        assert not seen, "the screen stays"
        seen.append(arrived.getvalue())
        return key

    answer(screen, "poll", figures(1))
    answer(screen, "take_keys", lambda: None)
    answer(signal, "signal", None)
    monkeypatch.setattr(screen, "ThreadPool", nullcontext)
    monkeypatch.setattr(screen, "next_key", next_key)
    screen.run(session, View(), 3600.0)
    assert b"cyme default by b1" in seen[0]
    assert arrived.getvalue().endswith(b"\x1b[?1049l")


@pytest.mark.usefixtures("still_branch")
def test_an_app_is_shown_without_the_queues_of_others(session, answer):
    queues = [{"app": "shop", "name": "orders"}, {"app": "blog", "name": "posts"}]
    answer(Client, "vitals", ClusterVitalsInfo({"queues": queues}))
    session.given.values["app"] = "shop"
    assert [each.name for each in poll(session).queues] == ["orders"]


def test_a_section_without_rows_says_so():
    assert "no queue" in lines_of(replace(figures(1), queues=[]))


def test_the_columns_of_limits_and_troubles_wait_until_a_queue_has_some():
    titles = " ".join(lines_of(figures(1), width=200)).split()
    assert not {"LIMITED", "TROUBLE"} & set(titles)


@pytest.mark.parametrize(("width", "is_shown"), [(109, False), (110, True)])
def test_only_a_wide_terminal_has_the_wide_columns(width, is_shown):
    assert ("VERSION" in " ".join(lines_of(figures(1), width=width))) is is_shown
