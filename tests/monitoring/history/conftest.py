import pytest

from cyme.monitoring.history.writer import HistoryWriter
from tests.monitoring.history import tasks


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
