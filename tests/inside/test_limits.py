"""Real workers keep a limit together, with no branch, on each broker and with each pool."""

import os
import signal

import pytest
import redis
from celery import chain

from cyme.inside.worker.limits.permits import NEW_SESSION_DELAY_S
from tests.inside.limited_shop import opened
from tests.system.marks import BROKERS, RABBITMQ, REDIS
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]


@pytest.fixture(params=BROKERS)
def url(request):
    return request.getfixturevalue(f"{request.param}_url")


@pytest.mark.soak
def test_workers_of_all_pools_share_a_limit_whatever_brings_a_task(url, tmp_path):
    prefixed = {"broker_transport_options": {"global_keyprefix": "shop:"}}
    with opened(url, tmp_path, task_compression="gzip", **prefixed) as shop:
        shop.set_limit(at_once=2)
        shop.start("prefork", "threads", "gevent", "solo")
        names = [f"plain-{number}" for number in range(60)]
        for name in names:
            shop.send(name)
        shop.send("later", options={"countdown": 0.5})
        shop.send("retried", tries=3)
        links = [shop.celery.signature("call", (f"link-{at}",), immutable=True) for at in (1, 2)]
        chain(*links, app=shop.celery).apply_async()
        expected = sorted([*names, "later", *["retried"] * 3, "link-1", "link-2"])
        shop.until(lambda: shop.names("end") == expected)
        assert shop.most_at_once() == 2
        shop.until(lambda: shop.usage() == (0, 0))
        assert "Traceback" not in shop.output()


@pytest.mark.parametrize("url", [REDIS, RABBITMQ], indirect=True)
@pytest.mark.long
def test_a_blocked_tenant_blocks_nobody_and_a_changed_limit_applies(url, tmp_path):
    with opened(url, tmp_path, worker_prefetch_multiplier=1, task_acks_late=True) as shop:
        shop.set_limit(at_once=1, per="tenant")
        shop.start("prefork")
        for number in range(10):
            shop.send(f"a{number}", "secret-a", held=True)
            shop.send(f"A{number}", tenant="secret-a", held=True)
        shop.send("b", tenant="b")
        shop.send("free", task="other")
        shop.until(lambda: shop.names("end") == ["b"] and shop.names("other") == ["free"])
        shop.until(lambda: shop.usage() == (1, 19))
        shop.set_limit(at_once=2)  # the task that runs counts under the new limit, too
        shop.until(lambda: shop.usage() == (2, 18) and len(shop.names("start")) >= 3)
        shop.stays(lambda: len(shop.names("start")) == 3, 0.5)
        shop.set_limit(at_once=None, starts=4, period_s=3.0)
        # The two tasks that run must not end before the worker has read the new limit.
        shop.stays(lambda: shop.names("end") == ["b"], 0.6)
        shop.open("secret-a")
        shop.until(lambda: len(shop.names("start")) >= 12)
        starts = [each[2] for each in shop.notes("start")][3:12]
        # A task notes its start some time after it got the permit, longer on a busy machine.
        assert min(later - first for first, later in zip(starts, starts[4:], strict=False)) > 2.1
        shop.set_limit(starts=1, period_s=3600.0)
        shop.stays(lambda: len(shop.names("start")) < 21, 0.5)
        shop.set_limit()
        shop.until(lambda: len(shop.names("end")) == 21)
        assert len(set(shop.names("end"))) == 21


