"""The results that a watch keeps in memory have bounds."""

import pytest

from cyme.brokers.tasks import memory_results
from cyme.brokers.tasks.memory_results import MemoryResults
from cyme.errors import TooLarge


def test_the_oldest_result_gives_way_and_the_others_expire(monkeypatch):
    monkeypatch.setattr(memory_results, "RESULTS_BYTES_MAX", 8)
    results = MemoryResults()
    for task_id, expires_at in (("a", 30.0), ("b", 10.0), ("c", 20.0), ("c", 20.0)):
        results.keep_result(task_id, b"1234", expires_at)
    with pytest.raises(TooLarge):
        results.keep_result("d", b"123456789", 30.0)
    assert [results.fetch_result(each) for each in "abcd"] == [None, b"1234", b"1234", None]
    assert (results.prune_results(15.0), results.fetch_result("b")) == (1, None)
