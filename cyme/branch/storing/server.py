"""The connection to a store's PostgreSQL, and its statements. One greenlet uses it at a time.

No statement leaves anything in the session, so a pool in transaction mode works.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from hashlib import sha256
from math import inf
from typing import Any, Final, NamedTuple

import gevent
import psycopg
from psycopg.conninfo import conninfo_to_dict
from psycopg.types.json import set_json_loads

from cyme.base.runtime.timers import timer_s
from cyme.base.text.urls import masked
from cyme.branch.storing.migrations import MIGRATIONS
from cyme.branch.storing.tables import Changes, Table
from cyme.errors import DatabaseUnusable, SchemaTooNew, SettingsError, StorageUnavailable
from cyme.store.database.faults import first_line
from cyme.store.database.servers import Postgres

#: Another watch takes over a lease that was not renewed for this many seconds.
LEASE_S: Final = timer_s(10.0)

#: The seconds that a transaction may take: one of a few small rows, and any other.
BRIEF_S: Final = 5.0
LONG_S: Final = 30.0

#: Only the changed parts of a file are sent.
PART_BYTES: Final = 64 * 1024

#: One transaction removes at most this many old rows of a table.
REMOVED_MAX: Final = 20_000

#: The size of the tasks is estimated from a sample of this many bytes.
_SAMPLE_BYTES: Final = 8 * 1024 * 1024
#: The bytes of a row's header, key and entries in the indexes.
_ROW_BYTES: Final = 180

_MIGRATION_LOCK: Final = int.from_bytes(b"cymestor")

# A watch that freezes in a transaction must not keep the lease locked.
_BEGIN: Final = f"""
BEGIN;
SET LOCAL statement_timeout = '{LONG_S:.0f}s';
SET LOCAL idle_in_transaction_session_timeout = '{LONG_S:.0f}s';
"""

# After a restart of the server, the holder gets the time to connect again and to catch up.
_TAKE_LEASE: Final = """
UPDATE cyme.store SET
    holder = %(holder)s, renewed_at = now(),
    backend = CASE WHEN pg_backend_pid() = %(backend)s THEN pg_backend_pid() END
WHERE holder IS NULL OR holder = %(holder)s OR directory = %(directory)s OR %(may_take)s AND (
    greatest(renewed_at, pg_postmaster_start_time()) < now() - %(lease_s)s * interval '1s'
    OR renewed_at > pg_postmaster_start_time() AND backend IS NOT NULL
    AND NOT EXISTS (SELECT FROM pg_stat_get_activity(backend))
)
RETURNING directory, round
"""

_REPLACE: Final = "ON CONFLICT (key) DO UPDATE SET at = excluded.at, content = excluded.content"

_PUT_TASKS: Final = f"""
INSERT INTO cyme.stored_tasks
SELECT task ->> 'uuid', to_timestamp((task ->> 'at')::float8), jsonb_strip_nulls(task)
FROM jsonb_array_elements(%s::jsonb) AS task {_REPLACE}
"""

_PUT_ROWS: Final = f"""
INSERT INTO cyme.stored_{{}} SELECT key, to_timestamp(at), content
FROM unnest(%b::text[], %b::float8[], %b::bytea[]) AS changed (key, at, content) {_REPLACE}
"""

_PUT_PART: Final = """
INSERT INTO cyme.stored_files VALUES (%s, %s, %b, %b)
ON CONFLICT (name, part) DO UPDATE SET digest = excluded.digest, content = excluded.content
"""

_SIZES: Final = """
SELECT pg_relation_size('cyme.stored_tasks') + pg_relation_size('cyme.stored_attempts'),
    sum(pg_total_relation_size(oid))
        FILTER (WHERE relname NOT IN ('stored_tasks', 'stored_attempts')),
    sum(pg_total_relation_size(oid))
