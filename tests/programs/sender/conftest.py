"""The state of the sender's modules ends with each test."""

import sys

import pytest

from cyme.inside.programs.sender import beat_hooks, broker, logins


@pytest.fixture(autouse=True)
def _new_sender(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)  # beat's file is read from there
    monkeypatch.setattr(beat_hooks, "_called", [])
    for name in ("_connections", "_readings", "_released"):
        monkeypatch.setattr(broker, name, {})
    monkeypatch.delitem(sys.modules, "django.db", raising=False)
    yield
    logins._failure_of_reading.cache_clear()
