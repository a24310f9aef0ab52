import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.models.task_events import (
    TRACEBACK_CHARS_MAX,
    URL_CHARS_MAX,
    SentTask,
    TaskEventKind,
    exception_class,
    frames_of,
    moment_of,
    shown_url,
    url_in,
)
from cyme.watching.attempts.states import STATES


def test_every_action_leads_to_a_state_of_its_own():
    assert set(STATES) == set(TaskEventKind)
    assert len(set(STATES.values())) == len(TaskEventKind) - 2
    for kind in (TaskEventKind.REQUEUED, TaskEventKind.PARKED):
        assert STATES[kind] == STATES[TaskEventKind.SENT], "it waits as at first"


def test_a_moment_that_cannot_be_is_now():
    now = 1_000_000.0
    assert moment_of(now - 30, now) == now - 30
    for claimed in (0.0, -1.0, now + 4000, float("nan"), float("inf")):
        assert moment_of(claimed, now) == now


def test_a_url_is_shown_without_what_may_be_secret():
    assert shown_url("http://u:p@host:8/a/b?token=x#y") == "http://host:8/a/b"
    assert shown_url("http://[::1") == ""
    assert len(shown_url("http://h/" + "a" * 9999)) == URL_CHARS_MAX


@pytest.mark.parametrize("url", ["http://host/path", "http://host/it's", 'http://h/"x"'])
def test_the_url_in_the_arguments_of_a_queued_url_is_found(url):
    assert url_in(repr({"method": "GET", "url": url})) in (url, url.partition("'")[0])
    assert url_in(repr({"url": f"{url}?secret=1"})).startswith("http://h")
    assert "secret" not in url_in(repr({"url": f"{url}?secret=1"}))


def test_arguments_without_a_url_give_none():
    assert url_in("{'method': 'GET'}") == ""


@given(st.text())
def test_whatever_is_shown_of_arguments_no_query_gets_through(kwargs):
    assert "?" not in url_in(kwargs)


def test_an_exception_is_known_by_its_class():
    assert exception_class("ValueError('no such thing')") == "ValueError"
    assert exception_class("proj.errors.Odd()") == "proj.errors.Odd"
    assert exception_class("<odd>") == "Exception"
    assert exception_class("") == "Exception"


def test_what_a_branch_has_sent_is_an_event_of_it():
    sent = SentTask(
        broker="redis://r:6379/0", uuid="u1", name="n", app="shop", queue="q", url="http://h/", at=5
    )
    event = sent.as_event("cyme@b1")
    assert (event.kind, event.uuid, event.node, event.at) == (
        TaskEventKind.SENT,
        "u1",
        "cyme@b1",
        5,
    )
    assert (event.name, event.queue, event.url, event.app) == ("n", "q", "http://h/", "shop")


def test_of_a_traceback_the_latest_frames_are_kept():
    frames = 'Traceback (most recent call last):\n  File "a.py", line 1, in f\n    g()'
    assert frames_of(f"{frames}\nValueError: x\nand more\n") == frames
    assert frames_of("ValueError: x") == ""
    assert frames_of("  in f\n" * 9_999).endswith("  in f\n  in f")
    latest = frames_of("  in f\n" * 9_999)
    assert latest.startswith("  in f\n"), "no line is kept in part"
    assert TRACEBACK_CHARS_MAX - 10 < len(latest) <= TRACEBACK_CHARS_MAX
