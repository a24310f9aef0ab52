"""When a monitor takes its broker for lost, for back or for full."""

import gevent
import pytest
from gevent.event import Event

from cyme.brokers import monitors
from cyme.brokers.monitor import ATTEMPTS, FULL_FOR_S, RETRY_S_MAX, BrokerMonitor, PolledNodes
from cyme.errors import DeadlineExceeded, Overloaded, still_loading
from cyme.models.records import Broker
from cyme.store.journal.log import Journal
from tests.adapters.redis import REDIS
from tests.support import FakeControls, FakeWorkers


@pytest.fixture
def controls(clock):
    return FakeControls(FakeWorkers(clock))


@pytest.fixture
def monitor(controls, clock):
    return BrokerMonitor(
        REDIS,
        controls.control(REDIS),
        clock=clock,
        journal=Journal(clock),
        interval_s=1.0,
        stretch=lambda: 1.0,
        on_status_update=lambda: None,
    )


def poll(monitor):
    monitor.clock.advance(RETRY_S_MAX + 1)
    monitor._poll_if_due()
    return monitor.view


def test_a_broker_is_lost_only_after_several_failed_polls(monitor, controls):
    poll(monitor)
    controls.down.add(REDIS.url)
    assert [poll(monitor).up for _ in range(ATTEMPTS)] == [True] * (ATTEMPTS - 1) + [False]


@pytest.mark.parametrize("down", [set(), {REDIS.url}], ids=["up", "down"])
def test_a_state_dates_from_the_first_poll_that_found_it(monitor, controls, down):
    controls.down = down
    assert poll(monitor).since == poll(monitor).since


def test_a_serializer_that_loads_is_no_outage_and_no_missed_poll(monitor, controls):
    def load(call):
        if call[1:]:
            raise still_loading("It has to serialize")

    controls.on_call = load
    monitor.set_polled(PolledNodes(nodes=("w1@b1",)))
    assert (poll(monitor).up, monitor.take_answers()) == (True, {})


def test_a_broker_is_full_while_it_refuses_connections_and_a_worker_is_silent(monitor, controls):
    controls.is_full = True
    monitor.set_polled(PolledNodes(nodes=("w1@b1",)))
    assert [poll(monitor).is_full for _ in range(2)] == [False, True]
    controls.is_full = False
    monitor.clock.advance(FULL_FOR_S)
    assert not poll(monitor).is_full


def test_a_call_whose_turn_does_not_come_is_not_made(monitor, controls):
    has_begun = Event()
    controls.on_call = lambda _call: has_begun.set() or Event().wait()
    polling = gevent.spawn(poll, monitor)
    has_begun.wait()
    controls.on_call = None
    try:
        with pytest.raises(DeadlineExceeded, match="too busy"):
            monitor.return_tasks(None, timeout_s=0.001)
    finally:
        polling.kill()


def test_a_branch_uses_a_bounded_number_of_brokers(controls, clock, monkeypatch):
    monkeypatch.setattr(monitors, "BROKERS_MAX", 1)
    brokers = monitors.Brokers(controls.control, clock, Journal(clock))
    try:
        brokers.monitor_of(REDIS)
        with pytest.raises(Overloaded, match="already uses 1 brokers"):
            brokers.monitor_of(Broker("redis://127.0.0.1:1/1"))
    finally:
        brokers.stop(60)
