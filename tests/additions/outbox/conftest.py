import _thread
import threading

import pytest

from cyme.inside.worker.outbox import addition, backlog, outbox, sender
from tests.doubles import double


@pytest.fixture(autouse=True)
def _no_thread_and_no_real_time(clock, threads, monkeypatch):
    def start(*arguments):
        threads.start_new_thread(*arguments)  # a test may replace it

    native_thread = double(_thread, start_new_thread=start, allocate_lock=_thread.allocate_lock)
    monkeypatch.setattr(sender, "_thread", native_thread)
    monkeypatch.setattr(sender, "native", lambda *_: threading.RLock)
    for module in (addition, backlog, outbox, sender):
        monkeypatch.setattr(module, "time", clock)
