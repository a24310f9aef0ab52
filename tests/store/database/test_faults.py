import errno
import os
import sqlite3

import peewee
import psycopg
import pymysql
import pytest

from cyme.errors import StorageFull, StorageUnavailable
from cyme.store.database.faults import FaultKind, fault_of, first_line, storage_error


def _sqlite(code):
    error = sqlite3.OperationalError("said")
    error.sqlite_errorcode = code
    return error


@pytest.mark.parametrize(
    ("error", "fault"),
    [
        (_sqlite(sqlite3.SQLITE_FULL), FaultKind.FULL),
        (_sqlite(sqlite3.SQLITE_BUSY_SNAPSHOT), FaultKind.BUSY),
        (sqlite3.IntegrityError("FOREIGN KEY constraint failed"), FaultKind.REFUSED),
        (_sqlite(sqlite3.SQLITE_IOERR_WRITE), FaultKind.LOST),
        (sqlite3.ProgrammingError("closed"), FaultKind.LOST),
        (psycopg.errors.DiskFull("full"), FaultKind.FULL),
        (psycopg.errors.ForeignKeyViolation("fk"), FaultKind.REFUSED),
        (psycopg.errors.StringDataRightTruncation("long"), FaultKind.REFUSED),
        (psycopg.errors.QueryCanceled("slow"), FaultKind.BUSY),
        (psycopg.errors.DeadlockDetected("dead"), FaultKind.BUSY),
        (psycopg.errors.AdminShutdown("bye"), FaultKind.LOST),
        (psycopg.OperationalError("the connection is lost"), FaultKind.LOST),
        (pymysql.err.OperationalError(1114, "The table is full"), FaultKind.FULL),
        (pymysql.err.OperationalError(3, "Error writing file (Errcode: 28)"), FaultKind.FULL),
        (pymysql.err.OperationalError(1153, "Got a packet bigger"), FaultKind.REFUSED),
        (pymysql.err.DataError(1406, "Data too long"), FaultKind.REFUSED),
        (pymysql.err.OperationalError(1205, "Lock wait"), FaultKind.BUSY),
        (pymysql.err.OperationalError(2013, "Lost connection"), FaultKind.LOST),
        (pymysql.err.InterfaceError(0, ""), FaultKind.LOST),
        (peewee.InterfaceError("Cannot rollback"), FaultKind.LOST),
        (OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)), FaultKind.FULL),
        (ConnectionResetError(errno.ECONNRESET, "reset"), FaultKind.LOST),
        (OverflowError("int too large"), FaultKind.REFUSED),
        (KeyError("our own"), FaultKind.REFUSED),
    ],
)
def test_explains_what_an_error_means(error, fault):
    assert fault_of(error) is fault
    assert fault_of(peewee.OperationalError(error, *error.args)) is fault


def test_reports_a_full_disk_and_one_line_of_what_the_driver_reported():
    full = storage_error(FaultKind.FULL, "x.sqlite", OSError("said"))
    assert isinstance(full, StorageFull)
    assert "x.sqlite (said)" in full.detail
    assert type(storage_error(FaultKind.BUSY, "x", OSError("said"))) is StorageUnavailable
    assert first_line(psycopg.OperationalError("first\nsecond")) == "first"
    assert first_line(pymysql.err.OperationalError(1114, "full")) == "full"
    assert first_line(KeyError()) == "KeyError"
