"""A watch takes back the task events that it has switched on, at a RabbitMQ of its own."""

import pickle
from contextlib import ExitStack, suppress

import gevent
import pytest
from kombu import Connection
from kombu.pidbox import Mailbox

from cyme.brokers.connection.serializers import Serialized, read
from cyme.brokers.control import event_switch
from cyme.brokers.control.event_switch import RabbitEventSwitch
from cyme.models.records import Broker, BrokerOptions
from tests.launches import unique
from tests.own_servers import rabbitmq_server
from tests.support.clock import FakeClock
from tests.waiting import eventually

ON_A_SERVER = [pytest.mark.slow, pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(300)]


class Worker:
    """Obeys the two commands as Celery does, through Kombu's own mailbox."""

    def __init__(self, site, name, *, has_events=False, is_busy=False, serializer="json"):
        self.has_events = has_events
        self.commands = []
        self.is_busy = is_busy
        self._connection = site.stack.enter_context(Connection(site.broker.url))
        exchange = site.broker.options.control_exchange
        mailbox = Mailbox(exchange, type="fanout", accept=["json"], serializer=serializer)
        node = mailbox(self._connection).Node(name, channel=self._connection.channel())
        node.handlers.update(enable_events=self._enable, disable_events=self._disable)
        node.listen()
        site.stack.callback(gevent.spawn(self._listen).kill)

    def _listen(self):
        while True:
            eventually(lambda: not self.is_busy)
            with suppress(TimeoutError):
                self._connection.drain_events(timeout=0.05)

    def _enable(self, _state):
        answer = "task events already enabled" if self.has_events else "task events enabled"
        self.has_events = True
        self.commands.append("on")
        return {"ok": answer}

    def _disable(self, _state):
        self.has_events = False
        self.commands.append("off")


class Site:
    def __init__(self, url, control, stack):
        self.broker = Broker(url, options=BrokerOptions(control_exchange=unique("shop")))
        self.control = control
        self.stack = stack
        self.clock = FakeClock()

    def watch(self):
        switch = RabbitEventSwitch("test", self.clock)
        switch.start()
        self.stack.callback(switch.stop, 1.0)
        switch.turn_on(self.broker)
        eventually(lambda: switch._sent_at > 0)
        return switch


def holds(switch, *nodes):
    eventually(lambda: switch._held.keys() == set(nodes))


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    directory = tmp_path_factory.mktemp("rabbitmq")
    with rabbitmq_server(directory, "{channel_tick_interval,500}") as url_and_control:
        yield url_and_control


@pytest.fixture
def site(server):
    with ExitStack() as stack:
        yield Site(*server, stack)


class TestOnAServer:
    pytestmark = ON_A_SERVER

    def test_events_are_off_during_an_alarm_unless_their_owner_wants_them(self, site):
        plain = Worker(site, "plain@h", serializer="pickle")
        own = Worker(site, "own@h", has_events=True)
        switch = site.watch()
        reported = set()
        switch.follow(lambda _broker, nodes, _since: reported.update(nodes))
        holds(switch, "plain@h")
        site.control("set_vm_memory_high_watermark", "0.0001")
        try:
            eventually(lambda: not plain.has_events)
        finally:
            site.control("set_vm_memory_high_watermark", "0.9")
        eventually(lambda: plain.has_events)
        assert ("off" in own.commands, reported) == (False, {"plain@h"})

    def test_only_the_end_of_the_last_watch_switches_events_off(self, site):
        plain = Worker(site, "plain@h")
        first = site.watch()
        holds(first, "plain@h")
        second = site.watch()
        first.stop(1.0)
        holds(second, "plain@h")
        assert "off" not in plain.commands
        second.stop(1.0)
        eventually(lambda: not plain.has_events)

    def test_a_late_answer_counts_and_a_new_process_of_that_name_does_not(self, site):
        busy, restarted = Worker(site, "busy@h", is_busy=True), Worker(site, "restarted@h")
        switch = site.watch()
        holds(switch, "restarted@h")
        site.clock.advance(600.0)
        busy.is_busy = False
        holds(switch, "busy@h", "restarted@h")
        switch.note_age("busy@h", 700.0)
        switch.note_age("restarted@h", 5.0)
        holds(switch, "busy@h")
        switch.stop(1.0)
        eventually(lambda: not busy.has_events)
        assert restarted.has_events

    def test_a_consumer_timeout_costs_no_events(self, site):
        """The clock of the switch stands still, so it renews nothing in time."""
        set_timeout = "application:set_env(rabbit, consumer_timeout, {})."
        site.control("eval", set_timeout.format(3000))
        site.stack.callback(site.control, "eval", set_timeout.format(1_800_000))
        plain = Worker(site, "plain@h")
        switch = site.watch()
        holds(switch, "plain@h")
        first = switch._commands
        eventually(lambda: switch._commands not in {first, None}, 30)
        holds(switch, "plain@h")
        assert "off" not in plain.commands


@pytest.mark.parametrize("name", ["w@h", "celery@" + "long-name." * 5])
def test_an_answer_in_pickle_is_found_without_unpickling(name):
    def answers(text):
        body = pickle.dumps({name: {"ok": text}}, protocol=4)
        reply = Serialized(body, "application/x-python-serialize", "binary")
        return event_switch._answers_in(reply, read)

    assert answers("task events enabled") == {name: {"ok": "task events enabled"}}
    assert answers("task events already enabled") == {name: {}}


def test_each_worker_of_a_shared_name_gets_a_command_that_asks_for_no_reply():
    switch = RabbitEventSwitch("test", FakeClock())
    commands = switch._disabling(Broker("amqp://127.0.0.1:1//"), {"a@h": 1, "b@h": 2})
    body = {"method": "disable_events", "arguments": {}, "destination": ["a@h", "b@h"]}
    assert [read(each.message) for each in commands] == [body] * 2
