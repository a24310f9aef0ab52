"""Classifies the errors of the three database drivers (PEP 249) into four kinds of fault."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from cyme.errors import StorageFull, StorageUnavailable


class FaultKind(StrEnum):
    """The kinds of fault. The values appear in messages."""

    FULL = "there is no room left"
    BUSY = "another program has locked it"
    REFUSED = "it refuses the content"
    LOST = "it cannot be reached or used"


#: Result codes of SQLite: _BUSY, _LOCKED, _INTERRUPT, _FULL.
_SQLITE = {5: FaultKind.BUSY, 6: FaultKind.BUSY, 9: FaultKind.BUSY, 13: FaultKind.FULL}
#: Error numbers of MySQL and MariaDB that have no class: disk full, table full, packet too large;
#: then timeouts of a lock and of a statement, and a deadlock.
_MYSQL: Mapping[object, FaultKind] = {
    1021: FaultKind.FULL,
    1114: FaultKind.FULL,
    1153: FaultKind.REFUSED,
    **dict.fromkeys((1205, 1969, 3024, 1213), FaultKind.BUSY),
}

#: By class name, the most specific first. The first two lines apply only to psycopg.
_CLASSES = {
    "DiskFull": FaultKind.FULL,
    **dict.fromkeys(("QueryCanceled", "LockNotAvailable", "DeadlockDetected"), FaultKind.BUSY),
    "DataError": FaultKind.REFUSED,
    "IntegrityError": FaultKind.REFUSED,
    "DatabaseError": FaultKind.LOST,
    "InterfaceError": FaultKind.LOST,
    "OSError": FaultKind.LOST,
}

_NO_SPACE = ("No space left on device", "Errcode: 28", "error 28")


def cause_of(error: BaseException) -> BaseException:
    """Return the driver's original error, which peewee's error wraps."""
    original = getattr(error, "orig", None)
    return original if isinstance(original, BaseException) else error


def fault_of(error: BaseException) -> FaultKind:
    """Return the kind of an error. An unknown error of a driver counts as a lost connection.

    An error that no driver raised is REFUSED: the content broke Cyme's own code, so a retry cannot
    help.
    """
    cause = cause_of(error)
    if any(words in str(cause) for words in _NO_SPACE):
        return FaultKind.FULL
    names = [cls.__name__ for cls in type(cause).__mro__]
    by_class = next((fault for name, fault in _CLASSES.items() if name in names), FaultKind.REFUSED)
    if code := getattr(cause, "sqlite_errorcode", 0):
        return _SQLITE.get(code & 0xFF, by_class)
    number = cause.args[0] if cause.args and "MySQLError" in names else None
    return _MYSQL.get(number, by_class)


def storage_error(fault: FaultKind, database: str, error: BaseException) -> StorageUnavailable:
    message = first_line(error)
    if fault is FaultKind.FULL:
        return StorageFull(
            f"There is no room left for the database {database} ({message}); nothing was written. "
            "Free some space; nothing needs to be restarted."
        )
    return StorageUnavailable(
        f"The database {database} could not be written: {fault} ({message}). Nothing was written."
    )


def first_line(error: BaseException) -> str:
    cause = cause_of(error)
    message = str(cause.args[-1]) if cause.args else ""
    return message.strip().partition("\n")[0] or type(cause).__name__
