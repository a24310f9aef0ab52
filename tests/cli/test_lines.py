"""What the command makes of what it was told, line by line."""

from datetime import UTC, datetime

import pytest

from cyme.cli import following, kinds
from cyme.cli.commands.logs import LogPrinter, Source, in_order
from cyme.cli.given import Given
from cyme.cli.moments import when_in
from cyme.cli.session import CommandSession
from cyme.client.replies.cluster import EventInfo

FIRST, SECOND = Source("shop", "w1"), Source("shop", "a-longer-name")


def test_puts_the_lines_of_several_in_the_order_of_time():
    one = ["banner", "[2030-01-31 12:00:01,100: INFO] a", "  more of a",
           '{"asctime": "2030-01-31 12:00:03,000", "m": "c"}']  # fmt: skip
    two = ["time=2030-01-31T12:00:02.5Z m=b", "[2030-01-31 12:00:03,000: INFO] d"]
    merged = [line for _, line in in_order([(FIRST, one), (SECOND, two)])]
    assert merged == [one[0], one[1], one[2], two[0], one[3], two[1]]


def test_lines_cannot_steer_a_terminal(capfd):
    LogPrinter(CommandSession(Given()), with_names=False).line(
        FIRST, "\x1b[31mred\x1b[0m \x1b]0;t\x07\r"
    )
    assert capfd.readouterr().out == "red \\x1b]0;t\\x07\n"


def test_rows_that_come_later_stand_in_their_columns(capfd):
    def row(name, state):
        return {"name": name, "state": state, "branch": "branch1", "reason": "why"}

    print_rows = following.printer(CommandSession(Given()), kinds.INSTANCES)
    for rows in ([row("w1", "running")], [row("w1", "unresponsive")],
                 [row("a-longer-name", "gone")], [row("w1", "running")]):  # fmt: skip
        print_rows(rows)
    title, first, second, wider, last = capfd.readouterr().out.splitlines()
    at = title.index("BRANCH")
    assert first[at:].startswith("branch1")
    assert second[at:].startswith("branch1")
    assert wider.index("branch1") == last.index("branch1")


ALIVE = {"id": "b1", "state": "alive", "load": 0.5, "heard_s": 1.0, "hub_lag_s": 0.0}
DEEP = {"kind": "queue-deep", "subject": "orders", "app": "shop"}


@pytest.mark.parametrize(
    ("kind", "before", "after", "expected"),
    [
        (kinds.BRANCHES, [ALIVE], [{**ALIVE, "load": 0.6, "heard_s": 0.1, "hub_lag_s": 0.2}], []),
        (kinds.BRANCHES, [ALIVE], [{**ALIVE, "state": "suspect"}], [{**ALIVE, "state": "suspect"}]),
        (kinds.BRANCHES, [], [ALIVE], [ALIVE]),
        (kinds.ALERTS, [DEEP, {**DEEP, "kind": "queue-unconsumed"}], [DEEP],
         [{**DEEP, "kind": "queue-unconsumed", "state": "gone"}]),
        (kinds.TASKS, [{"uuid": "older"}], [{"uuid": "newer"}], [{"uuid": "newer"}]),
        (kinds.EARLIER_WORKERS, [{"instance": "w1", "pid": pid} for pid in (7, 8)],
         [{"instance": "w1", "pid": 8}], [{"instance": "w1", "pid": 7, "state": "gone"}]),
    ],
)  # fmt: skip
def test_reports_what_matters_of_what_changed(kind, before, after, expected):
    seen, now = (following.by_name(kind, rows) for rows in (before, after))
    assert list(following.differences(kind, seen, now)) == expected


def test_what_is_watched_in_a_narrow_terminal_has_its_state_and_reason(capfd, monkeypatch):
    monkeypatch.setattr(CommandSession, "width", 44)
    print_rows = following.printer(CommandSession(Given()), kinds.INSTANCES)
    for state in ("running", "unresponsive"):
        print_rows([{"name": "w1", "state": state, "branch": "branch1", "reason": "why so"}])
    lines = capfd.readouterr().out.splitlines()
    assert lines[0].split() == ["NAME", "APP", "STATE", "BRANCH", "REASON"]
    assert lines[2].split() == ["w1", "-", "unresponsive", "branch1", "why", "so"]


def test_a_table_shows_what_is_gone_also_where_things_have_no_state(capfd):
    following.printer(CommandSession(Given()), kinds.ALERTS)([{**DEEP, "state": "gone"}])
    assert capfd.readouterr().out.splitlines()[1].split()[:2] == ["queue-deep", "gone"]


@pytest.mark.parametrize(
    ("text", "since"),
    [
        ("10m", 600.0),
        ("2030-01-31T12:00:00Z", datetime(2030, 1, 31, 12, tzinfo=UTC)),
        ("2030-01-31 12:00:00", datetime(2030, 1, 31, 17, tzinfo=UTC)),
    ],
)
def test_moments_are_ages_or_dates_by_the_clock_here(text, since, here):
    here("America/New_York")
    assert when_in(text) == since


@pytest.mark.parametrize(
    ("row", "subject"),
    [
        ({"app": "a", "data": {"alert": "queue-deep", "subject": "lonely"}}, "queue/lonely"),
        ({"branch": "b1", "data": {"alert": "branch-failed", "subject": "b2"}}, "branch/b2"),
        ({"kind": "branch.failed", "branch": "b1", "data": {"branch": "b2"}}, "branch/b2"),
        ({"kind": "app.created", "branch": "b1", "app": "shop", "data": {}}, "app/shop"),
    ],
)
def test_an_event_names_what_it_is_about(row, subject):
    column = next(each for each in kinds.EVENTS.columns if each.title == "SUBJECT")
    assert column.value(EventInfo(row)) == subject
