"""An application in memory, and the state of this process that a program may change."""

import os
import sys
from unittest.mock import patch

import pytest
from celery import Celery, _state, signals
from kombu import pools
from kombu.transport import memory, virtual


@pytest.fixture(autouse=True)
def _own_variables_and_arguments(monkeypatch):
    monkeypatch.setattr(sys, "argv", ["program"])
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "dont_write_bytecode", sys.dont_write_bytecode)
    with patch.dict(os.environ):
        for name in list(os.environ):
            if name.startswith(("CELERY_", "CYME_", "FLOWER_", "BROKER_", "DJANGO_")):
                del os.environ[name]
        yield


@pytest.fixture(autouse=True)
def audit_hooks(monkeypatch):
    """The hooks that a program adds. A real one could not be removed."""
    hooks = []
    monkeypatch.setattr(sys, "addaudithook", hooks.append)
    return hooks


@pytest.fixture
def app(monkeypatch):
    """It has the task ``shop.pay(order)``, and no signal has a receiver."""
    monkeypatch.setattr(memory.Channel, "queues", {})
    monkeypatch.setattr(memory.Transport, "global_state", virtual.BrokerState())
    monkeypatch.setattr(pools, "connections", pools.Connections(limit=10))
    monkeypatch.setattr(pools, "producers", pools.Producers(limit=10))
    every_signal = [each for each in vars(signals).values() if isinstance(each, signals.Signal)]
    for signal in every_signal:
        monkeypatch.setattr(signal, "receivers", [])
        signal.sender_receivers_cache.clear()
    app = Celery(broker="memory://", set_as_current=False, fixups=[])
    monkeypatch.setattr(_state._tls, "current_app", app)
    monkeypatch.setattr(_state, "default_app", _state.default_app)

    @app.task(name="shop.pay", shared=False)
    def pay(order):
        return order

    yield app
    for signal in every_signal:
        signal.sender_receivers_cache.clear()
