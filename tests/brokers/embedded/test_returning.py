"""A server that was lost comes back with its data, at its address or at another that it reports."""

import threading

import psutil
import redis

from cyme.brokers.embedded import broker
from cyme.brokers.embedded.directory import BrokerDirectory
from tests.brokers.embedded.servers import TIMEOUT_S, ensured, kill, listen


def test_comes_back_after_a_kill_with_all_its_data_at_the_same_url(make):
    embedded = make()
    before = ensured(embedded)
    client = redis.Redis.from_url(before.broker.url, socket_timeout=60)
    client.eval("for i = 1, 50000 do redis.call('set', 'key' .. i, i) end", 0)
    kill(before)
    after = ensured(embedded)
    assert after.started
    assert after.pid != before.pid
    assert (after.broker, after.result_backend) == (before.broker, before.result_backend)
    assert redis.Redis.from_url(after.broker.url).dbsize() == 50_000


def test_moves_when_its_port_was_taken_and_informs_late_branches_of_every_move(make, monkeypatch):
    monkeypatch.setattr(broker, "PORT_PATIENCE_S", 0.1)
    services = [ensured(make())]
    redis.Redis.from_url(services[0].broker.url).set("key", "value")
    for _ in range(2):
        kill(services[-1])
        with listen(services[-1].broker.port):
            services.append(ensured(make()))
    late = ensured(make())
    assert late.broker == services[2].broker
    assert late.former == (services[0].broker, services[1].broker)
    assert len({each.broker.port for each in services}) == 3
    assert len({each.broker.password for each in services}) == 3
    assert redis.Redis.from_url(late.broker.url).get("key") == b"value"


def test_waits_for_a_port_that_is_taken_for_a_moment(make):
    embedded = make()
    before = ensured(embedded)
    kill(before)
    taker = listen(before.broker.port)
    release = threading.Timer(0.2, taker.close)
    release.start()
    assert ensured(embedded).broker == before.broker
    release.join()


def test_replaces_a_damaged_rendezvous(make, tmp_path):
    before = ensured(make())
    redis.Redis.from_url(before.broker.url).set("key", "value")
    (tmp_path / "state" / "main" / "broker.json").write_bytes(b'{"port": "nonsense"')
    after = ensured(make())
    assert after.started
    assert not psutil.pid_exists(before.pid) or psutil.Process(before.pid).status() == "zombie"
    assert redis.Redis.from_url(after.broker.url).get("key") == b"value"


def test_starts_beside_a_stranger_that_answers_on_its_port(make, monkeypatch):
    monkeypatch.setattr(broker, "PORT_PATIENCE_S", 0.1)
    one = make("one")
    ensured(one)
    one.stop(TIMEOUT_S)
    two = ensured(make("two"))
    directory = BrokerDirectory(one.status().directory)
    rendezvous = directory.rendezvous()
    # As if the server of the other cluster had taken the port after a reboot.
    directory.settle(type(rendezvous)(two.broker.port, rendezvous.password, rendezvous.program))
    after = ensured(one)
    assert after.pid != two.pid
    assert after.broker.port != two.broker.port
