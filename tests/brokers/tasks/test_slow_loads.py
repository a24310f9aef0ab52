"""A load that ends late in a request leaves the application loaded, and the request can repeat."""

import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from cyme.errors import AWAIT_LOAD, BrokerUnavailable

SHOP = """
from celery import Celery
with open("loads", "a") as file: file.write("x")
app = Celery("shop", broker="memory://")
"""


@pytest.mark.long
def test_beat_is_not_read_in_the_little_time_that_a_load_has_left(load, monkeypatch):
    shop = load(SHOP)
    loads = Path(shop._source.workdir, "loads")
    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + 500 * loads.exists())
    monkeypatch.setattr("cyme.brokers.tasks.application.time", clock)
    how = {"is_new": True, "is_dry_run": True, "timeout_s": 600}
    with pytest.raises(BrokerUnavailable) as refusal:
        shop.beat_schedule("", **how)
    assert refusal.value.suggests(AWAIT_LOAD)
    shop.beat_schedule("", **how)
    assert loads.read_text() == "x"
