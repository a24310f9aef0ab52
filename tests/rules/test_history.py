"""Who keeps a volume, which periods are missing, and how requests fold in the audit record."""

from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.audit import rules as audit
from cyme.watching.history.missing_periods import (
    PERIODS_MAX,
    BrokerUse,
    Drops,
    Reason,
    Span,
    explained,
    uncovered,
    within,
)
from cyme.watching.history.volumes import Mark, Volume, in_order, is_spare
from cyme.watching.ledger.recent_tasks import RecentTasks


def volume(serial, depth):
    return Volume("v", "w", 0.0, 0.0, Mark(serial, ""), depth)


def test_the_writer_answers_then_the_latest_copy_and_never_a_copy_before_its_source():
    copies = {"a": volume(7, 2), "b": volume(7, 1), "c": volume(8, 3), "w": volume(1, 0)}
    assert in_order(copies) == ["w", "c", "b", "a"]


def test_a_third_copy_is_spare_unless_it_is_the_only_one_on_another_machine():
    copies = {"w": volume(9, 0), "a": volume(9, 1), "b": volume(8, 1)}
    assert [each for each in copies if is_spare(each, copies, lambda *_: False)] == ["b"]
    assert not is_spare("b", copies, lambda _first, other: other == "a")


def gaps(*spans, changed_at=100):
    return [each[:2] for each in uncovered(BrokerUse("k", 100, changed_at), spans, 1000)]


def test_every_time_without_a_listener_is_missing():
    assert gaps() == [(100, 1000)]
    assert gaps(Span(103, 500, "", "k"), Span(200, 300, "", "k"), Span(500, 1000)) == []
    assert gaps(Span(200, 300, "", "k"), Span(300, 1000, "dropped")) == [(100, 200), (298, 1000)]


def test_another_broker_covers_only_the_time_before_an_app_moved():
    other = Span(0, 1000, "", "other")
    assert gaps(other, Span(400, 600, "", "k"), other._replace(since=700)) == [(598, 1000)]
    assert gaps(other, changed_at=300) == [(298, 1000)]


def test_a_gap_takes_the_reason_of_a_cause_that_overlaps_it():
    gap, away = Span(10, 20, Reason.NOT_RECORDED), Span(0, 15, Reason.BRANCH_AWAY)
    assert "does not answer" in explained(gap, [away]).detail
    assert explained(gap, [away._replace(until=11)]) == gap


def test_periods_are_cut_joined_and_bounded_without_losing_a_moment():
    periods = [Span(0, 1, "a"), Span(2, 6, "a"), Span(5, 20, "a"), Span(4, 5, "b")]
    assert within(periods, 3, 10) == [Span(3, 10, "a"), Span(4, 5, "b")]
    many = within([Span(2 * n, 2 * n + 1, "a") for n in range(PERIODS_MAX + 2)], 0, 1e9)
    assert (len(many), many[0]) == (PERIODS_MAX, Span(0, 5, "a"))


def test_an_adopted_task_ends_with_its_name():
    recents = RecentTasks()
    recents.adopt(SeenTask("u", TaskEventKind.STARTED, name="add"))
    assert recents.take(TaskEvent(TaskEventKind.SUCCEEDED, "u", "w", 1.0)).name == "add"


def entry(pool, at, **more):
    return audit.Entry(audit.entry_id(at, pool), pool, pool, at, at, **more)


def test_equal_reads_share_an_entry_for_an_hour_but_changes_and_gaps_never():
    unwritten = audit.Unwritten()
    for at in (1, 2, 4000):
        for each in (entry("secret-read", at), entry("change", at), audit.gap(0, at, "")):
            unwritten.add(each)
    assert [each.requests for each in unwritten.entries.values()] == [2, *[1] * 7]


def test_a_flood_of_different_requests_is_counted_in_few_entries():
    unwritten = audit.Unwritten()
    for at in range(1000):
        unwritten.add(entry(audit.STRANGERS, at, path=f"/{at}"))
    written = list(unwritten.entries.values())
    assert (len(written), sum(each.requests for each in written)) == (201, 1000)
    unwritten.add(entry(audit.STRANGERS, 1000, path="/0"))
    unwritten.note_written(written)
    assert [(each.path, each.requests) for each in unwritten.entries.values()] == [("/0", 2)]


def test_close_drops_of_one_kind_form_one_period():
    drops = Drops()
    for since in (0, 10, 100):
        drops.add(Span(since, since + 2, Reason.EVENTS_DROPPED, "b"))
    drops.add(Span(11, 13, Reason.ROWS_DROPPED))
    periods = [(each.since, each.until, each.lacks_counts) for each in drops.since(0)]
    assert periods == [(0, 12, True), (11, 13, False), (100, 102, True)]
    assert len(drops.since(50)) == 1


def test_a_change_needs_a_caller_unless_it_is_no_request():
    changes = [{"method": "PUT"}, {"method": "PUT", "caller": "anna"}, {}]
    are_false = [audit.is_false_change(entry("change", 0, **each)) for each in changes]
    assert are_false == [True, False, False]
    assert not audit.is_false_change(entry("refusal", 0, method="PUT"))
