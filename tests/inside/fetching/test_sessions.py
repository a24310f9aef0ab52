"""On Redis, a real worker loses no message, and keeps its messages while it lives."""

import time
from contextlib import ExitStack

import psutil
import pytest
import redis

from cyme.inside.worker.fetching import fetcher, keeper
from cyme.worker_protocol.sessions.returns import ENDED, SILENT
from tests import own_servers
from tests.inside.fetching.ground import (
    BLOCKING,
    WITHOUT_KOMBU_TIMERS,
    is_settled,
    sessions_of,
    store_of,
)
from tests.inside.limited_shop import opened
from tests.system.marks import soak
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.redis]

POOLS = ["prefork", *map(soak, ("threads", "gevent", "eventlet"))]


@pytest.mark.parametrize("pool", POOLS)
def test_a_reconnect_returns_the_reserved_tasks_and_repeats_no_running_one(
    url, client, tmp_path, pool
):
    with opened(url, tmp_path, task_acks_late=True) as shop:
        shop.start(pool)
        names = [f"t{number}" for number in range(6)]
        shop.send("later", options={"countdown": 4})
        for name in names[:2]:
            shop.send(name, held=True)
        shop.until(lambda: len(shop.names("start")) == 2 and client.hlen("unacked") == 3)
        shop.proxy.cut()
        shop.until(lambda: shop.output().count("] Connected to") == 2)
        for name in names[2:]:
            shop.send(name)
        shop.until(lambda: "later" in shop.names("end"))
        shop.open()
        shop.until(lambda: len(shop.names("end")) == 7 and is_settled(client))
        assert shop.names("start") == ["later", *names]


@pytest.mark.parametrize("acks_late", [False, soak(True)])
def test_a_task_on_its_way_to_a_process_of_the_pool_runs_once(url, client, tmp_path, acks_late):
    with opened(url, tmp_path, task_acks_late=acks_late) as shop:
        shop.start("prefork")
        processes = psutil.Process(shop.workers[0].pid).children()
        with ExitStack() as stack:
            for each in processes:
                each.suspend()
                stack.callback(each.resume)
            shop.send("sent")
            shop.until(lambda: "] received" in shop.output())
            time.sleep(0.5)  # the worker writes it into the pipe
            shop.proxy.cut()
            shop.until(lambda: shop.output().count("] Connected to") == 2)
            shop.send("later")
            shop.until(lambda: shop.output().count("] received") >= 2)
        shop.until(lambda: "later" in shop.names("end") and is_settled(client))
        assert sorted(shop.names("start")) == ["later", "sent"]


@pytest.mark.parametrize("pool", [*POOLS, soak("solo")])
def test_a_message_whose_answer_never_arrives_runs_once(url, client, tmp_path, pool):
    with opened(url, tmp_path) as shop:
        shop.start(pool)
        shop.proxy.cut_at(b"on-the-wire")
        shop.send("on-the-wire")
        shop.until(lambda: shop.names("end") and is_settled(client))
        assert shop.names("start") == ["on-the-wire"]
        assert "Connection to broker lost" in shop.output()


@pytest.mark.parametrize("pool", ["prefork", soak("gevent")])
def test_an_acknowledgement_that_is_lost_is_repeated(url, client, tmp_path, pool):
    with opened(url, tmp_path, task_acks_late=True) as shop:
        shop.start(pool)
        shop.send("once", held=True)
        shop.until(lambda: shop.names("start"))
        shop.proxy.cut_at(*client.hkeys("unacked"))
        shop.open()
        shop.until(lambda: is_settled(client))
        shop.send("next")
        shop.until(lambda: "next" in shop.names("end"))
        assert shop.names("start") == ["next", "once"]


