"""The history's file as the index of a store. All methods wait for the disk, one at a time.

Triggers *mark* each changed row in the transaction that changes it. So nothing waits in memory
while the store is away, and a restart forgets nothing. A mark has the number of its *round*, and
is removed when a later round has sent its row.

Each table is loaded newest first, down to its *cursor*. A page and its cursor are one transaction,
so no figure is added twice.
"""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from hashlib import blake2b
from math import inf
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from cyme.branch.storing.server import Stored
from cyme.branch.storing.tables import (
    ATTEMPTS,
    SPANS,
    TABLES,
    TASKS,
    TOTALS,
    Changes,
    Table,
    merged,
)
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.history import rows, schema, volume_file
from cyme.watching.history.columns import id_text
from cyme.watching.history.missing_periods import Reason
from cyme.watching.history.writer import DAY_S, check_room

#: About this many rows of a table are sent or loaded at once. A batch of the history fits.
PAGE_ROWS: Final = 6_000

#: The cursors of a table whose load has not begun, and of one that is loaded.
UNLOADED: Final = inf
LOADED: Final = -inf

#: Ids are random, so a page changes their index all over.
_LOADING_CACHE_KIB: Final = 32 * 1024

#: PostgreSQL's JSON cannot have this character.
_NUL: Final = re.compile(r"(?<!\\)((?:\\\\)*)\\u0000")

_decode_tasks: Final = msgspec.json.Decoder(list[TaskSnapshot]).decode

_LINK: Final = """
CREATE TABLE IF NOT EXISTS link (directory TEXT, round INTEGER, sent INTEGER, is_loading INTEGER);
CREATE TABLE IF NOT EXISTS cursors (name TEXT PRIMARY KEY, moment REAL);
"""


class Link(NamedTuple):
    """The id that the store knows this directory by, its latest round, and the last one sent."""

    directory: str
    round: int
    sent: int

    def is_current(self, stored: Stored) -> bool:
        """Return whether the directory has all that a store has."""
        return stored.directory in {None, self.directory} and stored.round <= self.round


def link_in(path: Path) -> Link | None:
    """Return the link of a history; None if it has never had a store, or is damaged."""
    if not path.exists():
        return None
    with closing(schema.connect(path)) as db:
        if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'link'").fetchone():
            return None
        return _link(db)


def _link(db: sqlite3.Connection) -> Link | None:
    row = db.execute("SELECT directory, round, sent FROM link").fetchone()
    return None if row is None else Link(*row)


