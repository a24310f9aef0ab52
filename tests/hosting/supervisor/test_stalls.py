"""Workers that take nothing though messages wait are found and mended, and no others are asked."""

import pytest

from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.keys import broker_key
from cyme.controller.leaders.queue_plan import BrokerQueues
from cyme.errors import BrokerUnavailable, DeadlineExceeded
from cyme.hosting.supervisor.stalls import StallMonitor
from cyme.watching.queues.monitor import QueuePollers
from cyme.watching.queues.queue_poller import BrokerQueuePoller
from tests.hosting.supervisor.world import BROKER, running
from tests.support.brokers import FakeControl


class Depths:
    """Queues as a test says; ``cyme.brokers.interfaces.QueueProbe`` and what makes it."""

    def __init__(self):
        self.depths = {}
        self.is_away = False
        self.closed = 0

    def probe(self, _):
        return self

    def poll(self, queues, *, timeout_s):
        if self.is_away:
            raise BrokerUnavailable("It is away.")
        return {queue: QueueStatus(depth=self.depths.get(queue, 0)) for queue in queues}

    def purge(self, queue, *, count_max, timeout_s):
        raise NotImplementedError

    def close(self):
        self.closed += 1


@pytest.fixture
def depths():
    return Depths()


@pytest.fixture
def pollers():
    return QueuePollers()


@pytest.fixture
def watch(world, depths, pollers):
    running(world, "w1", "w2")
    world.pass_time(20)
    world.controls.calls.clear()
    watch = StallMonitor(
        consuming=world.supervisor.consuming,
        restart=world.supervisor.restart,
        can_start=lambda name: name != "broken",
        probe_of=depths.probe,
        pollers=pollers,
        brokers=world.brokers,
        records=world.records,
        journal=world.journal,
    )
    yield watch
    watch.stop(1.0)


def reasons(world):
    """What workers were told beside questions."""
    return [call for call in world.controls.calls if call[0].endswith("_consumer")]


def test_nobody_is_asked_where_nothing_waits(world, watch):
    for _ in range(3):
        watch.observe()
    assert not world.controls.calls_of("stats")


RENEWED = ("cancel_consumer", "add_consumer")


@pytest.mark.parametrize(
    ("seen", "done", "restarts"),
    [
        ([(7, 0)] * 6, RENEWED * 2, 1),
        ([(0, 0)] * 6, RENEWED * 2, 0),  # another consumer may be preferred to it
        ([(7, 0), (8, 0), (9, 0), (10, 0)], (), 0),
        ([(7, 1)] * 6, (), 0),
        ([(7, 0), (7, 0), (7, 0), (7, 1), (7, 0), (7, 0)], RENEWED * 2, 0),
        ([(7, 0), (7, 0), (7, 0), (8, 0), (8, 0)], RENEWED * 2, 0),
    ],
)
def test_a_worker_that_takes_nothing_gets_its_consumers_again_and_then_it_is_restarted(
    world, watch, depths, seen, done, restarts
):
    """At each look it has begun so many tasks, and holds so many."""
    depths.depths["dq.w1"] = 3
    for begun, held in seen:
        world.workers.of("w1").begun, world.workers.of("w1").held = begun, held
        watch.observe()
    node = world.workers.of("w1").launch.node
    assert reasons(world) == [(call, node, "dq.w1") for call in done]
    world.pass_time(10)
    assert world.workers.signalled == [("w1", "TERM")] * restarts
    assert world.kinds("w1").count("instance.stalled") == len(done) / 2 + restarts
    assert world.kinds("w2").count("instance.stalled") == 0


def test_a_worker_whose_code_does_not_load_is_not_restarted(world, watch, depths):
    running(world, "broken")
    world.pass_time(20)
    depths.depths["dq.broken"] = 3
    world.workers.of("broken").begun = 7
    for _ in range(6):
        watch.observe()
    world.pass_time(10)
    assert (world.kinds("broken").count("instance.stalled"), world.workers.signalled) == (2, [])


def test_a_worker_that_does_not_answer_is_sent_no_command(world, watch, depths):
    depths.depths["dq.w1"] = 3
    world.workers.of("w1").answers = False
    for _ in range(5):
        watch.observe()
    assert reasons(world) == []


def test_a_broker_that_is_away_reports_no_queue(world, watch, depths):
    depths.depths["dq.w1"] = 3
    depths.is_away = True
    for _ in range(5):
        watch.observe()
    assert not world.controls.calls_of("stats")


def test_no_connection_stays_open_between_two_checks(watch, depths):
    watch.observe()
    assert depths.closed == 1
    depths.is_away = True
    watch.observe()
    assert depths.closed == 2


def test_a_consumer_is_added_again_though_the_answer_to_its_cancelling_is_late(
    world, watch, depths, monkeypatch
):
    cancel = FakeControl.cancel_consumer

    def cancel_late(*arguments, **named):
        cancel(*arguments, **named)
        raise DeadlineExceeded("The worker did not answer.")

    monkeypatch.setattr(FakeControl, "cancel_consumer", cancel_late)
    depths.depths["dq.w1"] = 3
    for _ in range(3):
        watch.observe()
    assert [call[0] for call in reasons(world)] == list(RENEWED)
    assert "dq.w1" in world.workers.of("w1").queues


def test_the_check_uses_the_connection_and_the_figures_of_a_poller(world, watch, depths, pollers):
    depths.is_away, polled = True, Depths()
    poller = pollers.by_access[broker_key(BROKER), BROKER.options] = BrokerQueuePoller(
        BROKER, polled, clock=world.clock, consumption=lambda _: {}, reserved=lambda _: {}
    )
    poller.plan(BrokerQueues(queues={"dq.w1": ("shop",)}, consumers={}))
    poller.poll()
    polled.depths = {"dq.w1": 1, "dq.w2": 1}
    for stalled in (["w2"], ["w1", "w2"]):
        for _ in range(3):
            watch.observe()
        assert [it for it in ("w1", "w2") if "instance.stalled" in world.kinds(it)] == stalled
        poller.poll()
    assert not polled.closed