FROM pg_class WHERE relnamespace = 'cyme'::regnamespace AND relkind = 'r'
"""

_SAMPLED: Final = (
    "SELECT at, pg_column_size(content) FROM cyme.stored_{} TABLESAMPLE SYSTEM (%(percent)s)"
)
_NEWEST_BEYOND: Final = f"""
SELECT extract(epoch FROM max(at))::float8 FROM (
    SELECT at, sum(bytes + {_ROW_BYTES}) OVER (ORDER BY at DESC) AS total
    FROM ({_SAMPLED.format("tasks")} UNION ALL {_SAMPLED.format("attempts")}) AS sample (at, bytes)
) AS totals WHERE total > %(room)s * %(percent)s / 100
"""

#: A failure to connect has no code. Waiting does not cure those with these words.
_REFUSALS: Final = (
    "authentication failed",
    "no password supplied",
    "does not exist",
    "no such database",
)


class Stored(NamedTuple):
    """The directory that a store mirrors, and its latest round. An empty store has none."""

    directory: str | None
    round: int


class LoginRefused(StorageUnavailable):
    """The server does not know the user, the password or the database."""


class Server:
    """``transaction`` raises ``StorageUnavailable``, or a ``StartupError`` for a foreign store."""

    def __init__(self, url: str, broker: str) -> None:
        self.name = masked(url)
        try:
            given = conninfo_to_dict(url)
        except psycopg.Error:  # its message may quote the password
            raise SettingsError(f"--store: PostgreSQL's driver cannot read {self.name}.") from None
        self._options: dict[str, Any] = {"application_name": "cyme", **Postgres.defaults, **given}
        self._options["client_encoding"] = "UTF8"
        self._broker = broker
        self._holder = secrets.token_hex(8)
        self._db: psycopg.Connection[Any] | None = None
        self._failed_at = -inf

    def close(self) -> None:
        db = self._db
        self._db = None
        if db is not None:
            db.close()

    @contextmanager
    def transaction(self, timeout_s: float = LONG_S) -> Iterator[None]:
        """Run the other methods in this block. Nothing is written if it raises."""
        try:
            with gevent.Timeout(timeout_s, psycopg.OperationalError("it does not answer in time")):
                self._begin()
                yield
                self._run("COMMIT")
        except psycopg.Error as exc:
            self._failed_at = time.monotonic()
            fault = first_line(exc)
            is_login = self._db is None and any(words in fault for words in _REFUSALS)
            # A waiting watch would take a closed connection for the end of this one.
            if not isinstance(exc, psycopg.errors.DiskFull):
                self.close()
            raise (LoginRefused if is_login else StorageUnavailable)(fault) from None
        except BaseException:
            self.close()
            raise

    def _begin(self) -> None:
        if self._db is None:
            self._db = psycopg.connect(**self._options, autocommit=True, prepare_threshold=None)
            self._run(_BEGIN)
            self._migrate()
        else:
            if self._db.info.transaction_status is psycopg.pq.TransactionStatus.INERROR:
                self._run("ROLLBACK")
            self._run(_BEGIN)
        self._check()

    def _run(self, statement: str, values: Any = None) -> psycopg.Cursor[Any]:
        assert self._db is not None
        return self._db.execute(statement.encode(), values)

    def _one(self, query: str, values: Any = None) -> Any:
        return self._run(query, values).fetchone()

    # --- the schema -----------------------------------------------------------------------------

    def _version(self) -> int:
        query = "SELECT 1 FROM pg_tables WHERE (schemaname, tablename) = ('cyme', 'store')"
        return self._one("SELECT version FROM cyme.store")[0] if self._one(query) else 0

    def _migrate(self) -> None:
        if self._version() >= len(MIGRATIONS):
            return
        if self._one("SHOW server_encoding") != ("UTF8",):
            raise DatabaseUnusable(f"The store {self.name} needs a database in the encoding UTF8.")
        self._run("SELECT pg_advisory_xact_lock(%s)", (_MIGRATION_LOCK,))
        try:
            # IF NOT EXISTS would need the right to create a schema, even if there is one.
            if not self._one("SELECT 1 FROM pg_namespace WHERE nspname = 'cyme'"):
                self._run("CREATE SCHEMA cyme")
            for version in range(self._version(), len(MIGRATIONS)):
                self._run(MIGRATIONS[version])
                self._run("UPDATE cyme.store SET version = %s", (version + 1,))
        except psycopg.errors.InsufficientPrivilege as exc:
            raise DatabaseUnusable(
                f"The store {self.name} cannot be prepared: {first_line(exc)}. Let the database's "
                f"owner run: CREATE SCHEMA cyme AUTHORIZATION {self._options.get('user', 'USER')}"
            ) from None

    def _check(self) -> None:
        version, broker = self._one("SELECT version, broker FROM cyme.store")
        if version > len(MIGRATIONS):
            raise SchemaTooNew(
                f"A later Cyme has written the store {self.name}: it has version {version}, and "
                f"this Cyme knows {len(MIGRATIONS)}. Upgrade Cyme, or name another database."
            )
        if broker not in {None, self._broker}:
            raise DatabaseUnusable(
                f"The store {self.name} belongs to the workers on {broker}, not to those on "
                f"{self._broker}. Give each watch its own database. If the workers have moved, "
                "stop the watch and run there: UPDATE cyme.store SET broker = NULL"
            )

    # --- the lease ------------------------------------------------------------------------------

    def stored(self) -> Stored:
        return Stored(*self._one("SELECT directory, round FROM cyme.store"))

    def take_lease(self, directory: str | None) -> Stored | None:
        """Take or renew the lease; None if another watch has it.

        Args:
            directory: The id of the directory that the caller has locked, if it has one.
        """
        assert self._db is not None
        values = {
            "holder": self._holder,
            "directory": directory,
            "backend": self._db.info.backend_pid,  # a pool never reports the server's
            "lease_s": LEASE_S,
            # The holder has probably had the same outage, and has much to send.
            "may_take": time.monotonic() - self._failed_at > LEASE_S,
        }
        row = self._one(_TAKE_LEASE, values)
        return None if row is None else Stored(*row)

    def release(self) -> None:
        self._run("UPDATE cyme.store SET holder = NULL WHERE holder = %s", (self._holder,))

    def set_stored(self, stored: Stored) -> None:
        statement = "UPDATE cyme.store SET directory = %s, round = %s, broker = %s"
        self._run(statement, (*stored, self._broker))

    # --- files ----------------------------------------------------------------------------------

    def files(self, names: Sequence[str]) -> dict[str, bytes]:
        query = """
        SELECT name, string_agg(content, '' ORDER BY part) FROM cyme.stored_files
        WHERE name = ANY(%s) GROUP BY name
        """
        return dict(self._run(query, (list(names),)))

    def put_file(self, name: str, content: bytes) -> None:
        known = dict(
            self._run("SELECT part, digest FROM cyme.stored_files WHERE name = %s", (name,))
        )
        starts = range(0, len(content) or 1, PART_BYTES)
        for number, start in enumerate(starts):
            part = content[start : start + PART_BYTES]
            digest = sha256(part).digest()
            if known.get(number) != digest:
                self._run(_PUT_PART, (name, number, digest, part))
        self._run(
            "DELETE FROM cyme.stored_files WHERE name = %s AND part >= %s", (name, len(starts))
        )

    # --- the history ----------------------------------------------------------------------------

    def put(self, changes: Changes) -> None:
        name = changes.table.name
        if changes.removed:
            self._run(f"DELETE FROM cyme.stored_{name} WHERE key = ANY(%s)", (changes.removed,))
        if isinstance(changes.rows, str):
            self._run(_PUT_TASKS, (changes.rows,))
        elif changes.rows:
            columns = [list(each) for each in zip(*changes.rows, strict=True)]
            self._run(_PUT_ROWS.format(name), columns)

    def page(self, table: Table, before: float, count: int) -> tuple[list[bytes], float]:
        """Return about ``count`` rows before a moment, and the moment down to which they reach."""
        older = f"FROM cyme.stored_{table.name} WHERE at < to_timestamp(%s)"
        last = f"SELECT extract(epoch FROM at)::float8 {older} ORDER BY at DESC OFFSET %s LIMIT 1"
        (since,) = self._one(last, (before, count)) or (-inf,)
        query = f"SELECT content {older} AND at >= to_timestamp(%s) ORDER BY at"
        return self._contents(query, (before, since)), since

    def namesakes(self, tasks: str) -> list[bytes]:
        """Return the stored tasks with the same ids as those in a JSON array."""
        ids = "SELECT jsonb_array_elements(%s::jsonb) ->> 'uuid'"
        query = f"SELECT content FROM cyme.stored_tasks WHERE key = ANY(ARRAY({ids}))"
        return self._contents(query, (tasks,))

    def _contents(self, query: str, values: Sequence[object]) -> list[bytes]:
        assert self._db is not None
        cursor = self._db.cursor()
        set_json_loads(lambda text: text, cursor)  # the caller decodes them all at once
        return [content for (content,) in cursor.execute(query.encode(), values).fetchall()]

    def remove_before(self, table: Table, moment: float) -> bool:
        """Remove some old rows, and return whether those were the last."""
        name = f"cyme.stored_{table.name}"
        some = (
            f"SELECT ctid FROM {name} WHERE at < to_timestamp(%s) ORDER BY at LIMIT {REMOVED_MAX}"
        )
        removed = self._run(f"DELETE FROM {name} WHERE ctid = ANY(ARRAY({some}))", (moment,))
        return removed.rowcount < REMOVED_MAX

    def now(self) -> float:
        return float(self._one("SELECT extract(epoch FROM now())")[0])

    def clear(self, table: Table) -> None:
        self._run(f"DELETE FROM cyme.stored_{table.name}")

    def newest_beyond(self, bytes_max: int) -> float | None:
        """Return the moment before which tasks and attempts have no room; None if all have.

        The size of a table does not tell, because it keeps the space of removed rows for new ones.
        """
        sampled, others, total = map(int, self._one(_SIZES))
        if total <= bytes_max:
            return None
        percent = min(100.0, 100 * _SAMPLE_BYTES / max(sampled, 1))
        room = max(bytes_max - others, bytes_max // 2)
        moment: float | None = self._one(_NEWEST_BEYOND, {"percent": percent, "room": room})[0]
        return moment
