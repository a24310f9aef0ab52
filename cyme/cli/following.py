"""``-w``: prints the current rows, then every row that changes.

Changes come from the cluster's event stream. What the stream lacks is polled.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from cyme.cli import kinds
from cyme.cli.kinds import ResourceKind
from cyme.cli.printing import form_of, print_next, shown_columns
from cyme.cli.reading import rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.reading.workers import instances_app
from cyme.cli.rows import AnyRow
from cyme.cli.session import AWAY, CommandSession
from cyme.cli.text.columns import state
from cyme.cli.text.tables import Row, Table
from cyme.client.info import plain
from cyme.values import asdict

ROWS_POLL_S = 2.0

#: The kinds whose rows the stream carries. Other data, such as queue depths, is polled.
_STREAMED = frozenset({kinds.INSTANCES, kinds.APPS, kinds.BRANCHES})

#: The kinds whose rows are processes, of which several can have one name.
_PROCESSES = frozenset({kinds.EARLIER_WORKERS, kinds.ADOPTIONS})

#: How many past events are shown before new ones.
EVENTS_FIRST = 10

#: Initial widths for columns whose values will change.
_ROOM = {"STATE": len("unresponsive")}
_ROOM_OF_EVENTS = {"KIND": len("instance.disabled"), "SUBJECT": 16}

#: Fields that change at every poll, and so do not count as a change.
_RESTLESS = frozenset(
    {"as_of", "heard_s", "load", "hub_lag_s", "memory_bytes", "oldest_s", "in_rate", "out_rate"}
    | {"age_s", "seen_at", "uptime_s", "rates_max"}
    | {"since"}  # it is computed from an age, so its last digits vary
)

#: Rows by their identifying fields.
_Rows = Mapping[tuple[object, ...], Row]


def watch_rows(session: CommandSession, kind: ResourceKind[Any], row_filter: RowFilter) -> None:
    """Print the rows of a kind, and each that changes, until Ctrl-C."""
    if kind is kinds.EVENTS:
        instances = ",".join(row_filter.names) or None
        limit = row_filter.limit or EVENTS_FIRST
        filters = {"app": session.given.app, "instance": instances, "branch": row_filter.branch}
        follow_events(session, {**filters, "limit": limit})
        return
    print_more = printer(session, kind)
    rows = rows_of(session, kind, row_filter)
    session.given.warn_of_unread()
    print_more(rows)
    seen = by_name(kind, rows)
    for now in _as_they_change(session, kind, row_filter, seen):
        print_more(list(differences(kind, seen, now)))
        seen = now


def follow_events(session: CommandSession, query: Mapping[str, Any]) -> None:
    """Print events as they happen, until Ctrl-C."""
    print_more = printer(session, kinds.EVENTS)
    reported = 0
    with session.client.stream(**query) as stream:
        session.given.warn_of_unread()
        for event in stream:
            print_more([{**asdict(event), "at": event.at.isoformat()}])
            if stream.dropped > reported:
                session.warn(
                    f"{stream.dropped - reported} events were dropped because they came too fast."
                )
                reported = stream.dropped


def _as_they_change(
    session: CommandSession, kind: ResourceKind[Any], row_filter: RowFilter, rows: _Rows
) -> Iterator[_Rows]:
    """Yield all rows whenever some may have changed. The limit applies to every poll."""
    if kind in _STREAMED and row_filter.queue is None:  # its rows lack the queues of applications
        yield from _streamed(session, kind, row_filter, rows)
    is_away = False
    while True:
        time.sleep(ROWS_POLL_S)
        try:
            yield by_name(kind, rows_of(session, kind, row_filter))
            is_away = False
        except AWAY as exc:
            if not is_away:
                session.warn(f"{exc.detail} Trying again.")
            is_away = True


def _streamed(
    session: CommandSession, kind: ResourceKind[Any], row_filter: RowFilter, rows: _Rows
) -> Iterator[_Rows]:
    now = dict(rows)
    app = instances_app(session, row_filter) if kind is kinds.INSTANCES else None
    with session.client.live(app=session.app) as stream:
        for each in stream:
            row = AnyRow(each.data)
            if each.kind in {"hello", "dropped"}:  # earlier changes may have been missed
                with suppress(*AWAY):
                    now = dict(by_name(kind, rows_of(session, kind, row_filter)))
            elif each.kind == f"{kind.singular}-gone":
                now.pop((row.name,), None)
            elif each.kind == kind.singular:
                name = row[kind.key]
                now.pop((name,), None)
                is_named = not row_filter.names or name in row_filter.names
                if is_named and app in {None, row.app} and row_filter.fits(row):
                    now[name,] = row
            yield now.copy()


def by_name(kind: ResourceKind[Any], rows: Iterable[Row]) -> _Rows:
    names = [kind.key] if kind in _STREAMED else ["app", "instance", "kind", kind.key]
    if kind in _PROCESSES:
        names += ["branch", "pid"]
    return {tuple(row.get(name) for name in names): row for row in rows}


def differences(kind: ResourceKind[Any], seen: _Rows, now: _Rows) -> Iterator[Row]:
    for name, row in now.items():
        earlier_row = seen.get(name)
        if row is not earlier_row and _what_matters(row) != _what_matters(earlier_row):
            yield row
    if kind not in {kinds.TASKS, kinds.WORKFLOWS}:  # old ones only drop off the list
        yield from ({**row, "state": "gone"} for name, row in seen.items() if name not in now)


def _what_matters(row: Row | None) -> str:
    # The text ``trouble`` has the age of a queue's figures. ``error`` and ``alerts`` have the rest.
    ignored = _RESTLESS | {"trouble"} if row and "age_s" in row else _RESTLESS
    return json.dumps(plain(row and {name: row[name] for name in row if name not in ignored}))


def printer(session: CommandSession, kind: ResourceKind[Any]) -> Callable[[Sequence[Row]], None]:
    """Return a function that prints rows as they arrive. Columns grow to fit them."""
    form = form_of(session)
    columns = shown_columns(session, kind, form)
    room = _ROOM_OF_EVENTS if kind is kinds.EVENTS else _ROOM
    if kind is not kinds.EVENTS and "STATE" not in {column.title for column in columns}:
        columns.insert(1, state(lambda it: AnyRow(it).state))  # to show "gone" for deleted rows
    headers = not session.given.no_headers
    table = Table(columns, headers=headers, width=session.width, colour=session.colour, room=room)

    def print_more(rows: Sequence[Row]) -> None:
        if form.is_table:
            session.out_lines(table.lines([kind.shape(row) for row in rows]))
        else:
            for row in rows:
                print_next(session, kind, row, form)
        session.flush()

    return print_more
