"""Real brokers report which of their names lead to one namespace."""

import pytest
from redis import Redis

from cyme.brokers.queues.namespaces import identify_namespaces
from cyme.models.records import Broker
from tests import servers
from tests.own_servers import answers, free_port, redis_server
from tests.waiting import eventually


def test_two_names_of_a_broker_are_one_namespace_and_a_silent_one_is_left_out(url, proxy):
    direct, proxied = Broker(url), Broker(proxy.url)
    away = Broker(f"{direct.scheme}://127.0.0.1:{free_port()}/0")
    ids = identify_namespaces("b1", [direct, away, proxied])
    assert ids.keys() == {direct, proxied}
    assert ids[direct] == ids[proxied]


@pytest.mark.long
@pytest.mark.rabbitmq
def test_two_virtual_hosts_of_rabbitmq_are_two_namespaces(rabbitmq_url):
    with servers.rabbitmq() as other:
        ids = identify_namespaces("b1", [Broker(rabbitmq_url), Broker(other)])
    assert len(set(ids.values())) == len({rabbitmq_url, other})


@pytest.mark.redis
def test_two_servers_of_redis_are_two_namespaces(redis_url, tmp_path):
    port = free_port()
    with redis_server(tmp_path, port=port), Redis(port=port) as client:
        eventually(lambda: answers(client))
        ids = identify_namespaces("b1", [Broker(redis_url), Broker(f"redis://127.0.0.1:{port}/0")])
    assert len(set(ids.values())) == 2
