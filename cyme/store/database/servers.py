"""PostgreSQL and MySQL or MariaDB: a database on a server, used through one connection.

The connection holds a lock on the server. A second branch is locked out until the server notices
that the first is gone.
"""

from __future__ import annotations

import hashlib
import importlib
import logging
import time
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any
from urllib.parse import SplitResult, parse_qsl, unquote

import peewee

from cyme.errors import DatabaseUnusable, DirectoryLocked, SettingsError
from cyme.store.database.backend import Backend, run
from cyme.store.database.faults import first_line

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 5
STATEMENT_TIMEOUT_S = 30
#: How long a server may take to notice that a killed branch has left.
LOCK_WAIT_S = 3.0

_LOCK_POLL_S = 0.1
_POSTGRES_LOCK = int.from_bytes(b"cyme")
_POSTGRES_SESSION = {
    "synchronous_commit": "on",
    "statement_timeout": STATEMENT_TIMEOUT_S * 1000,
    # Keepalives make the server release the lock of a branch whose machine has vanished.
    "tcp_keepalives_idle": 15,
    "tcp_keepalives_interval": 5,
    "tcp_keepalives_count": 3,
}


class _Server(Backend):
    """The base of both server backends. The lock is released when the connection ends.

    The options in the URL's query, and ``more``, are passed to the driver.
    """

    can_vanish = True
    driver: str
    requirement: str  # what pip installs for the driver
    default_port: int
    defaults: Mapping[str, Any]  # options of the driver, which the URL may override

    def __init__(self, parts: SplitResult, **more: str) -> None:
        try:
            importlib.import_module(self.driver)
        except ImportError as exc:
            raise DatabaseUnusable(
                f"The database needs the Python package {self.driver}, which is not installed "
                f"here: pip install '{self.requirement}'"
            ) from exc
        self._database = unquote(parts.path.strip("/"))
        host = parts.hostname
        port = parts.port or self.default_port
        if not self._database or not host:
            raise SettingsError(
                f"The URL of a database server is {parts.scheme}://USER:PASSWORD@HOST:PORT/NAME; "
                f"this URL has no {'host' if not host else 'database name'}."
            )
        self.name = f"{parts.scheme}://{host}:{port}/{self._database}"
        self._options: dict[str, Any] = {**self.defaults, **more, "host": host, "port": port}
        if parts.username:
            self._options["user"] = unquote(parts.username)
        if parts.password:
            self._options["password"] = unquote(parts.password)
        for name, value in parse_qsl(parts.query):
            is_number = isinstance(self.defaults.get(name), int)
            self._options[name] = int(value) if is_number else value

    def back_up(self, db: peewee.Database, schema: int) -> None:
        del db
        logger.warning(
            "migrating the database %s from schema %d; Cyme makes no backup of a server's database",
            self.name,
            schema,
        )

    def advice(self, error: BaseException) -> str:
        return (
            f"The database {self.name} cannot be used: {first_line(error)}. Check that the server "
            "runs, and check the user, password, database name and options in --db."
        )

    def _locked(self) -> DirectoryLocked:
        return DirectoryLocked(
            f"Another branch uses the database {self.name}. Stop it first, or give this branch "
            "its own database with --db."
        )


class Postgres(_Server):
    """PostgreSQL through psycopg 3."""

    types = MappingProxyType(
        {"text": "TEXT", "blob": "BYTEA", "double": "DOUBLE PRECISION", "table_options": ""}
    )
    driver = "psycopg"
    requirement = "psycopg[binary]"
    default_port = 5432
    defaults = MappingProxyType(
        {
            "connect_timeout": CONNECT_TIMEOUT_S,
            "keepalives_idle": 15,
            "keepalives_interval": 5,
            "keepalives_count": 3,
            "tcp_user_timeout": STATEMENT_TIMEOUT_S * 1000,
        }
    )

    def connect(self) -> peewee.Database:
        db = self._opened()
        if self._shares_sessions(db):
            db.close()
            raise DatabaseUnusable(
                f"The database {self.name} is behind a pool in transaction mode, where a branch "
                "cannot lock it. Point --db at the server itself, or at a pool with "
                "pool_mode=session."
            )
        if "options" not in self._options:  # the URL's options replace these settings
            # Use SET, because PgBouncer refuses startup options.
            for name, value in _POSTGRES_SESSION.items():
                run(db, f"SET {name} TO {value}")
        deadline = time.monotonic() + LOCK_WAIT_S
        query = "SELECT pg_try_advisory_lock(%s)"
        while not run(db, query, (_POSTGRES_LOCK,)).fetchone()[0]:
            if time.monotonic() > deadline:
                db.close()
                raise self._locked()
            time.sleep(_LOCK_POLL_S)
        return db

    def _opened(self) -> peewee.Database:
        db = peewee.PostgresqlDatabase(
            self._database, prefer_psycopg3=True, thread_safe=False, **self._options
        )
        db.connect()
        return db

    def _shares_sessions(self, db: peewee.Database) -> bool:
        """Return whether a connection pool shares the server's session with other clients."""
        query = "SELECT pg_backend_pid()"
        pid = run(db, query).fetchone()[0]
        connection: Any = db.connection()  # type: ignore[no-untyped-call]  # untyped in peewee
        if pid == connection.info.backend_pid:  # a pool never reports the server's pid
            return False
        other = self._opened()
        try:
            return bool(run(other, query).fetchone()[0] == pid)
        finally:
            other.close()


class Mysql(_Server):
    """MySQL or MariaDB through PyMySQL.

    Text is compared byte by byte, as in the other databases, so names are case-sensitive.
    """

    types = MappingProxyType(
        {
            "text": "MEDIUMTEXT",
            "blob": "MEDIUMBLOB",
            "double": "DOUBLE PRECISION",
            "table_options": "ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin",
        }
    )
    driver = "pymysql"
    requirement = "pymysql"
    default_port = 3306
    defaults = MappingProxyType(
        {
            "connect_timeout": CONNECT_TIMEOUT_S,
            "read_timeout": STATEMENT_TIMEOUT_S,
            "write_timeout": STATEMENT_TIMEOUT_S,
        }
    )

    def connect(self) -> peewee.Database:
        # The driver waits as long for the server's greeting as for a statement. So first connect
        # with a short timeout, to detect a server that accepts connections but stays silent.
        self._opened(read_timeout=CONNECT_TIMEOUT_S).close()
        db = self._opened()
        # Lock names are global to the server, and have at most 64 characters.
        lock = "cyme." + hashlib.sha256(self._database.encode()).hexdigest()[:32]
        if run(db, "SELECT GET_LOCK(%s, %s)", (lock, LOCK_WAIT_S)).fetchone()[0] != 1:
            db.close()
            raise self._locked()
        return db

    def _opened(self, **more: int) -> peewee.Database:
        options = {**self._options, **more}
        db = peewee.MySQLDatabase(self._database, thread_safe=False, **options)
        db.connect()
        return db