@pytest.mark.parametrize("strategy", ["round_robin", soak("priority"), soak("sorted")])
def test_tasks_arrive_in_the_order_of_brpop(url, tmp_path, strategy):
    def order_in(place, more):
        place.mkdir()
        options = {"queue_order_strategy": strategy, "global_keyprefix": "p:", "sep": ":"}
        # One process takes the tasks in batches, and runs them in the order of their arrival.
        with opened(url, place, more, broker_transport_options=options) as shop:
            for number in range(24):
                route = {"queue": "cabbba"[number % 6], "priority": number % 4 // 3 * 6}
                shop.send(f"t{number}", task="other", options=route)
            shop.start("prefork", options=["-c1", "-Qc,a,b", "--prefetch-multiplier=8"])
            shop.until(lambda: len(shop.names("other")) == 24)
            return [each[1] for each in shop.notes("other")], len(sessions_of(shop))

    switch_off = "os.environ['CYME_DISABLED_ADDITIONS'] = 'reliable-fetch'"
    plain, sessions = order_in(tmp_path / "plain", switch_off)
    assert sessions == 0
    assert order_in(tmp_path / "reliable", "") == (plain, 1)


@pytest.mark.parametrize("pool", ["gevent", *map(soak, ("solo", "eventlet"))])
@pytest.mark.long
def test_a_blocked_worker_keeps_its_tasks_against_a_plain_one(url, client, tmp_path, pool):
    options = {"broker_transport_options": {"visibility_timeout": 1}, "task_acks_late": True}
    with opened(url, tmp_path, BLOCKING, **options) as shop:
        shop.start(pool)
        shop.send("later", options={"countdown": 600})
        shop.send(task="block")
        shop.until(lambda: shop.names("start"))
        # The mark looks as if a long time had passed.
        client.zadd("unacked.cyme", dict.fromkeys(client.zrange("unacked.cyme", 0, -1), 0))
        store = store_of(shop)
        eventually(lambda: not store.survey().left_s, 3 * keeper.KEEPER_ROUND_PERIOD_S)
        with shop.celery.connection_for_read() as plain:
            plain.default_channel.qos.restore_visible()
        assert (client.hlen("unacked"), client.llen(shop.name)) == (2, 0)
        shop.open()


@pytest.mark.parametrize("pool", POOLS)
@pytest.mark.long
def test_a_task_behind_a_hung_one_returns_by_the_visibility_timeout(url, client, tmp_path, pool):
    with opened(url, tmp_path, broker_transport_options={"visibility_timeout": 4}) as shop:
        shop.start(pool, options=["-c1"])
        shop.send("later", options={"countdown": 600})
        shop.send("hangs", held=True)
        shop.send("reserved")
        shop.until(lambda: "return to their queue: 1" in shop.output())
        time.sleep(fetcher.SHORT_WAIT_TIMEOUT_S)  # an open request would take it back
        assert (client.llen(shop.name), client.hlen("unacked")) == (1, 1)
        shop.open()
        shop.send("last")
        shop.until(lambda: "last" in shop.names("end"))
        assert shop.names("start") == ["hangs", "last", "reserved"]


@pytest.mark.parametrize("pool", ["prefork", soak("threads")])
def test_a_worker_that_has_counted_as_dead_drops_what_it_has_not_begun(url, client, tmp_path, pool):
    with opened(url, tmp_path, task_acks_late=True) as shop:
        shop.start(pool, options=["-c1"])
        shop.send("running", held=True)
        shop.send("reserved")
        shop.until(lambda: shop.names("start") and client.hlen("unacked") == 2)
        (session,) = sessions_of(shop)
        assert store_of(shop).close_dead(session, SILENT) == 0  # its mark has not expired
        shop.proxy.freeze()
        client.zadd("unacked.cyme", {session.mark: 0})
        assert store_of(shop).close_dead(session, SILENT) == 2
        shop.proxy.thaw()
        shop.until(lambda: "out of reach" in shop.output())
        shop.open()
        shop.until(lambda: len(shop.names("end")) == 3 and is_settled(client))
        assert shop.names("start") == ["reserved", "running", "running"]


@pytest.mark.soak
@pytest.mark.parametrize(
    ("rules", "warning", "sessions"),
    [
        ("~* +@all -client", "A message is lost if this worker dies", 1),
        ("~limits* ~unacked ~unacked_* ~_kombu* +@all", "wait for the visibility timeout", 0),
        ("~limits* ~unacked* ~_kombu* +@all", "", 1),
    ],
)
def test_a_worker_does_what_its_user_may(url, client, tmp_path, rules, warning, sessions):
    client.execute_command("ACL", "SETUSER", "shop", "on", ">secret", "&*", *rules.split())
    with opened(url.replace("//", "//shop:secret@"), tmp_path, task_acks_late=True) as shop:
        shop.start("prefork")
        shop.send("a", held=True)
        shop.until(lambda: shop.names("start"))
        assert len(client.keys("unacked.cyme.*[0-9]")) == sessions
        shop.open()
        shop.until(lambda: shop.names("end") and is_settled(client))
        assert warning in shop.output()
        assert ("Redis refuses" in shop.output()) == bool(warning)


@pytest.mark.soak
def test_an_idle_worker_sends_few_commands_and_wakes_at_once(url, client, tmp_path):
    def commands():
        return client.info("stats")["total_commands_processed"]

    with opened(url, tmp_path, WITHOUT_KOMBU_TIMERS) as shop:
        shop.start("prefork", options=["--without-heartbeat"])
        delays = []
        for count in range(1, 11):
            sent_at = time.monotonic()
            shop.send(f"t{count}", task="other", options={"priority": count % 10})
            shop.until(lambda count=count: len(shop.names("other")) == count)
            delays.append(shop.notes("other")[-1][2] - sent_at)
        assert sorted(delays)[5] < 1  # a look without a notification takes ten seconds
        shop.until(lambda: is_settled(client))
        before = commands()
        shop.stays(lambda: True, 5)
        assert commands() - before < 3 * 5 + 10  # a plain one sends one a second


@pytest.mark.soak
def test_the_script_is_sent_again_and_a_queue_without_acknowledgement_leaves_no_record(
    url, client, tmp_path
):
    more = "app.conf.task_queues = [Queue(app.conf.task_default_queue, no_ack=True)]"
    with opened(url, tmp_path, more) as shop:
        shop.start("prefork")
        shop.send("a")
        shop.until(lambda: shop.names("end"))
        client.script_flush()
        shop.send("b")
        shop.until(lambda: shop.names("end") == ["a", "b"] and is_settled(client))
        assert "broker lost" not in shop.output()


@pytest.mark.soak
def test_a_full_redis_lets_no_mark_expire_and_one_that_refuses_writes_shows_no_death(
    url, client, tmp_path
):
    with opened(url, tmp_path, task_acks_late=True) as shop:
        shop.start("prefork")
        shop.send("a", held=True)
        shop.until(lambda: shop.names("start"))
        store, (session,) = store_of(shop), sessions_of(shop)
        client.config_set("maxmemory", 1)
        assert store.renew(session)[0]
        assert store.close_dead(session, ENDED) == 1
        client.config_set("min-replicas-to-write", 1)
        with pytest.raises(redis.ResponseError):
            store.survey()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("way", "pool"), [("tls", "gevent"), ("sentinel", "prefork"), ("socket", "prefork")]
)
def test_every_way_to_redis_has_a_session_that_is_renewed(tmp_path, way, pool):
    with ExitStack() as stack:
        options = {}
        if way == "tls":
            port, _ = stack.enter_context(own_servers.redis_over_tls(tmp_path))
            url = f"rediss://127.0.0.1:{port}/1"
        elif way == "sentinel":
            port = stack.enter_context(own_servers.redis_behind_sentinel(tmp_path))
            url, options = f"sentinel://127.0.0.1:{port}/1", {"master_name": "mymaster"}
        else:
            url = f"redis+socket://{stack.enter_context(own_servers.redis_on_a_socket(tmp_path))}"
        shop = stack.enter_context(opened(url, tmp_path, broker_transport_options=options))
        shop.proxy.url = url
        shop.start(pool)
        shop.send("large", "x" * 300_000)
        shop.until(lambda: shop.names("end") == ["large"])
        store, (session,) = store_of(shop), sessions_of(shop)
        store._client.zadd("unacked.cyme", {session.mark: 0})
        eventually(lambda: not store.survey().left_s, 3 * keeper.KEEPER_ROUND_PERIOD_S)
        assert "Redis refuses" not in shop.output()
