"""One connection and the operations on it. All of them run in the database's native thread.

Laws:

* Work runs in transactions, so failed work leaves nothing behind.
* A connection in an uncertain state is discarded, and the next work opens a new one.
* Errors of drivers never escape. They are translated to classes of ``cyme.errors``.
"""

from __future__ import annotations

import logging
from abc import abstractmethod
from collections.abc import Callable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any, Self

import peewee
from msgspec import Struct

from cyme.errors import CymeError, DatabaseUnusable, SchemaTooNew, StorageUnavailable
from cyme.store.database.backend import Backend, run
from cyme.store.database.faults import FaultKind, cause_of, fault_of, first_line, storage_error
from cyme.store.database.migrations import META_TABLE, Migration
from cyme.store.database.models import AboutTable, BaseTable
from cyme.store.database.records import Row
from cyme.version import __version__

logger = logging.getLogger(__name__)

#: A function that runs in a transaction. Its result is returned to the caller.
Work = Callable[["DatabaseSession"], object]

#: The numbers of rows that one statement may insert. The widest table stays within 999 parameters,
#: the limit of SQLite before 3.32.
_ROWS_PER_STATEMENT = (16, 4, 1)


class CombinableWork(Struct):
    """Work without a result. Adjacent works of one class in a transaction run as one batch."""

    @classmethod
    @abstractmethod
    def do_all(cls, session: DatabaseSession, works: Sequence[Self]) -> None:
        """Perform all works, with the same effect as running them in order."""

    def __call__(self, session: DatabaseSession) -> None:
        self.do_all(session, [self])


class Failed(Struct, frozen=True):
    """The outcome of work that failed."""

    fault: FaultKind
    error: CymeError


