import pytest

from cyme.inside.worker.outbox import addition, backlog, outbox, sender


@pytest.fixture(autouse=True)
def _no_thread_and_no_real_time(clock, threads, monkeypatch):
    monkeypatch.setattr(sender, "native", threads.native)
    for module in (addition, backlog, outbox, sender):
        monkeypatch.setattr(module, "time", clock)
