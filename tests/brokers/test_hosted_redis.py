"""A hosted Redis blocks commands, and charges for connections and for traffic."""

import json
import os
import signal
from contextlib import ExitStack, closing

import gevent
import pytest
import redis

from cyme.brokers.connection import connections, redis_pauses
from cyme.brokers.connection.connections import take_refused_logins
from cyme.brokers.connection.redis_lists import MESSAGE_BYTES_MAX
from cyme.brokers.control import inspection
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.control.inspection import CeleryInspections
from cyme.brokers.interfaces import QueueStatus
from cyme.brokers.queues.namespaces import identify_namespaces
from cyme.brokers.queues.probe import KombuProbe
from cyme.errors import BrokerUnavailable
from cyme.models.inspection import StraySearch
from cyme.models.records import Broker
from tests.own_servers import answers, free_port, redis_server
from tests.proxy import FreezingProxy
from tests.redis_scripts import recorded_commands, undeclared_keys
from tests.waiting import eventually

pytestmark = pytest.mark.redis

T = 5.0
SEARCH = StraySearch(known=frozenset({"orders"}), queues=("orders",), guesses=(), virtual_hosts=())


def message(ballast=""):
    headers = {"task": "pay", "cyme_sent_at": 1000.0}
    return json.dumps({"body": ballast, "headers": headers, "properties": {}})


@pytest.fixture
def start(tmp_path):
    """Yield a function that starts a server without some commands, and returns it and a client."""

    def start_server(*blocked):
        port = free_port()
        options = [word for name in blocked for word in ("--rename-command", name, "")]
        stack.enter_context(redis_server(tmp_path, *options, port=port))
        client = stack.enter_context(redis.Redis("127.0.0.1", port, retry=None))
        eventually(lambda: answers(client))
        return Broker(f"redis://127.0.0.1:{port}/0"), client

    with ExitStack() as stack:
        yield start_server


def test_needs_neither_client_nor_config_nor_info(start):
    broker, client = start("CLIENT", "CONFIG", "INFO")
    with closing(CeleryControl(broker, "b1")) as control:
        assert control.poll([], with_limits=False, timeout_s=T) == {}
    inspections = CeleryInspections("b1")
    assert not inspections.inspect(broker, [], timeout_s=T).failure
    client.lpush("orders", message())
    client.move("orders", 1)
    (stray,) = inspections.strays(broker, SEARCH, timeout_s=T)
    assert (stray.task, stray.location) == ("pay", "database 1 of the same server")
    alias, other = Broker(broker.url.replace("127.0.0.1", "localhost")), start("INFO")[0]
    ids = identify_namespaces("b1", [broker, other, alias])
    assert ids[broker] == ids[alias] != ids[other]


def test_tracking_that_tracks_nothing_is_named(start, monkeypatch):
    broker, _ = start()
    assert CeleryInspections("b1").fetch_refusal(broker, timeout_s=T) == ""
    send = redis.Connection.send_command

    def opt_in(connection, *words, **options):
        send(connection, *["OPTIN" if it == "NOLOOP" else it for it in words], **options)

    monkeypatch.setattr(redis.Connection, "send_command", opt_in)
    assert "no notification" in CeleryInspections("b1").fetch_refusal(broker, timeout_s=T)


def test_each_part_has_one_named_connection_also_after_a_silent_worker(start):
    broker, client = start()

    def names():
        return sorted(each["name"] for each in client.client_list() if each["name"])

    with (
        closing(CeleryControl(broker, "b1")) as control,
        closing(KombuProbe(broker, "b1")) as probe,
    ):
        probe.poll(["orders"], timeout_s=T)
        client.config_set("maxclients", 3)
        for _ in range(3):  # the next poll is sent while the last one's read still blocks
            assert control.poll(["nobody@nowhere"], with_limits=False, timeout_s=0.05) == {}
        assert control.server(timeout_s=T)
        control.poll([], with_limits=False, timeout_s=T)
        eventually(lambda: names() == ["cyme-b1", "cyme-b1-queues"], 1)
    eventually(lambda: not names())


@pytest.mark.parametrize("blocked", [(), ("MEMORY",)])
def test_a_large_message_is_not_sent_to_the_branch(start, blocked):
    broker, client = start(*blocked)
    for queue in ("orders", "stray"):
        client.lpush(queue, message("x" * 4 * MESSAGE_BYTES_MAX))
    with closing(KombuProbe(broker, "b1")) as probe:
        assert probe.poll(["orders"], timeout_s=T) == {"orders": QueueStatus(depth=1)}
    CeleryInspections("b1").strays(broker, SEARCH, timeout_s=T)
    assert client.info("stats")["total_net_output_bytes"] < MESSAGE_BYTES_MAX
    assert ("cmdstat_lrange" in client.info("commandstats")) == bool(blocked)


