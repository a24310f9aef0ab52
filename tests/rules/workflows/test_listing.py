"""A workflow is one row of a list."""

import pytest

from cyme.errors import InvalidRequest
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.attempts.workflows import Tally, Ties, key_of
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.workflows.rules.listing import (
    state_named,
    summary_of,
    ties_of,
    with_drops,
    with_tallies,
)
from tests.rules.workflows.tasks import NOW, member, plan, task, unlock


def row(*tasks):
    return summary_of(tasks, is_whole=True, now=NOW)


def test_a_chain_runs_while_its_next_step_waits_in_a_queue():
    first = task("a", plan=plan(("b", ".")))
    waiting, done = row(first), row(task("b", 20, root="a"), first)
    assert (waiting.state, waiting.names, waiting.ended_at) == ("STARTED", ("a", "b"), None)
    assert (done.uuid, done.state, done.began_at, done.ended_at) == ("a", "SUCCESS", 10, 22)


def test_a_failed_chord_has_the_id_of_its_group_and_its_first_exception():
    found = row(member("m"), member("n", 11, "FAILURE", exception="KeyError()"), unlock("RETRY"))
    assert (found.uuid, found.names, found.exception) == ("G", ("m", "n", "end"), "KeyError()")
    assert (found.state, found.progress.not_sent) == ("FAILURE", 1)


def test_counts_show_a_failure_beyond_the_tasks_that_were_read():
    part = row(task("a", group="G"), task("b", group="G"))
    done = Tally("SUCCESS", 900, 50.0)
    failed = with_tallies(part, [Tally("FAILURE", 1, 40.0, "OSError()"), done])
    assert (failed.progress.total, failed.exception, failed.ended_at) == (901, "OSError()", 50.0)
    assert with_tallies(part, [done, Tally("STARTED", 1, 60.0)]).ended_at is None
    assert with_tallies(part, []) == part


def test_some_tasks_lead_to_the_others():
    tasks = [task("a"), task("b", root="a", group="G")]
    assert ties_of(tasks) == Ties(uuids=("a",), roots=("a",), groups=("G",))
    assert key_of(TaskSnapshot(uuid="b", root="a", group="G")) == "G"
    assert key_of(TaskSnapshot(uuid="alone")) is None


def test_a_state_has_the_words_of_the_page_and_of_celery():
    assert state_named("failed") == state_named("FAILURE") == "FAILURE"
    with pytest.raises(InvalidRequest, match="running, failed or done"):
        state_named("RETRY")


@pytest.mark.parametrize(
    ("second", "drop", "expected"),
    [
        (None, Span(15, 16, Reason.EVENTS_DROPPED), ("UNKNOWN", False)),
        (None, Span(1, 2, Reason.EVENTS_DROPPED), ("STARTED", True)),
        (None, Span(15, 16, Reason.ROWS_DROPPED), ("STARTED", True)),
        ("STARTED", Span(15, 16, Reason.EVENTS_DROPPED), ("STARTED", False)),
        ("SUCCESS", Span(50, 60, Reason.EVENTS_DROPPED), ("SUCCESS", True)),
    ],
)
def test_a_workflow_does_not_count_as_running_if_its_end_may_be_dropped(second, drop, expected):
    tasks = [task("a", plan=plan(("b", ".")))]
    if second:
        tasks.append(task("b", 20, second, root="a"))
    found = with_drops(row(*tasks), tasks, [drop])
    assert (found.state, found.is_exact) == expected


def test_the_error_of_a_retry_is_not_that_of_its_workflow():
    part = row(task("a", group="G"), task("b", group="G"))
    tallies = [Tally("RETRY", 1, 30.0, "TimeoutError()"), Tally("FAILURE", 1, 40.0, "OSError()")]
    assert with_tallies(part, tallies).exception == "OSError()"
