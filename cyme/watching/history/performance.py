"""Stores and reads the summaries of runs (``cyme.watching.performance``).

A row has the runs of one series in one step. Its totals are columns, so that SQLite ranks thousands
of names by itself. Its histograms and extremes are in a second table, which a ranking skips.

Laws:

* A run is in exactly one row. An old row is added to that of a wider step, and then removed.
* A write does a bounded part of the upkeep, so that it delays no task.
"""

from __future__ import annotations

import json
import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from itertools import chain
from pathlib import Path
from typing import Any, Final

import msgspec

from cyme.watching.history.columns import COLUMNS, snapshots
from cyme.watching.history.connections import reading
from cyme.watching.history.rows import execute
from cyme.watching.performance import spans
from cyme.watching.performance.runs import Run, Series, earlier_run
from cyme.watching.performance.spans import Selection
from cyme.watching.performance.summaries import (
    MEASURES,
    Details,
    Summary,
    Sums,
    Totals,
    added_summaries,
    added_totals,
    summary_of,
)

#: One write moves at most this many rows to wider steps, and counts this many earlier tasks.
MOVED_MAX: Final = 1_000
EARLIER_MAX: Final = 2_000

_COUNTS: Final = ("runs", "failed", "retried")
_SUMS: Final = tuple(f"{measure}_{part}" for measure in MEASURES for part in Sums._fields)
_TOTALS: Final = ", ".join((*_COUNTS, *_SUMS))
_ADDED_TOTALS: Final = ", ".join(
    f"{'max' if each.endswith('largest') else 'sum'}({each})" for each in (*_COUNTS, *_SUMS)
)

_KEY: Final = 'name, app, "release", at'
_IS_ROW: Final = f"({_KEY}) = (?, ?, ?, ?)"
_SUMMARIES: Final = f"SELECT {_KEY}, details, {_TOTALS} FROM totals JOIN details USING ({_KEY})"
SUMMARY_COLUMNS: Final = f"{_KEY}, {{details}}, {_TOTALS}"


def _plus_excluded(column: str) -> str:
    """Return the SQL that adds a new row to a stored one. The largest of no runs is null."""
    new = f"excluded.{column}"
    if column.endswith("largest"):
        return f"{column} = coalesce(max({column}, {new}), {column}, {new})"
    return f"{column} = {column} + {new}"


_ADD_TOTALS: Final = f"""
INSERT INTO totals ({_KEY}, {_TOTALS}) VALUES {{}}
ON CONFLICT ({_KEY}) DO UPDATE SET {", ".join(map(_plus_excluded, (*_COUNTS, *_SUMS)))}
"""

_STORED_DETAILS: Final = f"""
WITH wanted (number, {_KEY}) AS (VALUES {{}})
SELECT number, details FROM wanted CROSS JOIN details USING ({_KEY})
"""

_EARLIER_TASKS: Final = f"""
SELECT {COLUMNS} FROM tasks CROSS JOIN labels ON labels.id = tasks.labels
WHERE position < ? ORDER BY position DESC LIMIT {EARLIER_MAX}
"""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Details).decode

#: A series, and the beginning of one of its steps.
Step = tuple[Series, int]


class PerformanceWriter:
    """Adds runs to the summaries, within a transaction of the history's writer.

    Attributes:
        is_behind: Whether the next write has upkeep to do, even without a run.
    """

    def __init__(self) -> None:
        self._tidied_in: int | None = None  # the step in which the last upkeep was completed
        self.is_behind = False

    def write(self, db: sqlite3.Connection, runs: Iterable[Run], now: float) -> None:
        has_earlier = _count_earlier(db, now)
        _add_runs(db, runs, now)
        present = spans.rounded_down(now, min(spans.STEPS_S.values()))
        if self._tidied_in != present and _widen_steps(db, now):
            _remove_expired(db, now)
            self._tidied_in = present
        self.is_behind = has_earlier or self._tidied_in != present


def _remove_expired(db: sqlite3.Connection, now: float) -> None:
    before = spans.kept_since(now)
    old = f"SELECT {_KEY} FROM totals WHERE at < ?"
    db.execute(f"DELETE FROM details WHERE ({_KEY}) IN ({old})", (before,))
    db.execute("DELETE FROM totals WHERE at < ?", (before,))


def _add_runs(db: sqlite3.Connection, runs: Iterable[Run], now: float) -> None:
    coarser = spans.coarser_steps(now)
    kept_since = spans.kept_since(now)
    step_of = cache(lambda second: spans.step_of(second, coarser))
    steps: defaultdict[Step, list[Run]] = defaultdict(list)
    for run in runs:
        if run.at >= kept_since:
            steps[run.series, step_of(int(run.at))].append(run)
    _add(db, {step: summary_of(some) for step, some in steps.items()})


def add_rows(db: sqlite3.Connection, rows: Iterable[Sequence[Any]]) -> None:
    """Add rows of ``SUMMARY_COLUMNS`` from another file."""
    _add(db, {_step(row): _summary(row) for row in rows})


def _add(db: sqlite3.Connection, added: Mapping[Step, Summary]) -> None:
    keys = list(map(_key, added))
    stored = dict(execute(db, _STORED_DETAILS, ((at, *key) for at, key in enumerate(keys))))
    totals_rows = []
    details_rows = []
    for at, (key, summary) in enumerate(zip(keys, added.values(), strict=True)):
        runs, failed, retried, *sums = summary.totals
        totals_rows.append((*key, runs, failed, retried, *chain.from_iterable(sums)))
        details = _decode(stored[at]) if at in stored else Details({}, {})
        details.add(summary)
        details_rows.append((*key, _encode(details)))
    execute(db, _ADD_TOTALS, totals_rows)
    execute(db, "INSERT OR REPLACE INTO details VALUES {}", details_rows)


