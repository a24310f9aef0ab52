import _thread
import threading

import pytest
from celery import _state, signals
from celery.worker import state
from celery.worker.control import Panel
from celery.worker.request import Request
from kombu.transport import memory, virtual

from cyme.inside.worker import hooks, native_threads
from cyme.inside.worker.life import sleeping
from tests.additions.worker import Clock, Threads, Worker
from tests.doubles import double


@pytest.fixture
def clock(monkeypatch):
    """A clock on which the additions also sleep."""
    clock = Clock()
    event = double(threading.Event, wait=lambda seconds: clock.sleep(seconds))  # noqa: PLW0108
    monkeypatch.setattr(sleeping, "threading", double(threading, Event=lambda: event))
    return clock


@pytest.fixture
def threads():
    return Threads()


@pytest.fixture
def worker(monkeypatch):
    """A worker that has not started. All that it changes in Celery ends with the test."""

    def wrap(owner, name, wrapper, original=hooks._wrap):
        monkeypatch.setattr(owner, name, getattr(owner, name))
        return original(owner, name, wrapper)

    monkeypatch.setattr(hooks, "_wrap", wrap)
    # gevent has patched this process, and a usual worker has native threads.
    monkeypatch.setattr(native_threads, "_thread", double(_thread, start_new_thread=print))
    monkeypatch.setattr(Request, "send_event", Request.send_event)
    monkeypatch.setattr(Panel, "data", dict(Panel.data))
    monkeypatch.setattr(Panel, "meta", dict(Panel.meta))
    monkeypatch.setattr(memory.Channel, "queues", {})
    monkeypatch.setattr(memory.Transport, "global_state", virtual.BrokerState())
    every_signal = [each for each in vars(signals).values() if isinstance(each, signals.Signal)]
    for signal in every_signal:
        monkeypatch.setattr(signal, "receivers", [])
        signal.sender_receivers_cache.clear()
    worker = Worker()
    monkeypatch.setattr(_state._tls, "current_app", worker.app)
    monkeypatch.setattr(_state, "default_app", _state.default_app)
    yield worker
    worker.connection.release()
    state.reset_state()
    for signal in every_signal:
        signal.sender_receivers_cache.clear()
