"""The brokers in use: each watched once, as long as it is used, however much is asked of it."""

from functools import partial

import gevent
import pytest
from gevent.event import Event

from cyme.branch.system_clock import SystemClock
from cyme.brokers import monitor as module
from cyme.brokers.connection.serializers import by_stock_serializer
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.monitor import RETRY_S_MAX
from cyme.brokers.monitors import BROKERS_MAX, IDLE_CLOSE_S, REPLACED_CLOSE_S, Brokers
from cyme.errors import BrokerUnavailable, DeadlineExceeded, FailureKind, Overloaded
from cyme.models.records import Broker
from cyme.store.journal.log import Journal
from cyme.values import replace
from tests.hosting.supervisor.world import BROKER, INTERVAL_S, OTHER_BROKER, World
from tests.support import FakeClock, FakeControls, FakeWorkers
from tests.waiting import eventually


class CountedControls(FakeControls):
    """Remembers every control that it made."""

    def __init__(self):
        super().__init__(FakeWorkers(FakeClock()))
        self.made = []

    def control(self, broker):
        self.made.append(super().control(broker))
        return self.made[-1]


class SlowWorkers(CountedControls):
    """Workers whose statistics take their time."""

    def __init__(self, stats_s):
        super().__init__()
        self.on_call = lambda call: gevent.sleep(stats_s) if call[0] == "stats" else None


@pytest.fixture
def controls():
    return CountedControls()


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def brokers(controls, clock):
    brokers = Brokers(controls.control, clock, Journal(clock), interval_s=INTERVAL_S)
    yield brokers
    brokers.stop(5)


def numbered(number):
    return Broker(f"redis://127.0.0.1:6379/{number}")


def has_polled(controls, count):
    return len(controls.calls_of("poll")) == count


def urls(brokers):
    return {broker.url for broker, _ in brokers.views()}


@pytest.mark.redis
def test_an_application_that_loads_its_serializer_is_no_outage_and_no_missed_poll(redis_url):
    loaded, clock = Event(), SystemClock()

    def serialize(body, broker):
        loaded.wait()
        return by_stock_serializer(body, broker)

    control_of = partial(CeleryControl, branch_id="b", serialize=serialize)
    brokers, broker = Brokers(control_of, clock, Journal(clock), interval_s=0.1), Broker(redis_url)
    try:
        monitor = brokers.monitor_of(broker)
        monitor.set_polled(module.PolledNodes(nodes=("w@b",)))
        eventually(lambda: monitor.view.up is not None, 30)
        assert (monitor.view.up, brokers.take_answers()) == (True, {})
        loaded.set()
        eventually(brokers.take_answers, 30)
    finally:
        brokers.stop(5)


# --- as long as they are used --------------------------------------------------------------------


def test_a_broker_is_left_when_its_last_instance_is_gone():
    world = World()
    world.put("w1")
    world.put("w2", broker=OTHER_BROKER)
    world.pass_time(10)
    assert urls(world.brokers) == {BROKER.url, OTHER_BROKER.url}
    world.delete("w2")
    world.pass_time(IDLE_CLOSE_S + 40)
    world.brokers.leave_idle()
    assert urls(world.brokers) == {BROKER.url}
    world.close()


def test_a_broker_that_nobody_uses_is_left_unless_it_is_kept(brokers, controls, clock):
    brokers.monitor_of(OTHER_BROKER)
    brokers.keep(BROKER)
    clock.advance(IDLE_CLOSE_S + 1)
    brokers.leave_idle()
    assert urls(brokers) == {BROKER.url}
    eventually(lambda: controls.made[0].closed)


def test_a_kept_broker_has_no_second_monitor_beside_that_of_an_application(brokers, clock):
    with_options = replace(BROKER, options=replace(BROKER.options, transport="{'sep': ':'}"))
    monitors = [brokers.keep(BROKER), brokers.monitor_of(with_options)]
    eventually(lambda: all(each.view.up for each in monitors))
    clock.advance(REPLACED_CLOSE_S + 1)
    brokers.leave_idle()
    assert [each.broker for each in brokers.monitors()] == [with_options]
    clock.advance(IDLE_CLOSE_S + 1)
    brokers.leave_idle()
    assert [each.broker for each in brokers.monitors()] == [BROKER]


def test_a_refused_login_is_left_soon_when_another_one_has_replaced_it(brokers, controls, clock):
    old, new = (Broker(f"redis://shop:{each}@127.0.0.1/0") for each in ("old", "new"))
    controls.down |= {old.url, OTHER_BROKER.url}
    watches = [brokers.monitor_of(each) for each in (old, new, OTHER_BROKER)]
    eventually(lambda: [each.view.up for each in watches] == [False, True, False])
    clock.advance(REPLACED_CLOSE_S + 1)
    brokers.leave_idle()
    assert urls(brokers) == {new.url, OTHER_BROKER.url}


def test_idle_brokers_make_room_for_one_that_many_ask_for(brokers, controls, clock):
    for number in range(BROKERS_MAX):
        brokers.monitor_of(numbered(number))
    with pytest.raises(Overloaded):
        brokers.monitor_of(BROKER)
    gevent.sleep(0)  # the watches are under way, so that ending them takes a turn
    clock.advance(IDLE_CLOSE_S + 1)
    controls.made.clear()
    asking = [gevent.spawn(brokers.monitor_of, BROKER) for _ in range(3)]
    gevent.joinall(asking, raise_error=True, timeout=5)
    assert len(controls.made) == 1
    assert urls(brokers) == {BROKER.url}