class Index:
    """Methods raise ``sqlite3.Error`` or ``OSError``."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._db = schema.connect(path)
        self._db.executescript(f"BEGIN; {_LINK} {''.join(map(_marking, TABLES))} COMMIT;")
        #: The cursor of each table that is not loaded yet. It is replaced, and never changed.
        self.cursors: Mapping[Table, float] = {}
        self._read_cursors()

    def close(self) -> None:
        self._db.close()

    def link(self) -> Link:
        link = _link(self._db)
        assert link is not None
        return link

    def attach(self, link: Link, cursor: float, now: float) -> None:
        """Link the file to a store that lacks all its rows."""
        with self._transaction() as db:
            db.execute("DELETE FROM link")
            db.execute("INSERT INTO link VALUES (?, ?, ?, 0)", link)
            for table in TABLES:
                db.execute("REPLACE INTO cursors VALUES (?, ?)", (table.name, cursor))
            if cursor > LOADED:
                volume_file.ensure_label(db, now)
            self._mark_all()
            self._note_unloaded(now)
        self._read_cursors()

    def disown(self) -> None:
        """Make the next start rebuild the directory from the store."""
        with self._transaction() as db:
            db.execute("UPDATE link SET directory = ''")

    # --- sending --------------------------------------------------------------------------------

    def send_all_again(self, stored_round: int) -> None:
        with self._transaction() as db:
            db.execute("UPDATE link SET sent = ?", (stored_round,))
            self._mark_all()

    def has_changes(self) -> bool:
        query = "SELECT 1 FROM unsent_{} WHERE moment >= ? LIMIT 1"
        return any(
            self._db.execute(query.format(table.name), (self._floor(table),)).fetchone()
            for table in TABLES
        )

    def next_round(self) -> int:
        with self._transaction() as db:
            db.execute("UPDATE link SET round = round + 1")
        return self.link().round

    def changes(self) -> list[Changes]:
        """Return a page of the newest changes of each table."""
        changes: list[Changes] = []
        with self._db as db:
            db.execute("BEGIN")
            for table in TABLES:
                if table is SPANS and any(
                    it.since > LOADED for it in changes if it.table in {TASKS, ATTEMPTS}
                ):
                    continue
                query = f"SELECT moment FROM unsent_{table.name} ORDER BY 1 DESC LIMIT ?, 1"
                (last,) = db.execute(query, (PAGE_ROWS,)).fetchone() or (LOADED,)
                since = max(last, self._floor(table))
                changes.append(self._tasks(since) if table is TASKS else self._rows(table, since))
        return changes

    def note_sent(self, number: int, changes: Sequence[Changes] = ()) -> None:
        with self._transaction() as db:
            db.execute("UPDATE link SET sent = ?", (number,))
            for each in changes:
                unmark = f"DELETE FROM unsent_{each.table.name} WHERE moment >= ? AND round < ?"
                db.execute(unmark, (each.since, number))

    def oldest(self) -> dict[Table, float | None]:
        """Return the moment of the oldest row of each table."""
        return {it: self._db.execute(f"SELECT {_oldest(it)}").fetchone()[0] for it in TABLES}

    def _floor(self, table: Table) -> float:
        """A sum must not replace the stored one before that has been added to it."""
        if not table.is_sum or table not in self.cursors:
            return LOADED
        return UNLOADED if table is TOTALS else self.cursors[table]  # those move to earlier steps

    def _tasks(self, since: float) -> Changes:
        (tasks,) = self._db.execute(
            f"SELECT json_group_array({TASKS.values}) FROM unsent_tasks"
            " CROSS JOIN tasks USING (position, uuid) CROSS JOIN labels ON labels.id = tasks.labels"
            " WHERE moment >= ?",
            (since,),
        ).fetchone()
        if "\\u0000" in tasks:
            tasks = _NUL.sub(r"\1\\ufffd", tasks)
        removed = self._db.execute(
            "SELECT uuid FROM unsent_tasks AS mark WHERE moment >= ?"
            " AND NOT EXISTS (SELECT 1 FROM tasks WHERE position = mark.position)"
            " AND NOT EXISTS (SELECT 1 FROM tasks WHERE uuid = mark.uuid)",
            (since,),
        )
        return Changes(TASKS, since, tasks, [id_text(uuid) for (uuid,) in removed])

    def _rows(self, table: Table, since: float) -> Changes:
        name = table.name
        key = ", ".join(table.key)
        found = self._db.execute(
            f"SELECT {table.moment(name)}, {key}, {table.values} FROM unsent_{name}"
            f" LEFT JOIN {name} USING ({key}) WHERE moment >= ?",
            (since,),
        )
        present = {}
        removed = []
        for moment, *values in found:
            packed = msgspec.msgpack.encode(values[: len(table.key)])
            digest = blake2b(packed, digest_size=16).hexdigest()  # a key may be too long to index
            if moment is None:
                removed.append(digest)
            else:
                content = msgspec.msgpack.encode(values[len(table.key) :])
                present[digest] = (digest, float(moment), content)
        return Changes(table, since, list(present.values()), removed)

    def _mark_all(self) -> None:
        for table in TABLES:
            self._db.execute(_mark(table, table.name, f"{table.name}, link"))

    # --- loading --------------------------------------------------------------------------------

    def load(self, table: Table, contents: Sequence[bytes], cursor: float, now: float) -> None:
        """Add a page of stored rows, which reaches down to ``cursor``."""
        check_room(self._path.parent)
        self._db.execute(f"PRAGMA cache_size = -{_LOADING_CACHE_KIB}")
        stored = _decoded(table, contents)
        with self._transaction() as db:
            if table is TASKS:
                stored, improved = merged(db, stored)
                rows.insert(db, improved)
            with self._unmarked():
                table.load(db, stored)
            db.execute("UPDATE cursors SET moment = ? WHERE name = ?", (cursor, table.name))
            self._note_unloaded(now)
        self._read_cursors()
        if not self.cursors:
            self._db.execute(f"PRAGMA cache_size = -{schema.CACHE_KIB}")

    def complete(self, contents: Sequence[bytes]) -> None:
        """Fill the gaps in some tasks from their stored rows."""
        with self._transaction() as db:
            _, improved = merged(db, _decoded(TASKS, contents))
            rows.insert(db, improved)

    def _read_cursors(self) -> None:
        moments = dict(self._db.execute("SELECT * FROM cursors WHERE moment > ?", (LOADED,)))
        self.cursors = {it: moments[it.name] for it in TABLES if it.name in moments}

    def _note_unloaded(self, now: float) -> None:
        """Record the period that is not loaded, so that the answers name it."""
        db = self._db
        reason = Reason.NOT_LOADED.value
        (cursor,) = db.execute("SELECT max(moment) FROM cursors").fetchone()
        with self._unmarked():
            db.execute("DELETE FROM spans WHERE reason = ?", (reason,))
            if cursor > LOADED:
                db.execute("INSERT INTO spans VALUES (0, ?, ?, '')", (min(cursor, now), reason))

    @contextmanager
    def _unmarked(self) -> Iterator[None]:
        self._db.execute("UPDATE link SET is_loading = 1")
        yield  # after an error, the rollback resets it
        self._db.execute("UPDATE link SET is_loading = 0")

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._db as db:
            db.execute("BEGIN IMMEDIATE")
            yield db


def _decoded(table: Table, contents: Sequence[bytes]) -> list:  # type: ignore[type-arg]  # by table
    if table is TASKS:
        return _decode_tasks(b"[%s]" % b",".join(contents))
    return [msgspec.msgpack.decode(each) for each in contents]


def _oldest(table: Table) -> str:
    return table.seconds.format(f"(SELECT min({table.time}) FROM {table.name})")


def _mark(table: Table, row: str, source: str) -> str:
    key = ", ".join(table.key)
    values = ", ".join(f"{row}.{column}" for column in table.key)
    return f"""
    INSERT INTO unsent_{table.name} SELECT {table.moment(row)}, {values}, link.round FROM {source}
    WHERE NOT is_loading ON CONFLICT (moment, {key}) DO UPDATE SET round = excluded.round;
    """


def _marking(table: Table) -> str:
    """Return the table of marks and its triggers."""
    name = table.name
    key = ", ".join(table.key)
    # The store drops its oldest rows without marks. Finding the oldest total would read them all.
    expired = f"OLD.at - 8 * {DAY_S}" if table is TOTALS else _oldest(table)
    # Only the index of words updates a task.
    updates = "UPDATE OF position" if table is TASKS else "UPDATE"
    return f"""
    CREATE TABLE IF NOT EXISTS unsent_{name} (
        moment REAL, {key}, round INTEGER, PRIMARY KEY (moment, {key})
    ) WITHOUT ROWID;
    CREATE TRIGGER IF NOT EXISTS {name}_inserted AFTER INSERT ON {name} BEGIN
        {_mark(table, "NEW", "link")}
    END;
    CREATE TRIGGER IF NOT EXISTS {name}_updated AFTER {updates} ON {name} BEGIN
        {_mark(table, "NEW", "link")}
    END;
    CREATE TRIGGER IF NOT EXISTS {name}_deleted AFTER DELETE ON {name} BEGIN
        {_mark(table, "OLD", "link")}
        DELETE FROM unsent_{name} WHERE moment < {expired};
    END;
    """
