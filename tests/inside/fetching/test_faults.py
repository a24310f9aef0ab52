"""A real worker loses and repeats no task when Redis loses keys, stands still or falls silent."""

import json
import os
import signal
from base64 import b64decode

import pytest
from kombu import Connection

from cyme.worker_protocol.sessions.identity import Identity, Session
from cyme.worker_protocol.sessions.returns import ENDED
from cyme.worker_protocol.sessions.store import SessionStore
from tests.inside.fetching.ground import WITHOUT_KOMBU_TIMERS, is_settled, sessions_of, store_of
from tests.inside.limited_shop import opened
from tests.redis_scripts import only_declared_keys
from tests.system.marks import soak

pytestmark = [pytest.mark.slow, pytest.mark.redis]

QUICK_TIMERS = """
from cyme.inside.worker.fetching import fetcher, keeper
from cyme.worker_protocol.sessions import store
fetcher.LOOK_PERIOD_S = keeper.KEEPER_ROUND_PERIOD_S = store._EXTENSION_PERIOD_MAX_S = 0.5
fetcher.WAIT_TIMEOUT_S, fetcher.SILENT_LINK_S = 1, 3
"""

#: A stopping worker pauses after it has returned its messages, until the key ``returned`` is gone.
PAUSE_AFTER_RETURN = """
from cyme.inside.worker.fetching import fetcher
from cyme.worker_protocol.sessions.store import SessionStore
fetcher.WAIT_TIMEOUT_S = 60
def return_all(store, *arguments, original=SessionStore.return_all):
    original(store, *arguments)
    store._client.set("returned", "")
    while store._client.exists("returned"):
        time.sleep(0.05)
SessionStore.return_all = return_all
"""

#: As up to Celery 5.5.
FORGETFUL_POOL = """
from celery.concurrency.asynpool import AsynPool
AsynPool.flush = lambda pool: (pool._cache.clear(), pool._busy_workers.clear())
"""

#: Kombu's loop drops all deferred calls behind one that raises. This one precedes the first ack.
FAILING_CALL = """
from celery.worker.request import Request
from kombu.asynchronous import get_event_loop

def fail():
    raise ConnectionResetError

def acknowledge(request, original=Request.acknowledge):
    Request.acknowledge, hub = original, get_event_loop()
    original(request)

    def pop_ready():
        del hub._pop_ready
        return [fail, *hub._pop_ready()]

    hub._pop_ready = pop_ready

Request.acknowledge = acknowledge
"""


def fill(shop, pool="prefork"):
    """Start a worker with one running task and two reserved ones."""
    shop.start(pool, options=["-c1"])
    shop.send("running", held=True)
    shop.until(lambda: shop.names("start"))
    shop.send("reserved")
    shop.send("low", options={"priority": 6})
    shop.until(lambda: shop.output().count("] received") == 3)


def waiting(shop, client):
    """Return the names of the tasks in two lists of the queue, from their fronts."""
    lists = [client.lrange(shop.name + suffix, 0, -1) for suffix in ("", "\x06\x166")]
    return [
        [json.loads(each)["headers"]["argsrepr"].split("'")[1] for each in reversed(messages)]
        for messages in lists
    ]


@pytest.mark.parametrize("keys", ["*", *map(soak, ("unacked", "unacked_index", "unacked.cyme*"))])
def test_a_reconnect_after_a_loss_of_keys_runs_each_task_once(url, client, tmp_path, keys):
    with opened(url, tmp_path, task_acks_late=True) as shop, only_declared_keys(url):
        fill(shop)
        client.delete(*client.keys(keys))
        shop.proxy.cut()
        shop.until(lambda: shop.output().count("] received") == 5)
        shop.open()
        shop.until(lambda: len(shop.names("end")) == 3 and is_settled(client))
        assert shop.names("start") == ["low", "reserved", "running"]