class DatabaseSession:
    """The one connection to the database."""

    def __init__(
        self, backend: Backend, *, branch_id: str, migrations: Sequence[Migration]
    ) -> None:
        self._backend = backend
        self._branch_id = branch_id
        self._migrations = migrations
        self._db: peewee.Database | None = None
        self._inserts: dict[tuple[type[BaseTable], bool, int], str] = {}

    def open(self) -> None:
        """Connect, check that the database is intact and this branch's own, and migrate it."""
        try:
            self._db = self._backend.connect()
            self._backend.check(self._db)
            self._migrate()
            self._backend.settle(self._db)
        except Exception as exc:
            self.close()
            if isinstance(exc, CymeError):
                raise
            raise DatabaseUnusable(self._backend.advice(exc)) from exc

    def close(self) -> None:
        self._drop_connection()
        self._backend.close()

    @property
    def db(self) -> peewee.Database:
        assert self._db is not None, "work runs only while the database is open"
        return self._db

    # --- operations for works ------------------------------------------------------------------

    def execute(self, sql: str, parameters: Sequence[object] = ()) -> Any:
        """Run a statement with a question mark for each parameter, and return the cursor."""
        return run(self.db, sql.replace("?", self.db.param), parameters)

    def rows(self, table: type[BaseTable]) -> list[Row]:
        return list(table.select().dicts().execute(self.db))

    def insert(self, table: type[BaseTable], rows: Sequence[Row], *, replace: bool = True) -> bool:
        """Insert rows, and return whether any was written.

        A row replaces an existing row with its key, or is skipped if ``replace`` is false.

        Each statement passes the GIL between this thread and the event loop, so a statement inserts
        many rows. Statements are cached, because peewee takes longer to build one than to run it.
        """
        if not rows:
            return False
        key_of = itemgetter(*table.key_names())
        values_of = itemgetter(*table.field_names())
        # PostgreSQL refuses a statement that has one key twice.
        left = list({key_of(row): values_of(row) for row in rows}.values())
        cursor = self.db.cursor()  # type: ignore[no-untyped-call]  # untyped in peewee
        written = 0
        for count in _ROWS_PER_STATEMENT:
            while len(left) >= count:
                shape = (table, replace, count)
                if shape not in self._inserts:
                    self._inserts[shape] = _insert_statement(self.db, table, count, replace=replace)
                cursor.execute(
                    self._inserts[shape], [each for row in left[-count:] for each in row]
                )
                del left[-count:]
                written += cursor.rowcount
        return written > 0

    # --- running works -------------------------------------------------------------------------

    def perform(self, works: Sequence[Work]) -> list[object | Failed]:
        """Run the works in one transaction, or each in its own if one of them makes it fail.

        Returns each work's result, or ``Failed``.
        """
        outcome = self._attempt(works)
        if isinstance(outcome, Failed) and outcome.fault is FaultKind.LOST:
            # The connection may have died while idle. All work is safe to repeat.
            outcome = self._attempt(works)
        if not isinstance(outcome, Failed):
            return outcome
        if len(works) == 1 or outcome.fault not in {FaultKind.REFUSED, FaultKind.FULL}:
            return [outcome] * len(works)
        return [result for work in works for result in self.perform([work])]

    def _attempt(self, works: Sequence[Work]) -> list[object | Failed] | Failed:
        try:
            self._backend.verify()
            if self._db is None:
                self._db = self._backend.connect()
            self.db.begin()
            results = self._do(works)
            self.db.commit()
        except CymeError as exc:
            self._drop_connection()
            return Failed(FaultKind.LOST, StorageUnavailable(exc.detail))
        except Exception as exc:
            # Each driver has its own exception classes, so translate the error for the caller.
            fault = fault_of(exc)
            self._roll_back(fault)
            if fault is FaultKind.REFUSED and len(works) == 1:
                logger.exception("the database %s refused a write", self._backend.name)
            error = storage_error(fault, self._backend.name, exc)
            # Drop the traceback, whose frames would keep cursors and a closed connection alive.
            error.__cause__ = cause_of(exc).with_traceback(None)
            return Failed(fault, error)
        return results

    def _do(self, works: Sequence[Work]) -> list[object]:
        results: list[object] = []
        for kind, group in groupby(works, type):
            neighbours: list[Any] = list(group)
            if issubclass(kind, CombinableWork):
                kind.do_all(self, neighbours)
                results += [None] * len(neighbours)
            else:
                results += [work(self) for work in neighbours]
        return results

    def _roll_back(self, fault: FaultKind) -> None:
        """Roll back any open transaction; discard the connection if that fails or it is lost.

        SQLite ends the transaction by itself when the disk is full.
        """
        if self._db is None:
            return
        try:
            connection: Any = self._db.connection()  # type: ignore[no-untyped-call]  # in peewee
            if getattr(connection, "in_transaction", True):
                self._db.rollback()
        except Exception as exc:  # noqa: BLE001 - as in _attempt; the connection is in doubt
            logger.debug("a rollback failed: %s", first_line(exc))
            fault = FaultKind.LOST
        if fault is FaultKind.LOST:
            self._drop_connection()

    def _drop_connection(self) -> None:
        """Discard the connection, but keep SQLite's lock file locked."""
        db = self._db
        self._db = None
        if db is not None:
            try:
                db.close()
            except Exception as exc:  # noqa: BLE001 - as in _attempt; it is lost anyway
                logger.debug("closing a lost connection failed: %s", first_line(exc))

    # --- opening -------------------------------------------------------------------------------

    def _migrate(self) -> None:
        has_meta = "cyme_meta" in self.db.get_tables()
        about = {row["name"]: row["value"] for row in self.rows(AboutTable)} if has_meta else {}
        schema = int(about.get("schema", 0))
        newest = len(self._migrations)
        if schema > newest:
            raise SchemaTooNew(
                f"The database {self._backend.name} has schema {schema}, written by Cyme "
                f"{about.get('written_by', 'of a later version')}; this is Cyme "
                f"{__version__}, which knows schemas up to {newest}. Nothing was changed. "
                "Install that version again, or restore a backup of the older schema."
            )
        owner = about.get("branch_id", self._branch_id)
        if owner != self._branch_id:
            raise DatabaseUnusable(
                f"The database {self._backend.name} belongs to branch {owner!r}, and this is "
                f"branch {self._branch_id!r}. Start with --id {owner}, or give this branch a "
                "database of its own with --db."
            )
        if 0 < schema < newest:
            self._backend.back_up(self.db, schema)
        if schema < newest:
            self.db.begin()  # once for all steps, because each commit waits for the disk
            for version in range(schema + 1, newest + 1):
                self._take_step(version)
            self.db.commit()
        if 0 < schema < newest:
            name = self._backend.name
            logger.info("migrated the database %s from schema %d to %d", name, schema, newest)

    def _take_step(self, version: int) -> None:
        """Migrate the database to a schema version from the previous one."""
        for statement in (META_TABLE, *self._migrations[version - 1]):
            if isinstance(statement, str):
                self.execute(statement.format(**self._backend.types))
                continue
            table, name, definition = statement
            if name not in {existing.name for existing in self.db.get_columns(table)}:
                column = f"{name} {definition.format(**self._backend.types)}"
                self.execute(f"ALTER TABLE {table} ADD COLUMN {column}")
        about = {
            "schema": str(version),
            "branch_id": self._branch_id,
            "written_by": __version__,
        }
        self.insert(AboutTable, [{"name": name, "value": value} for name, value in about.items()])


def _insert_statement(
    db: peewee.Database, table: type[BaseTable], rows: int, *, replace: bool
) -> str:
    fields = table.field_names()
    keys = table.key_names()
    query: Any = table.insert_many([dict.fromkeys(fields)] * rows)
    if replace:
        # MySQL checks every unique key of the table, and does not accept a conflict target.
        target = {} if isinstance(db, peewee.MySQLDatabase) else {"conflict_target": keys}
        others = [getattr(table, name) for name in fields if name not in keys]
        query = query.on_conflict(preserve=others, **target)
    else:
        query = query.on_conflict_ignore()
    context: Any = db.get_sql_context()
    statement: str = context.sql(query).query()[0]
    return statement
