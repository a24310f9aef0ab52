"""Brokers that are distant or slow."""

from contextlib import closing

from cyme.brokers.connection import latency
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.control.inspection import CeleryInspections
from cyme.brokers.events.listeners import CeleryEventListener
from cyme.brokers.events.time_slices import TimeSlices
from cyme.errors import FailureKind
from cyme.models.records import EPOCH_STAMP, Broker, Queue
from tests.brokers.events.hearing import Hearing, Publisher


def test_a_broker_whose_events_arrive_is_at_worst_slow(url, proxy, monkeypatch):
    broker, hearing = Broker(proxy.url), Hearing()
    listener = CeleryEventListener("test", TimeSlices(), broker, hearing)
    listener.start()
    try:
        with closing(Publisher(url)) as publisher:
            publisher.publish_until(lambda: hearing.events)
    finally:
        listener.stop(5)
    proxy.freeze()
    for proof_s, kind in ((600.0, FailureKind.SLOW), (0.0, FailureKind.NO_ANSWER)):
        monkeypatch.setattr(latency, "EVENT_PROOF_S", proof_s)
        assert CeleryInspections("test").inspect(broker, [], timeout_s=0.1).failure.kind is kind


def test_the_checks_of_distant_queues_share_a_connection_and_their_results(proxy):
    proxy.delay_s = 0.02
    queues = [Queue(app="shop", name=f"distant{at}", stamp=EPOCH_STAMP) for at in range(3)]
    with closing(CeleryControl(Broker(proxy.url), "test")) as control:
        control.poll([], with_limits=False, timeout_s=10)
        before = proxy.connections
        for queue in queues:
            control.check_queue(queue, timeout_s=10)
        assert proxy.connections == before + 1
        proxy.cut()
        control.check_queue(queues[0], timeout_s=10)
