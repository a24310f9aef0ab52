import sqlite3

import pytest

from cyme.base.runtime.sqlite_library import PARAMETERS_MAX
from cyme.watching.history.writer import HistoryWriter
from tests.watching.history import tasks


@pytest.fixture(autouse=True)
def _old_limit(monkeypatch):
    """Allow a statement only as many parameters as the oldest supported SQLite does."""
    connect = sqlite3.connect

    def limited(*arguments, **options):
        db = connect(*arguments, **options)
        db.setlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER, PARAMETERS_MAX)
        return db

    monkeypatch.setattr(sqlite3, "connect", limited)


@pytest.fixture(autouse=True)
def _closed_writers(monkeypatch):
    """Close the writers of a test. Otherwise their files stay open until a garbage collection."""
    writers = []

    def noted(*arguments, **options):
        writers.append(HistoryWriter(*arguments, **options))
        return writers[-1]

    monkeypatch.setattr(tasks, "HistoryWriter", noted)
    yield
    for each in writers:
        each.close()