def test_many_lost_countdowns_return_behind_a_due_task(url, client, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.start("prefork")
        for _ in range(120):
            shop.send("tomorrow", options={"countdown": 86400})
        soon = shop.send("soon", options={"countdown": 600})
        shop.until(lambda: shop.output().count("] received") == 121)
        client.delete(*client.keys("unacked*"))
        shop.proxy.cut()
        shop.until(lambda: shop.output().count("] received") == 242)
        received = [line for line in shop.output().splitlines() if "] received" in line]
        assert soon.id in received[121]


@pytest.mark.soak
def test_a_stopping_worker_returns_the_tasks_that_only_it_has(url, client, tmp_path):
    with opened(url, tmp_path) as shop:
        fill(shop)
        client.delete("unacked", "unacked_index")
        shop.workers[0].terminate()
        shop.until(lambda: waiting(shop, client) == [["reserved"], ["low"]])
        shop.open()
        shop.until(lambda: shop.workers[0].poll() is not None)
        assert waiting(shop, client) == [["reserved"], ["low"]]


@pytest.mark.long
def test_a_message_that_arrives_as_a_worker_stops_stays_in_its_queue(url, client, tmp_path):
    with opened(url, tmp_path, PAUSE_AFTER_RETURN) as shop:
        shop.start("prefork")
        shop.send("first")
        shop.until(lambda: shop.names("end") and is_settled(client))
        shop.until(lambda: client.info("clients")["blocked_clients"])
        shop.workers[0].terminate()
        shop.until(lambda: client.exists("returned"))
        client.script_flush()  # Redis also skips the claim if it finds the connection closed
        shop.send("late")
        client.delete("returned")
        shop.until(lambda: shop.workers[0].poll() is not None)
        assert waiting(shop, client) == [["late"], []]


def test_each_end_of_a_session_empties_an_inbox_that_was_empty_before(url, client):
    session = Session(1, Identity.of_this_process("w1@box"))
    with Connection(url) as connection:
        store = SessionStore(connection.default_channel, connection.default_channel.pool)
        keys = store.keys_of(session.id)
        client.sadd(keys.inboxes, "mails")
        assert store.return_all(session, ()) == 0
        client.lpush(keys.inbox("mails"), "late")
        assert store.close_dead(session, ENDED) == 1
        client.lpush(keys.inbox("mails"), "later")
        store.close_own(session, ())
    assert client.lrange("mails", 0, -1) == [b"late", b"later"]
    assert 0 < client.ttl(keys.inboxes) <= client.ttl(keys.closed) + 1


@pytest.mark.soak
@pytest.mark.parametrize("keys", ["unacked_index", "unacked.cyme*"])
def test_the_tasks_of_a_dead_worker_return_after_a_loss_of_keys(url, client, tmp_path, keys):
    with opened(url, tmp_path, task_acks_late=True) as shop:
        fill(shop)
        (session,) = sessions_of(shop)
        os.killpg(shop.workers[0].pid, signal.SIGKILL)
        client.delete(*client.keys(keys))
        assert store_of(shop).close_dead(session, ENDED) == 3
        shop.until(lambda: waiting(shop, client) == [["running", "reserved"], ["low"]])


@pytest.mark.soak
@pytest.mark.parametrize("has_script", [True, False])
def test_a_message_that_a_frozen_worker_has_awaited_returns(url, client, tmp_path, has_script):
    patient = "from cyme.inside.worker.fetching import fetcher; fetcher.WAIT_TIMEOUT_S = 60"
    with opened(url, tmp_path, patient) as shop:
        shop.start("prefork")
        shop.until(lambda: client.info("clients")["blocked_clients"])
        shop.send("first")
        shop.until(lambda: shop.names("end") and is_settled(client))
        shop.until(lambda: client.info("clients")["blocked_clients"])
        os.killpg(shop.workers[0].pid, signal.SIGSTOP)
        if not has_script:
            client.script_flush()
        shop.send("a")
        assert (client.llen(shop.name), client.hlen("unacked")) == (0, has_script)
        assert store_of(shop).close_dead(*sessions_of(shop), ENDED) == 1
        assert waiting(shop, client) == [["a"], []]
        os.killpg(shop.workers[0].pid, signal.SIGCONT)
        shop.until(lambda: "out of reach" in shop.output() and "a" in shop.names("end"))


@pytest.mark.soak
def test_a_worker_waits_for_a_redis_that_stands_still_but_not_on_a_dead_connection(url, tmp_path):
    with opened(url, tmp_path, QUICK_TIMERS + WITHOUT_KOMBU_TIMERS) as shop:
        shop.start("prefork")
        shop.proxy.freeze()
        shop.stays(lambda: "broker lost" not in shop.output(), 8)
        shop.proxy.thaw()
        shop.send("a")
        shop.until(lambda: shop.names("end"))
        assert "broker lost" not in shop.output()
        shop.proxy.forget()
        shop.until(lambda: "but not on this one" in shop.output())
        shop.send("b")
        shop.until(lambda: shop.names("end") == ["a", "b"])


@pytest.mark.soak
def test_a_worker_extends_its_records_without_the_list_of_its_session(url, client, tmp_path):
    with opened(url, tmp_path, QUICK_TIMERS, task_acks_late=True) as shop:
        fill(shop)
        client.delete(*client.keys("unacked.cyme*"))
        client.zadd("unacked_index", dict.fromkeys(client.hkeys("unacked"), 0))
        shop.until(lambda: client.zcount("unacked_index", client.time()[0], "+inf") == 3)


@pytest.mark.soak
def test_an_event_that_a_lost_connection_has_not_confirmed_is_sent_again(url, client, tmp_path):
    def is_reported():
        published = events.get_message(ignore_subscribe_messages=True)
        return published and b"task-succeeded" in b64decode(json.loads(published["data"])["body"])

    with opened(url, tmp_path) as shop, client.pubsub() as events:
        shop.start("threads", options=["-E"])
        shop.send("a", held=True)
        shop.until(lambda: shop.names("start") and is_settled(client))
        events.psubscribe("*task.multi")
        shop.proxy.cut_at(b"task.multi")
        shop.open()
        shop.until(is_reported)
        assert not shop.proxy.awaits_word


@pytest.mark.soak
def test_a_running_task_outlasts_a_pool_that_forgets_its_jobs(url, client, tmp_path):
    with opened(url, tmp_path, FORGETFUL_POOL, task_acks_late=True) as shop:
        fill(shop)
        shop.proxy.cut()
        shop.until(lambda: shop.output().count("] received") >= 5)
        shop.open()
        shop.until(lambda: len(shop.names("end")) >= 3 and is_settled(client))
        assert shop.names("start") == ["low", "reserved", "running"]


@pytest.mark.soak
@pytest.mark.parametrize("is_late", [True, False])
def test_an_acknowledgement_that_the_loop_has_dropped_is_repeated(url, client, tmp_path, is_late):
    with opened(url, tmp_path, FAILING_CALL, task_acks_late=is_late) as shop:
        shop.start("prefork", options=["-c1"])
        shop.send("once")
        shop.until(lambda: shop.output().count("Connected to") == 2)
        shop.until(lambda: shop.names("end") and is_settled(client))
        assert shop.names("start") == ["once"]


@pytest.mark.soak
def test_a_solo_worker_goes_on_after_redis_has_closed_its_idle_connections(url, client, tmp_path):
    with opened(url, tmp_path, task_acks_late=True) as shop:
        shop.start("solo", options=["-E"])
        shop.send("long", held=True)
        shop.until(lambda: shop.names("start") and not client.info()["blocked_clients"])
        client.client_kill_filter(_type="normal", skipme=True)
        shop.send("next")
        shop.open()
        shop.until(lambda: len(shop.names("end")) == 2 and is_settled(client))
        assert shop.names("start") == ["long", "next"]
        assert "broker lost" not in shop.output()


@pytest.mark.soak
def test_the_far_countdowns_of_a_dead_worker_return_behind_due_tasks(url, client, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.start("prefork")
        shop.send("tomorrow", options={"countdown": 86400})
        shop.send("soon", options={"countdown": 600})
        shop.until(lambda: client.hlen("unacked") == 2)
        os.killpg(shop.workers[0].pid, signal.SIGKILL)
        shop.until(lambda: not shop.proxy.open_connections)
        shop.send("due")
        assert store_of(shop).close_dead(*sessions_of(shop), ENDED) == 2
        assert waiting(shop, client) == [["soon", "due", "tomorrow"], []]
