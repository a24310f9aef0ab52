"""Searches of a worker's log, which run on the branch that has it."""

import time

import gevent
import pytest

from cyme.errors import InvalidRequest, Overloaded
from cyme.models.worker_log import MARK, LogCounts, LogMasks, LogSearch
from cyme.watching.logs import use_cases as logs
from tests.controller.town import put


@pytest.fixture
def town(three):
    """Three branches; the first has a worker ``w1``."""
    put(three, branch="b1")
    three.gossip()
    return three


def search(town, text, *, lines=100, since=None, cursor=None, masks=LogMasks.NONE, **options):
    """Return the lines and the counts of all chunks, and the cursor after them."""
    wanted = LogSearch(masks=masks, text=text, **options)
    found, counts, has_more = [], LogCounts(), True
    while has_more:
        chunk = town["b2"].service.logs.chunk(
            "w1", lines=lines, since=since, cursor=cursor, search=wanted
        )
        found += chunk.text.decode().splitlines()
        counts, cursor, has_more = counts + chunk.counts, chunk.cursor, chunk.has_more
    return found, counts, cursor


def test_the_owner_searches_the_whole_period_in_one_call(town):
    town["b1"].logs.write("w1", "1 Needle", *["2 Needle"] * 6, *[f"3 {'hay' * 30}"] * 12_694)
    town.asked.clear()
    found, counts, cursor = search(town, "needle", since=2)
    assert (found, counts) == (["2 Needle"] * 6, LogCounts(lines=12_700, matching=6))
    assert town.asked == [("b1", "search_log_here")]
    town["b1"].logs.write("w1", "4 hay", "4 needle")
    assert search(town, "needle", cursor=cursor)[:2] == (
        ["4 needle"],
        LogCounts(lines=2, matching=1),
    )


@pytest.mark.parametrize("lines", [1, 700, 9_999, 10_000])
def test_many_matches_give_the_last_ones_and_true_counts(town, lines):
    written = [f"{number} {'odd' if number % 2 else 'even'} {'x' * 40}" for number in range(30_000)]
    town["b1"].logs.write("w1", *written)
    found, counts, _ = search(town, "odd", lines=lines)
    assert found == written[1::2][-lines:]
    assert counts == LogCounts(lines=30_000, matching=15_000, left_out=15_000 - lines)


def test_a_traceback_keeps_its_level_from_one_call_to_the_next(town):
    record = ["ERROR it broke", *[f"  frame {number} {'x' * 90}" for number in range(3_000)]]
    town["b1"].logs.write("w1", *record, "INFO fine")
    wanted = LogSearch(masks=LogMasks.NONE, level="ERROR")
    reading = town["b2"].service.logs.open(
        "w1", None, lines=10_000, since=None, follow=False, search=wanted
    )
    assert b"".join(reading).decode().splitlines() == record


@pytest.mark.parametrize("text", ["a.b", "/^A\\.b/i"])
def test_matches_are_marked_without_colours_and_among_their_context(town, text):
    town["b1"].logs.write("w1", r"\x1b[1ma.\x1b[0mB!", "axb")
    found, counts, _ = search(town, text, has_context=True, has_marks=True)
    assert (found, counts.matching) == ([f"{MARK}a.B{MARK}!", "axb"], 1)


@pytest.mark.parametrize("text", ["hush", "/hush/"])
def test_a_search_does_not_find_what_its_reader_may_not_see(town, text):
    town["b1"].logs.write("w1", "cannot reach redis://:hush-1@h/0", "for {'password': 'hush-2'}")
    assert [search(town, text, masks=each)[1].matching for each in LogMasks] == [2, 1, 0]


def test_an_invalid_pattern_is_refused_even_without_a_log(town):
    with pytest.raises(InvalidRequest, match="not a valid pattern: missing"):
        search(town, "/(a/")


@pytest.mark.processes
def test_a_pattern_that_never_ends_is_given_up_while_the_branch_goes_on(town):
    town["b1"].logs.write("w1", "a" * 99)
    turns = []

    def turn():
        while True:
            turns.append(time.monotonic())
            gevent.sleep(0.01)

    other = gevent.spawn(turn)
    with pytest.raises(InvalidRequest, match="takes too long"):
        search(town, "/(a+)+b/")
    other.kill()
    assert len(turns) > 10


def test_a_search_that_cannot_finish_gives_no_partial_answer(town, monkeypatch):
    monkeypatch.setattr(logs, "SEARCH_S_MAX", 0.0)
    town["b1"].logs.write("w1", *["x" * 99] * 3_000)
    with pytest.raises(InvalidRequest, match="Choose a shorter period"):
        search(town, "needle")


def test_a_branch_runs_a_limited_number_of_searches(town, monkeypatch):
    monkeypatch.setattr(logs, "SEARCHES_MAX", 1)
    with pytest.raises(InvalidRequest):
        search(town, "/(/")
    assert search(town, "needle")[0] == []
    monkeypatch.setattr(logs, "SEARCHES_MAX", 0)
    with pytest.raises(Overloaded):
        search(town, "needle")
