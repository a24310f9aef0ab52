"""Real workers on Redis take turns, and load it about as plain workers do."""

from collections import Counter

import psutil
import pytest

from cyme.brokers.control.sessions import fetch_refusal
from cyme.inside.worker.fetching import keeper
from tests.inside.fetching.ground import BLOCKING, WITHOUT_KOMBU_TIMERS, is_settled
from tests.inside.limited_shop import opened
from tests.redis_scripts import recorded_commands
from tests.system.marks import soak

pytestmark = [pytest.mark.slow, pytest.mark.redis]

FIRST_IS_PLAIN = """
import sys
if sys.argv[-1].endswith("@0"):
    os.environ["CYME_DISABLED_ADDITIONS"] = "reliable-fetch"
"""


def waiting_clients(client):
    return client.info("clients")["blocked_clients"]


def sockets_of(process):
    return {each.laddr for each in process.net_connections("tcp")}


def run_one(shop, **options):
    count = len(shop.names("other"))
    shop.send(f"t{count}", task="other", options=options)
    shop.until(lambda: len(shop.names("other")) > count)


@pytest.mark.parametrize(("pool", "priorities"), [("prefork", [6]), soak("gevent", [0, 3, 9])])
def test_a_worker_takes_turns_with_a_plain_one(url, tmp_path, pool, priorities):
    with opened(url, tmp_path, FIRST_IS_PLAIN) as shop:
        shop.start("prefork", pool)
        for number in range(36):
            run_one(shop, priority=priorities[number % len(priorities)])
        shares = Counter(each[3] for each in shop.notes("other"))
        assert min(shares[each.pid] for each in shop.workers) >= 6


@pytest.mark.soak
@pytest.mark.parametrize("is_plain", [True, False])
def test_only_a_plain_worker_on_many_lists_makes_a_worker_pop(url, tmp_path, is_plain):
    queues = [f"q{number}" for number in range(30)]
    with opened(url, tmp_path, FIRST_IS_PLAIN * is_plain) as shop:
        shop.start("prefork", "prefork", options=["-Q", ",".join(queues)])
        shop.send("later", options={"queue": "q9", "countdown": 600})
        for queue in queues:
            run_one(shop, queue=queue)
        with shop.celery.connection_for_read() as connection:
            assert (f"applies to {shop.name}@1" in fetch_refusal(connection)) == is_plain
        assert Counter(each[3] for each in shop.notes("other"))[shop.workers[1].pid] >= 6 * is_plain


@pytest.mark.soak
def test_each_idle_worker_gets_one_task_of_a_burst(url, client, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.start("prefork", "threads", "gevent", options=["-c1"])
        for name in "abc":
            shop.send(name, held=True, options={"queue": "aside"})
        shop.until(lambda: waiting_clients(client) == 3)
        client.rename("aside", shop.name)
        shop.until(lambda: shop.names("start") == ["a", "b", "c"])


@pytest.mark.soak
@pytest.mark.parametrize("rule", ["+@all", "-@dangerous"])
def test_a_solo_worker_takes_nothing_while_a_countdown_blocks_it(url, client, tmp_path, rule):
    client.execute_command("ACL", "SETUSER", "shop", "on", ">secret", "&*", "~*", "+@all", rule)
    with opened(url.replace("//", "//shop:secret@"), tmp_path, BLOCKING) as shop:
        shop.start("solo")
        shop.send(task="block", options={"countdown": 1})
        shop.until(lambda: shop.names("start"))
        shop.send("next")
        shop.until(lambda: not waiting_clients(client) and client.llen(shop.name) == 1)
        shop.open()
        shop.until(lambda: shop.names("end") == ["next"] and is_settled(client))


@pytest.mark.soak
@pytest.mark.parametrize("queues", [1, 50, 900])
def test_a_task_costs_few_commands_however_many_lists_there_are(url, client, tmp_path, queues):
    names = [f"q{number}" for number in range(queues)]
    options = {"priority_steps": list(range(10))}
    with opened(url, tmp_path, broker_transport_options=options) as shop:
        shop.start("prefork", options=["-Q", ",".join(names)])
        shop.until(lambda: waiting_clients(client))
        run_one(shop, queue=names[-1], priority=9)
        with recorded_commands(url) as commands:
            for number in range(20):
                run_one(shop, queue=names[number % queues], priority=number % 10)
        assert sum(each.client == "lua" for each in commands) < 20 * 16


@pytest.mark.soak
def test_large_messages_come_one_at_a_time(url, client, tmp_path):
    client.config_set("client-output-buffer-limit", "normal 2mb 0 0")
    with opened(url, tmp_path, worker_prefetch_multiplier=50) as shop:
        for number in range(48):
            shop.send(f"t{number}", "x" * 1_000_000 * (number >= 40))
        shop.start("prefork")
        shop.until(lambda: len(shop.names("end")) == 48)
        assert "broker lost" not in shop.output()


@pytest.mark.soak
def test_a_renewal_does_not_write_the_records_of_countdowns(url, client, tmp_path):
    def scores(key):
        return client.zrange(key, 0, -1, withscores=True)

    with opened(url, tmp_path) as shop:
        shop.start("prefork")
        shop.send("tomorrow", options={"countdown": 86400})
        shop.until(lambda: client.hlen("unacked"))
        times = scores("unacked_index")
        shop.stays(lambda: scores("unacked_index") == times, 1.2 * keeper.KEEPER_ROUND_PERIOD_S)


@pytest.mark.soak
def test_a_full_redis_refuses_the_wait_and_still_gives_out_its_tasks(url, client, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.start("prefork", options=["--without-heartbeat"])
        shop.send("a", options={"queue": "aside"})
        client.config_set("maxmemory", 1)
        shop.until(lambda: "errorstat_OOM" in client.info("errorstats"))
        shop.until(lambda: not waiting_clients(client))
        client.rename("aside", shop.name)
        shop.until(lambda: shop.names("end") and is_settled(client))
        assert "broker lost" not in shop.output()


@pytest.mark.soak
@pytest.mark.parametrize("pool", ["prefork", "gevent"])
def test_reserved_tasks_do_not_wait_for_an_answer_of_redis(url, client, tmp_path, pool):
    with opened(url, tmp_path, WITHOUT_KOMBU_TIMERS, task_acks_late=True) as shop:
        shop.start(pool, options=["-E"])
        for name in "abcde":
            shop.send(name, options={"countdown": 4})
        shop.until(lambda: shop.output().count("] received") == 5)
        shop.proxy.freeze()
        shop.until(lambda: len(shop.names("end")) == 5)
        shop.proxy.thaw()
        shop.until(lambda: is_settled(client))


@pytest.mark.soak
def test_a_process_of_the_pool_sends_over_one_connection(url, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.start("prefork", options=["-c1"])
        link = shop.celery.signature("other", ["linked"], queue=shop.name, immutable=True)
        run_one(shop, link=link)
        shop.until(lambda: "linked" in shop.names("other"))
        # The main process opens connections whenever it needs them, so they do not count.
        worker = psutil.Process(shop.workers[0].pid)
        (process,) = worker.children()
        assert len(sockets_of(process) - sockets_of(worker)) == 1