def test_the_age_of_a_queue_is_known_without_scripts(start):
    broker, client = start("EVAL")
    client.lpush("orders", message())
    with closing(KombuProbe(broker, "b1")) as probe:
        assert probe.poll(["orders"], timeout_s=T)["orders"].oldest_at == 1000.0


def test_a_refused_login_is_noted_and_an_outage_is_not(start):
    url = start()[0].url.replace("//", "//shop:wrong@")
    take_refused_logins()
    for each in (url, f"redis://127.0.0.1:{free_port()}/0"):
        with pytest.raises(BrokerUnavailable):
            KombuProbe(Broker(each), "b1").poll(["orders"], timeout_s=T)
    assert (take_refused_logins(), take_refused_logins()) == ([url], [])


@pytest.mark.parametrize("blocked", [(), ("INFO",)])
def test_an_open_connection_learns_that_others_are_refused(start, blocked):
    broker, client = start(*blocked)
    with closing(CeleryControl(broker, "b1")) as control:
        control.poll([], with_limits=False, timeout_s=T)
        assert not control.refuses_connections(timeout_s=T)
        client.config_set("maxclients", 2)
        assert not answers(redis.Redis.from_url(broker.url, retry=None))
        assert control.refuses_connections(timeout_s=T)
        client.config_set("maxclients", 20)
        assert not control.refuses_connections(timeout_s=T)


def test_empty_queues_cost_next_to_nothing(start):
    broker, client = start()
    queues = [f"q{number}" for number in range(100)]
    with closing(KombuProbe(broker, "b1")) as probe:
        probe.poll(queues, timeout_s=T)
        client.lpush("q77\x06\x163", message())
        with recorded_commands(broker.url) as commands:
            statuses = probe.poll(queues, timeout_s=T)
    assert {name: each.depth for name, each in statuses.items()} == dict.fromkeys(queues, 0) | {
        "q77": 1
    }
    assert len(commands) < 50
    assert not undeclared_keys(broker.url, commands)


def test_the_questions_of_a_diagnosis_need_one_connection(start, monkeypatch):
    monkeypatch.setattr(inspection, "GIVE_WAY_S", T)
    (broker, client), asks = start(), CeleryInspections("b1")
    client.config_set("maxclients", 2)
    questions = [
        gevent.spawn(asks.strays, broker, SEARCH, timeout_s=T),
        gevent.spawn(asks.reserved, broker, ["silent"], with_rate_limits=False, timeout_s=0.5),
        gevent.spawn(asks.inspect, broker, ["silent"], timeout_s=0.5),
    ]
    gevent.joinall(questions, timeout=3 * T, raise_error=True)
    assert not questions[-1].value.failure
    assert client.info("stats")["rejected_connections"] == 0


def test_connections_do_not_pile_up_at_a_redis_that_stands_still(start, monkeypatch):
    monkeypatch.setattr(connections, "REDIS_TIMEOUT_S", 0.2)
    broker, client = start()
    before = client.info()
    os.kill(before["process_id"], signal.SIGSTOP)
    try:
        for timeout_s in (T, 0, T, T):
            with pytest.raises(BrokerUnavailable):
                KombuProbe(broker, "b1").poll(["orders"], timeout_s=timeout_s)
    finally:
        os.kill(before["process_id"], signal.SIGCONT)
    monkeypatch.undo()
    with closing(KombuProbe(broker, "b1")) as probe:
        assert probe.poll(["orders"], timeout_s=T)
    # One has timed out, one has waited, and one works.
    assert client.info()["total_connections_received"] == before["total_connections_received"] + 3


def test_a_dead_connection_does_not_hide_the_end_of_a_pause(start, monkeypatch):
    monkeypatch.setattr(connections, "REDIS_TIMEOUT_S", 0.2)
    monkeypatch.setattr(redis_pauses, "PAUSE_WAIT_S", 1)
    proxy = FreezingProxy(start()[0].url)

    def is_reached():
        return not CeleryInspections("b1").inspect(Broker(proxy.url), [], timeout_s=T).failure

    with ExitStack() as stack:
        proxy.start()
        stack.callback(proxy.stop)
        proxy.freeze()
        assert not is_reached()
        proxy.forget()
        proxy.thaw()
        eventually(is_reached)
