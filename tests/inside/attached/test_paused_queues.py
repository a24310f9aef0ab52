"""An attached worker follows the pauses that are stored at its broker, without a branch."""

import time
from itertools import permutations

import psutil
import pytest
from redis import Redis

from cyme.worker_protocol.commands import PAUSED_KEY
from cyme.worker_protocol.stored_rules.documents import merged_pauses
from tests.brokers.stored_rules import lose_rules, store_pause, stored_pauses
from tests.brokers.tasks.ground import celery_app, unique
from tests.inside.attached.workers import attached_worker
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.processes, pytest.mark.timeout(180)]

#: A worker that consumes from a queue has taken a waiting task after this many seconds.
TAKES_S = 1.5


def send(url, queue, word):
    with celery_app(url) as app:
        app.send_task("note", [word], queue=queue, ignore_result=True)


def queues_of(worker):
    return {each["name"]: each for each in worker.ask("active_queues")}


def test_the_last_valid_change_of_a_pause_wins():
    changes = [(1, 9, True), (2, 0, False), (2, 1, False)]
    parts = [{"q": {"at": at, "revision": n, "is_paused": it}} for at, n, it in changes]
    assert all(merged_pauses(each) == parts[2] for each in permutations(parts))
    faults = [{"at": "1"}, {"is_paused": 1}, {"revision": None}]
    assert merged_pauses([{"q": parts[0]["q"] | each} for each in faults] + [{"q": 1}]) == {}


@pytest.mark.parametrize(
    ("url", "pool"),
    [
        pytest.param("redis", "prefork", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "prefork", marks=pytest.mark.rabbitmq),
        pytest.param("redis", "gevent", marks=[pytest.mark.redis, pytest.mark.soak]),
        pytest.param("rabbitmq", "solo", marks=[pytest.mark.rabbitmq, pytest.mark.soak]),
        pytest.param("redis", "threads", marks=[pytest.mark.redis, pytest.mark.soak]),
    ],
    indirect=["url"],
)
def test_a_worker_takes_nothing_from_a_paused_queue(url, tmp_path, pool):
    app, mail, foreign = unique("app"), unique("mail"), unique("foreign")
    store_pause(url, app, mail, is_paused=True)
    store_pause(url, app, foreign, is_paused=True)
    send(url, mail, "first")
    with attached_worker(url, tmp_path, "-Q", mail, "-P", pool, CYME_APP=app) as worker:
        eventually(lambda: worker.passed() == {"alive", "ready"}, 60)
        worker.ask("add_consumer", arguments={"queue": mail})
        time.sleep(TAKES_S)
        assert "received" not in worker.log
        paused = queues_of(worker)
        assert paused[mail].pop(PAUSED_KEY)

        store_pause(url, app, foreign, is_paused=False)
        store_pause(url, app, mail, is_paused=False)
        worker.await_line("ran first")
        assert queues_of(worker) == paused

        store_pause(url, unique("other"), mail, is_paused=True)
        send(url, mail, "second")
        worker.await_line("ran second")

        store_pause(url, app, mail, is_paused=True)
        eventually(lambda: PAUSED_KEY in queues_of(worker)[mail], 60)
        send(url, mail, "third")
        time.sleep(TAKES_S)
        assert "ran third" not in worker.log
        assert worker.passed() == {"alive", "ready"}
        store_pause(url, app, mail, is_paused=False)
        worker.await_line("ran third")
        assert "ERROR" not in worker.log


@pytest.mark.redis
def test_a_pause_outlasts_a_reconnect_and_a_loss_and_keeps_the_priorities(redis_url, tmp_path):
    url, app, high, low = redis_url, unique("app"), unique("z"), unique("a")
    code = "app.conf.broker_transport_options = {'queue_order_strategy': 'priority'}\n"
    options = {"code": f"{code}import cyme.attach", "CYME_APP": app}
    with attached_worker(url, tmp_path, "-Q", f"{high},{low}", **options) as worker:
        before = list(queues_of(worker))
        store_pause(url, app, high, is_paused=True)
        worker.await_line("is paused")
        send(url, high, "urgent")
        lose_rules(url, app)
        with Redis.from_url(url) as server:
            for each in psutil.Process(worker.process.pid).net_connections("tcp"):
                server.client_kill_filter(addr=f"{each.laddr.ip}:{each.laddr.port}")
        eventually(lambda: worker.log.count("is paused") == 2, 60)
        send(url, low, "usual")
        worker.await_line("ran usual")
        assert "ran urgent" not in worker.log
        eventually(lambda: stored_pauses(url, app), 60)
        store_pause(url, app, high, is_paused=False)
        worker.await_line("ran urgent")
        assert list(queues_of(worker)) == before
