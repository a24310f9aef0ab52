"""Brokers that cannot do their part: ``cyme why`` names what they lack."""

import pytest
import redis
from celery import Celery

from tests.launches import APP_DIRECTORY
from tests.own_servers import free_port, rabbitmq_server, redis_server
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def comes_to(branch, subject, cause):
    """Wait until a cause is named first; return it in a sentence."""

    def summary():
        diagnosis = branch.get(f"/cluster/why/?subject={subject}")
        return (
            diagnosis["stuck"]
            and diagnosis["findings"][0]["cause"] == cause
            and diagnosis["summary"]
        )

    return eventually(summary, 60)


@pytest.mark.redis
@pytest.mark.long
def test_a_redis_that_is_full_takes_no_clients_or_is_away(start_branch, tmp_path):
    port = free_port()
    client = redis.Redis(port=port)
    with redis_server(tmp_path, port=port):
        assert eventually(client.ping)
        branch = start_branch("--broker", f"redis://127.0.0.1:{port}/0")
        branch.put("/shop/")
        branch.put("/shop/queues/orders/")
        client.config_set("maxmemory", 1)
        assert "memory" in comes_to(branch, "orders", "broker-full")
        client.config_set("maxmemory", 0)
        client.config_set("maxclients", 1)
        assert "connections" in comes_to(branch, "orders", "broker-full")
    assert "refused" in comes_to(branch, "orders", "broker-away")


@pytest.mark.soak
@pytest.mark.rabbitmq
def test_a_rabbitmq_that_takes_a_task_away_and_then_is_full(start_branch, tmp_path):
    impatient = ("{consumer_timeout,5000}", "{channel_tick_interval,1000}")
    with rabbitmq_server(tmp_path, *impatient) as (url, control):
        branch = start_branch("--broker", url)
        branch.put("/shop/", celery_app="stuck_app", workdir=str(APP_DIRECTORY), pool="threads")
        branch.put("/shop/queues/orders/")
        branch.put("/shop/instances/w1/", queues="orders")
        branch.running("shop", "w1")
        with Celery(broker=url, set_as_current=False) as celery:
            celery.send_task("late_nap", (3600,), queue="orders", ignore_result=True)
        assert "consumer_timeout" in comes_to(branch, "orders", "consumer-timeout")
        control("set_vm_memory_high_watermark", "absolute", "1")
        assert "memory" in comes_to(branch, "orders", "broker-full")