def test_what_is_counted_by_several_logins_of_a_broker_is_reported_together(brokers, controls):
    right, wrong, other = (Broker(f"redis://{it}@h:1/0") for it in (":a", ":b", ":c"))
    controls.down |= {wrong.url, other.url}
    for broker in (wrong, right, other):
        brokers.monitor_of(broker)
    eventually(lambda: brokers.measures()["redis://h:1/0"].failures == 2)
    eventually(lambda: brokers.measures()["redis://h:1/0"].is_up is True)
    assert brokers.measures()["redis://h:1/0"].polls == 3


# --- up or away ----------------------------------------------------------------------------------


def test_one_poll_that_failed_is_no_broker_that_is_away(brokers, controls, clock):
    watch = brokers.monitor_of(BROKER)
    eventually(lambda: watch.view.up)
    failures = [BrokerUnavailable("It closed the connection.")]

    def fail_once(_):
        if failures:
            raise failures.pop()

    controls.on_call = fail_once
    clock.advance(INTERVAL_S)
    watch.wake()
    eventually(lambda: watch.measures.failures == 1 and watch.measures.polls == 3)
    assert (watch.view.up, watch.view.revived) == (True, False)


def test_a_call_that_failed_has_the_broker_asked_at_once(brokers, controls):
    watch = brokers.monitor_of(BROKER)
    eventually(lambda: watch.view.up)
    controls.down.add(BROKER.url)
    with pytest.raises(BrokerUnavailable), gevent.Timeout(5):
        brokers.control(BROKER).stats("w1@branch1", timeout_s=5)
    eventually(lambda: watch.view.up is False)


# --- however much is asked of them ---------------------------------------------------------------


def test_a_poll_that_is_asked_for_during_another_one_comes_after_it(brokers, controls):
    watch = brokers.monitor_of(BROKER)
    eventually(lambda: watch.view.up)
    controls.on_call = lambda _: has_polled(controls, 2) and watch.poll_soon()
    watch.poll_soon()
    eventually(partial(has_polled, controls, 3))


def test_workers_are_polled_while_calls_without_end_wait():
    clock = SystemClock()
    controls = SlowWorkers(stats_s=0.02)
    brokers = Brokers(controls.control, clock, Journal(clock), interval_s=0.1)
    control = brokers.control(BROKER)
    asking = [gevent.spawn(_ask_for_ever, control) for _ in range(5)]
    try:
        eventually(lambda: len(controls.calls_of("poll")) > 3)
    finally:
        gevent.killall(asking)
        brokers.stop(5)


def test_calls_are_made_though_every_poll_takes_longer_than_an_interval():
    clock = SystemClock()
    controls = CountedControls()
    controls.on_call = lambda call: gevent.sleep(0.03 if call[0] == "poll" else 0.001)
    brokers = Brokers(controls.control, clock, Journal(clock), interval_s=0.01)
    control = brokers.control(BROKER)
    eventually(lambda: len(controls.calls_of("poll")) > 3)
    asking = [gevent.spawn(_ask_for_ever, control) for _ in range(3)]
    try:
        eventually(lambda: len(controls.calls_of("stats")) > 3)
    finally:
        gevent.killall(asking)
        brokers.stop(5)


def test_calls_are_made_while_a_broker_is_away_and_asked_seldom(brokers, controls, clock):
    controls.down.add(BROKER.url)
    control = brokers.control(BROKER)
    # The pauses between two polls grow beyond an interval.
    polls = 0
    while polls < 6:
        clock.advance(RETRY_S_MAX)
        brokers.monitor_of(BROKER).wake()
        polls += 1
        eventually(partial(has_polled, controls, polls))
    clock.advance(RETRY_S_MAX - 1.0)
    with pytest.raises(BrokerUnavailable), gevent.Timeout(5):
        control.stats("w1@branch1", timeout_s=5)
    assert has_polled(controls, polls)


def _ask_for_ever(control):
    while True:
        with pytest.raises(DeadlineExceeded):
            control.stats("w1@branch1", timeout_s=5)


def test_a_call_whose_turn_does_not_come_is_not_made(monkeypatch):
    monkeypatch.setattr(module, "TURN_TIMEOUT_S", 0.0)
    clock = SystemClock()
    controls = SlowWorkers(stats_s=0.3)
    brokers = Brokers(controls.control, clock, Journal(clock), interval_s=60.0)
    control = brokers.control(BROKER)
    asking = gevent.spawn(_ask_for_ever, control)
    try:
        eventually(lambda: controls.calls_of("stats"))
        with pytest.raises(DeadlineExceeded, match="too busy"):
            control.held("w1@branch1", timeout_s=0.01)
        assert controls.calls_of("held") == []
    finally:
        asking.kill()
        brokers.stop(5)


def after_polls(monitor, clock, condition):
    def poll():
        clock.advance(INTERVAL_S)
        monitor.wake()
        return condition(monitor.view)

    eventually(poll)


def test_a_slow_broker_is_not_down_and_its_workers_get_time_to_return(brokers, controls, clock):
    def time_out(_call):
        raise BrokerUnavailable("It is slow.", reason="no answer", kind=FailureKind.SLOW)

    monitor = brokers.monitor_of(BROKER)
    eventually(lambda: monitor.view.up)
    controls.on_call = time_out
    after_polls(monitor, clock, lambda view: view.reason)
    assert monitor.view.up is None
    controls.on_call = None
    after_polls(monitor, clock, lambda view: view.up and view.revived)
    clock.advance(7.0)
    ((began_s, ended_s),) = brokers.outages_s(BROKER)
    assert began_s > ended_s >= 7.0