@pytest.mark.soak
def test_a_permit_outlasts_a_pause_and_a_reconnect_but_not_a_kill(url, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.set_limit(at_once=1)
        shop.start("prefork", "prefork")
        for number in range(4):
            shop.send(f"t{number}", held=True)
        shop.until(lambda: shop.usage() == (1, 3) and shop.notes("start"))
        shop.await_acknowledgements()  # RabbitMQ would deliver the others again after the cut
        holder = shop.notes("start")[0][3]
        os.killpg(holder, signal.SIGSTOP)
        shop.stays(lambda: len(shop.notes("start")) == 1, 1.5)
        os.killpg(holder, signal.SIGCONT)
        shop.proxy.cut()
        shop.stays(lambda: len(shop.notes("start")) == 1, NEW_SESSION_DELAY_S + 1.5)
        shop.until(lambda: shop.usage() == (1, 3))
        os.kill(holder, signal.SIGKILL)
        shop.until(lambda: len(shop.notes("start")) == 2)
        shop.open()
        shop.until(lambda: len(shop.names("end")) == 3)
        assert shop.names("start") == ["t0", "t1", "t2", "t3"]


@pytest.mark.soak
def test_a_pool_that_has_grown_takes_no_permit_for_a_task_that_it_cannot_start(redis_url, tmp_path):
    with opened(redis_url, tmp_path) as shop:
        shop.set_limit(at_once=10)
        shop.start("prefork", options=["--autoscale=1,1"])
        shop.send("first")  # it ends after the new session has begun to grant permits
        shop.until(lambda: shop.names("end") and shop.usage() == (0, 0))
        shop.stays(lambda: shop.usage() == (0, 0), 0.5)
        shop.send("a", held=True)
        last = shop.send("b", held=True)
        shop.until(lambda: "a" in shop.names("start") and last.id in shop.output())
        shop.celery.control.autoscale(2, 1)
        eventually(lambda: "b" in shop.names("start"), 10)  # Celery alone scales every 30 seconds
        last = shop.send("c", held=True)
        shop.until(lambda: last.id in shop.output())
        shop.stays(lambda: shop.usage()[0] == 2, 1.5)
        shop.open()
        shop.until(lambda: shop.names("end") == ["a", "b", "c", "first"])


@pytest.mark.soak
def test_a_replaced_process_takes_no_permit_for_a_task_that_it_cannot_start(redis_url, tmp_path):
    with opened(redis_url, tmp_path, worker_max_tasks_per_child=1) as shop:
        shop.set_limit(at_once=10)
        shop.start("prefork", options=["--autoscale=1,1"])
        shop.send("first")
        shop.until(lambda: shop.names("end") and shop.usage() == (0, 0))
        shop.stays(lambda: shop.usage() == (0, 0), 0.5)
        shop.send("a", "a", held=True)
        for name in "bcd":
            last = shop.send(name, held=True)
        shop.until(lambda: "a" in shop.names("start") and last.id in shop.output())
        shop.open("a")
        shop.until(lambda: "b" in shop.names("start"))
        shop.stays(lambda: shop.usage()[0] == 1, 1.5)
        shop.open()
        shop.until(lambda: shop.names("end") == ["a", "b", "c", "d", "first"])


@pytest.mark.soak
def test_a_spare_permit_goes_to_a_worker_of_another_queue(url, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.set_limit(at_once=1)
        shop.start("solo")
        shop.start("solo", options=["-Q", f"{shop.name}-2"])
        for number in range(30):
            shop.send(f"t{number}")
        shop.send("apart", options={"queue": f"{shop.name}-2"})
        shop.until(lambda: len(shop.names("end")) == 31)
        assert shop.most_at_once() == 1


@pytest.mark.soak
@pytest.mark.parametrize(
    ("url", "pool"),
    [
        pytest.param("redis", "solo", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "prefork", marks=pytest.mark.rabbitmq),
    ],
    indirect=["url"],
)
def test_workers_that_share_no_queue_take_turns(url, tmp_path, pool):
    with opened(url, tmp_path) as shop:
        shop.set_limit(at_once=1)
        shop.start(pool)
        shop.start(pool, options=["-Q", f"{shop.name}-2"])
        for number in range(600):
            shop.send(f"t{number}")
        shop.until(lambda: len(shop.names("end")) > 20)
        for number in range(3):
            before = len(shop.names("end"))
            shop.send(f"apart{number}", options={"queue": f"{shop.name}-2"})
            shop.until(lambda number=number: f"apart{number}" in shop.names("end"))
            assert len(shop.names("end")) - before < 150  # each takes 0.03 s or more
        assert shop.most_at_once() == 1


@pytest.mark.soak
def test_waiting_tasks_run_after_redis_has_evicted_the_other_keys(redis_url, tmp_path):
    prefixed = {"broker_transport_options": {"global_keyprefix": "[shop]:"}}
    with (
        opened(redis_url, tmp_path, **prefixed) as shop,
        redis.Redis.from_url(redis_url) as client,
    ):
        shop.set_limit(at_once=1, per="tenant")
        shop.start("prefork")
        names = [f"t{number}" for number in range(5)]
        for name in names:
            shop.send(name, "a", held=True)
        shop.until(lambda: shop.usage() == (1, 4))
        keys = client.keys("*cyme.limit.*")
        client.delete(*(key for key in keys if b".waiting." not in key and b".running" not in key))
        shop.open("a")
        shop.until(lambda: shop.names("end") == names and shop.usage() == (0, 0))
        assert shop.most_at_once() == 1
