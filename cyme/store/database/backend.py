"""The interface that hides the differences between SQLite and database servers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import peewee


def run(db: peewee.Database, sql: str, parameters: Sequence[object] = ()) -> Any:
    return db.execute_sql(sql, parameters)  # type: ignore[no-untyped-call]  # untyped in peewee


class Backend:
    """A kind of database. All methods are called in the native thread only."""

    name: str  # the database's name for messages, without its password
    types: Mapping[str, str]  # the values of the placeholders in migrations
    can_vanish: bool  # whether it can disappear unnoticed while it is idle

    def connect(self) -> peewee.Database:
        """Connect, and lock other branches out until ``close``; or raise a ``CymeError``."""
        raise NotImplementedError

    def check(self, db: peewee.Database) -> None:
        """Raise ``DatabaseUnusable`` if the content is damaged."""

    def back_up(self, db: peewee.Database, schema: int) -> None:
        """Back up the database before a migration, if Cyme does that for this kind.

        Raises ``DatabaseUnusable`` if the copy cannot be made.
        """
        raise NotImplementedError

    def settle(self, db: peewee.Database) -> None:
        """Apply persistent settings, once the database is known to belong to this branch."""

    def verify(self) -> None:
        """Raise ``StorageUnavailable`` if this is not the database that was opened; cheap."""

    def advice(self, error: BaseException) -> str:
        """Return one or two sentences of advice about an error in opening the database."""
        raise NotImplementedError

    def close(self) -> None:
        """Release the lock against other branches. The connection is already closed."""
