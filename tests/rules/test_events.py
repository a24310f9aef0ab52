import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.store.journal.event import Cursor, Event, EventFilter, EventId, parse_event_id

numbers = st.integers(0, 2**53)


def event(kind="instance.started", **fields):
    values = {"seq": 1, "at": 100.0, "reason": "because", "branch": "b1", "life": 7} | fields
    return Event(kind=kind, **values)  # type: ignore[arg-type]  # a test's word


@given(st.sampled_from(["b1", "a.b-c_d", "9.9.9"]), numbers, numbers, numbers)
def test_an_id_shows_where_an_event_stands(branch, life, seq, at_ms):
    each = event(branch=branch, life=life, seq=seq, at=at_ms / 1000)
    parsed = parse_event_id(each.id)
    assert parsed is not None
    assert (parsed.branch, parsed.cursor) == (branch, each.cursor)
    assert parsed.at == pytest.approx(at_ms / 1000, abs=0.002)


@pytest.mark.parametrize(
    "text", ["", "b1", "1.2.3", "b1.1.2.x", "b1.1.2.", "é.1.2.3", "b" * 300 + ".1.2.3"]
)
def test_what_is_no_id_is_not_parsed(text):
    assert parse_event_id(text) is None


def test_an_id_of_no_branch_is_one_all_the_same():
    assert parse_event_id(".a.b.3e8") == EventId("", Cursor(10, 11), 1.0)


def test_a_later_life_comes_after_all_of_an_earlier_one():
    assert event(life=7, seq=9_000).cursor < event(life=8, seq=1).cursor


@pytest.mark.parametrize(
    ("kind", "data", "is_view", "is_of_task"),
    [
        ("branch.failed", {"branch": "b2"}, True, False),
        ("branch.left", {"branch": "b1"}, True, False),
        ("branch.stalled", {}, False, False),
        ("instance.handed-over", {"branch": "b2"}, False, False),
        ("task.failed", {}, False, True),
        ("tasks.lost", {}, False, False),
    ],
)
def test_views_of_branches_and_what_workers_report_are_distinguished(
    kind, data, is_view, is_of_task
):
    made = event(kind, data=data)
    assert (made.is_view, made.is_of_task) == (is_view, is_of_task)


@pytest.mark.parametrize(
    ("wanted", "is_wanted"),
    [
        (EventFilter(), True),
        (EventFilter(apps=("shop",)), True),
        (EventFilter(apps=("other",)), False),
        (EventFilter(instances=("w0", "w1")), True),
        (EventFilter(instances=("w2",)), False),
        (EventFilter(branches=("b1",)), True),
        (EventFilter(branches=("b2",)), True),
        (EventFilter(branches=("b3",)), False),
        (EventFilter(kinds=("instance.handed-over",)), True),
        (EventFilter(kinds=("broker.lost", "instance.*")), True),
        (EventFilter(kinds=("instance.handed",)), False),
        (EventFilter(kinds=("inst.*",)), False),
        (EventFilter(since=100.0), True),
        (EventFilter(since=100.1), False),
        (EventFilter(apps=("shop",), kinds=("broker.*",)), False),
        (EventFilter(apps=("shop",), branches=("b3",)), False),
    ],
)
def test_a_filter_wants_what_passes_all_of_it(wanted, is_wanted):
    moved = event("instance.handed-over", app="shop", instance="w1", data={"branch": "b2"})
    assert wanted.wants(moved) is is_wanted
