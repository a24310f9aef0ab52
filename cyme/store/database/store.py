"""The database's interface for the rest of Cyme: a ``Store`` of records, and task results."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Self, cast
from urllib.parse import urlsplit

from cyme.base.text.urls import masked
from cyme.errors import DatabaseUnusable, DeadlineExceeded, SettingsError, StorageUnavailable
from cyme.models.records import App, Broker, Instance, Policy, Queue, Record, Release, Schedule
from cyme.store.database import models, results
from cyme.store.database.backend import Backend
from cyme.store.database.migrations import MIGRATIONS, Migration
from cyme.store.database.records import Row, broker_row, record_of, row_of
from cyme.store.database.servers import Mysql, Postgres
from cyme.store.database.session import CombinableWork, DatabaseSession
from cyme.store.database.sqlite import Sqlite
from cyme.store.database.writer import Writer

LOAD_TIMEOUT_S = 60.0
RESULT_TIMEOUT_S = 10.0
FORGET_TIMEOUT_S = 30.0

_TABLES: Mapping[type[Record], type[models.RecordTable]] = {
    App: models.AppTable,
    Queue: models.QueueTable,
    Schedule: models.ScheduleTable,
    Instance: models.InstanceTable,
    Release: models.ReleaseTable,
    Policy: models.PolicyTable,
}

_DELETE_UNUSED_BROKERS = """
DELETE FROM cyme_broker WHERE digest NOT IN (
    SELECT broker_id FROM cyme_app WHERE broker_id IS NOT NULL
    UNION
    SELECT broker_id FROM cyme_instance WHERE broker_id IS NOT NULL
)
"""


class Database(Writer):
    """A branch's database. No method blocks the hub.

    Args:
        url: ``sqlite:///ABSOLUTE/PATH``, ``postgresql://USER:PASSWORD@HOST:PORT/NAME`` or a similar
            ``mysql://`` URL. The query string of a server's URL is passed to its driver.
        branch_id: The branch that owns the database. The owner never changes.
        backup_dir: Where backups of a SQLite database are kept.
    """

    def __init__(
        self,
        url: str,
        *,
        branch_id: str,
        backup_dir: Path,
        migrations: Sequence[Migration] = MIGRATIONS,
    ) -> None:
        super().__init__()
        self._url = url
        self._branch_id = branch_id
        self._backup_dir = backup_dir
        self._migrations = migrations
        self._results = results.ResultKeeper()

    def open(self) -> None:
        """Connect, keep other branches out, and bring the schema up to date.

        Raises:
            SettingsError: The URL is invalid.
            DatabaseUnusable: The database is unreachable, damaged, or another branch's, or its
                driver is not installed.
            DirectoryLocked: Another branch uses it.
            SchemaTooNew: A newer Cyme wrote it; nothing was changed.
        """
        backend = _backend_of(self._url, self._branch_id, self._backup_dir)
        session = DatabaseSession(backend, branch_id=self._branch_id, migrations=self._migrations)
        self.start(session, probe_when_idle=backend.can_vanish)

    # --- records ---------------------------------------------------------------------------------

    def load(self) -> Sequence[Record]:
        try:
            return cast(Sequence[Record], self.do(_load, LOAD_TIMEOUT_S))
        except (StorageUnavailable, DeadlineExceeded) as exc:
            raise DatabaseUnusable(f"The records cannot be read: {exc}") from exc

    def write(self, records: Sequence[Record], *, timeout_s: float) -> None:
        if not records:
            return
        rows: dict[type[models.BaseTable], list[Row]] = {}
        for record in records:
            rows.setdefault(_TABLES[type(record)], []).append(row_of(record))
        specs = [record.spec for record in records if isinstance(record, App | Instance)]
        brokers = {spec.broker.url: spec.broker for spec in specs if spec.broker}
        broker_rows = [broker_row(broker) for broker in brokers.values()]
        self.do(_Write(broker_rows, rows), timeout_s)

    def forget(self, records: Sequence[Record]) -> None:
        if records:
            self.do(partial(_forget, records=tuple(records)), FORGET_TIMEOUT_S)

    # --- kept results ----------------------------------------------------------------------------

    def keep_result(self, task_id: str, payload: bytes, expires_at: float) -> None:
        """Keep a task's result; durable when this returns. Errors are those of ``Store.write``."""
        assert results.is_task_id(task_id), "the ids of tasks are made here"
        results.check_payload(payload)
        work = partial(self._results.keep, task_id=task_id, payload=payload, expires_at=expires_at)
        self.do(work, RESULT_TIMEOUT_S)

    def fetch_result(self, task_id: str) -> bytes | None:
        if not results.is_task_id(task_id):
            return None
        work = partial(results.fetch, task_id=task_id)
        return cast("bytes | None", self.do(work, RESULT_TIMEOUT_S))

    def prune_results(self, now: float) -> int:
        """Delete the expired results, and return their number."""
        return cast(int, self.do(partial(results.prune, now=now), RESULT_TIMEOUT_S))


def _backend_of(url: str, branch_id: str, backup_dir: Path) -> Backend:
    try:
        parts = urlsplit(url)
        match parts.scheme:
            case "sqlite":
                return Sqlite.from_url(parts, backup_dir)
            case "postgresql" | "postgres":
                return Postgres(parts, application_name=f"cyme {branch_id}")
            case "mysql" | "mariadb":
                return Mysql(parts)
    except ValueError as exc:
        raise SettingsError(f"The value of --db is not a URL: {exc}.") from exc
    raise SettingsError(
        f"The database URL {masked(url)!r} names no database that Cyme knows; use "
        "sqlite:///ABSOLUTE/PATH, postgresql://USER:PASSWORD@HOST/NAME or "
        "mysql://USER:PASSWORD@HOST/NAME."
    )


# --- work for the native thread ------------------------------------------------------------------


def _load(session: DatabaseSession) -> Sequence[Record]:
    brokers = {row["digest"]: Broker(row["url"]) for row in session.rows(models.BrokerTable)}
    return [
        record_of(kind, row, brokers)
        for kind, table in _TABLES.items()
        for row in session.rows(table)
    ]


class _Write(CombinableWork):
    """Stores the rows of records, and the brokers that they refer to."""

    brokers: Sequence[Row]
    rows: Mapping[type[models.BaseTable], Sequence[Row]]

    @classmethod
    def do_all(cls, session: DatabaseSession, works: Sequence[Self]) -> None:
        brokers = [row for work in works for row in work.brokers]
        has_new_broker = session.insert(models.BrokerTable, brokers, replace=False)
        for table in _TABLES.values():
            session.insert(table, [row for work in works for row in work.rows.get(table, ())])
        if has_new_broker:
            # Only a change to another broker leaves an unreferenced broker behind.
            session.execute(_DELETE_UNUSED_BROKERS)


def _forget(session: DatabaseSession, records: Sequence[Record]) -> None:
    """Delete the records that are stored as tombstones."""
    for record in records:
        table = _TABLES[type(record)]
        keys = [getattr(table, name) == getattr(record, name) for name in table.key_names()]
        table.delete().where(*keys, table.deleted).execute(session.db)
    session.execute(_DELETE_UNUSED_BROKERS)