def _widen_steps(db: sqlite3.Connection, now: float) -> bool:
    """Move some old rows into wider steps, and return whether none is left."""
    coarser = spans.coarser_steps(now)
    is_too_fine = " OR ".join(f"(at < {before} AND at % {step_s})" for step_s, before in coarser)
    rows = db.execute(f"{_SUMMARIES} WHERE {is_too_fine} LIMIT {MOVED_MAX}").fetchall()
    wider: defaultdict[Step, list[Summary]] = defaultdict(list)
    for row in rows:
        series, at = _step(row)
        wider[series, spans.step_of(at, coarser)].append(_summary(row))
    for table in ("totals", "details"):
        db.executemany(f"DELETE FROM {table} WHERE {_IS_ROW}", [row[:4] for row in rows])
    _add(db, {step: added_summaries(parts) for step, parts in wider.items()})
    return len(rows) < MOVED_MAX


def _count_earlier(db: sqlite3.Connection, now: float) -> bool:
    """Add some of the tasks that an earlier Cyme has written; return whether more may be left."""
    row = db.execute("SELECT position FROM uncounted").fetchone()
    if row is None:
        return False
    rows = db.execute(_EARLIER_TASKS, row).fetchall()
    ended = (each for each in snapshots(rows) if each.state in {"SUCCESS", "FAILURE"})
    _add_runs(db, (earlier_run(each) for each in ended if each.name), now)
    db.execute("DELETE FROM uncounted")
    if len(rows) == EARLIER_MAX:
        oldest_position = rows[-1][0]
        db.execute("INSERT INTO uncounted VALUES (?)", (oldest_position,))
    return len(rows) == EARLIER_MAX


# --- reading -------------------------------------------------------------------------------------


def names(path: Path, timeout_s: float) -> list[str]:
    """Return the names of the tasks that have run. Raises ``sqlite3.Error`` like a search."""
    # Each step jumps to the next name in the key, so the rows of a name are not read.
    query = """
        WITH RECURSIVE known (name) AS (
            SELECT min(name) FROM totals UNION ALL
            SELECT (SELECT min(name) FROM totals WHERE name > known.name) FROM known
            WHERE name IS NOT NULL
        ) SELECT json_group_array(name) FROM known WHERE name IS NOT NULL
    """
    with reading(path, timeout_s) as db:
        return msgspec.json.decode(db.execute(query).fetchone()[0], type=list[str])


def totals_by_name(
    path: Path, wanted: Selection, limit: int, timeout_s: float
) -> list[tuple[str, str, Totals]]:
    """Return the app, the name and the totals of the names that have run for the longest.

    Raises:
        sqlite3.Error: The history cannot be read, or the query timed out.
    """
    where, values = _conditions(wanted)
    query = (
        f"SELECT app, name, {_ADDED_TOTALS} FROM totals WHERE {where} GROUP BY name, app "
        f"ORDER BY sum(run_s_total) DESC LIMIT {limit:d}"
    )
    with reading(path, timeout_s) as db:
        return [(app, name, _totals(rest)) for app, name, *rest in db.execute(query, values)]


def added_by_name(
    parts: Iterable[Iterable[tuple[str, str, Totals]]], limit: int
) -> list[tuple[str, str, Totals]]:
    """Return the results of ``totals_by_name`` for several files as one."""
    by_name: defaultdict[tuple[str, str], list[Totals]] = defaultdict(list)
    for part in parts:
        for app, name, totals in part:
            by_name[app, name].append(totals)
    rows = [(app, name, added_totals(same)) for (app, name), same in by_name.items()]
    return sorted(rows, key=lambda row: -row[2].run_s.total)[:limit]


def summaries(
    path: Path, wanted: Selection, step_s: int, timeout_s: float
) -> list[tuple[Series, int, Summary]]:
    """Return the summary of each series in each step. Raises like ``totals_by_name``."""
    where, values = _conditions(wanted)
    steps: defaultdict[Step, list[Summary]] = defaultdict(list)
    with reading(path, timeout_s) as db:
        for row in db.execute(f"{_SUMMARIES} WHERE {where}", values):
            series, at = _step(row)
            steps[series, spans.rounded_down(at, step_s)].append(_summary(row))
    return [(series, at, added_summaries(parts)) for (series, at), parts in steps.items()]


def _conditions(wanted: Selection) -> tuple[str, Mapping[str, object]]:
    conditions = {
        "since": "at >= :since",
        "until": "at < :until",
        "app": "app = :app",
        "name": "name = :name",
        "releases": """(app, "release") IN (
            SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]')
            FROM json_each(:releases))""",
    }
    values = {name: getattr(wanted, name) for name in conditions}
    where = " AND ".join(conditions[name] for name in values if values[name] is not None)
    return where, values | {"releases": json.dumps(wanted.releases)}


# --- rows ----------------------------------------------------------------------------------------


def _key(step: Step) -> tuple[str, str, int, int]:
    series, at = step
    return series.name, series.app, series.release, at


def _step(row: Sequence[Any]) -> Step:
    name, app, release, at = row[:4]
    return Series(app, name, release), at


def _summary(row: Sequence[Any]) -> Summary:
    """Return the summary in a row of ``_SUMMARIES``."""
    histograms, extremes = _decode(row[4])
    return Summary(_totals(row[5:]), histograms, extremes)


def _totals(values: Sequence[Any]) -> Totals:
    counts = len(_COUNTS)
    width = len(Sums._fields)
    sums = (Sums(*values[first : first + width]) for first in range(counts, len(values), width))
    return Totals(values[0], values[1], values[2], *sums)
