"""Brokers and workers are asked only where their answers can change a figure."""

from cyme.brokers.interfaces import Inspections, QueueStatus
from cyme.models.task_events import WorkerEvent
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.queues.queue_poller import BrokerQueuePoller
from cyme.watching.queues.reserved_counter import SILENT_S, ReservedCounter
from tests.controller.house import BROKER
from tests.doubles import double
from tests.support import WALL_S, FakeClock
from tests.watching.collecting.collecting import task_event
from tests.watching.collecting.probes import FakeProbes
from tests.watching.queues.test_queues import Watched

QUEUES = frozenset({"q"})


def poller_of(probes):
    return BrokerQueuePoller(
        BROKER,
        probes.probe(BROKER),
        clock=FakeClock(),
        consumption=lambda _: {},
        reserved=lambda _: {},
    )


def test_only_queues_with_messages_are_filled():
    probes = FakeProbes()
    probes.statuses["mails"] = QueueStatus(depth=3)
    assert poller_of(probes).filled(["mails", "orders"], timeout_s=5) == {"mails"}


def test_a_poll_without_queues_asks_no_broker():
    probes = FakeProbes()
    poller_of(probes).poll()
    assert probes.looks == []


def test_a_broker_without_queues_is_not_opened():
    house = Watched()
    house.declare()
    house.watch.judge()
    house.watch.stop(1.0)
    house.stop()
    assert house.probes.opened == []


def test_a_silent_worker_is_asked_again_only_after_a_pause():
    clock = FakeClock()
    inspections = double(Inspections, **{"reserved.return_value": {}})
    counter = ReservedCounter(BROKER, inspections, clock)
    calls = []
    for pause_s in (0, 1, SILENT_S):
        clock.advance(pause_s)
        counter.count({"w1@b1": QUEUES}, TaskLedger())
        calls.append(inspections.reserved.call_count)
    assert calls == [1, 1, 2]


def test_only_a_worker_whose_events_show_that_it_is_idle_is_not_asked():
    ledger = TaskLedger()
    for node in ("busy", "idle"):
        ledger.take(task_event("succeeded", node, node=node), WALL_S)
    for node, active in (("busy", 1), ("mute", 1), ("mute", 0)):
        ledger.take(WorkerEvent(node, WALL_S, online=True, active=active), WALL_S)
    inspections = double(Inspections, **{"reserved.return_value": {}})
    workers = dict.fromkeys(("busy", "idle", "mute"), QUEUES)
    ReservedCounter(BROKER, inspections, FakeClock()).count(workers, ledger)
    assert inspections.reserved.call_args.args[1] == ["busy", "mute"]
