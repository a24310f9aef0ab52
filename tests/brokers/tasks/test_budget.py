"""What Cyme keeps on Redis stays within a budget, and gives way to the application."""

import json
import socket
import time
from contextlib import ExitStack, closing

import celery
import kombu
import pytest
import redis

from cyme.brokers.connection.storage import ALERT_PERIOD_S, Sweeper, mend_index
from cyme.brokers.queues.probe import KombuProbe
from cyme.brokers.tasks.failed_tasks import failed_tasks
from cyme.inside.worker.storage.unread_events import CHECK_EVENTS, UnreadEvents
from cyme.models.records import Broker
from cyme.tasks.results import _backend
from cyme.worker_protocol.failed_tasks import AGE_S_MAX, MESSAGES, MOMENTS
from cyme.worker_protocol.storage import scripts
from cyme.worker_protocol.storage.budget import memory_of
from cyme.worker_protocol.storage.store import Copy, Storage
from tests.own_servers import answers, free_port, redis_server
from tests.redis_scripts import only_declared_keys
from tests.waiting import eventually

pytestmark = pytest.mark.redis

MIB = 1024 * 1024
NO_INFO = ("--rename-command", "INFO", "")


def copy(task_id, name="mail", size=100_000, age_s=0):
    message = {"body": "x" * size, "headers": {"task": name}, "properties": {"delivery_tag": "t"}}
    return Copy(str(task_id), name, time.time() - age_s, json.dumps({"message": message}).encode())


class Server:
    def __init__(self, port, client):
        self.port, self.client, self.url = port, client, f"redis://127.0.0.1:{port}/0"

    def storage(self, **options):
        return Storage(self.client, options)

    def storm(self, count=60, **options):
        storage = self.storage(**options)
        for number in range(count):
            assert storage.keep([copy(number)]) == []

    def keep_without_index(self, kept):
        """Store a copy as release 0.4 does."""
        self.client.hset(MESSAGES, kept.task_id, kept.entry)
        self.client.hincrby(MESSAGES, "", len(kept.entry))
        self.client.zadd(MOMENTS, {kept.task_id: kept.failed_at})

    def reading(self):
        return failed_tasks(Broker(self.url), "test")

    def kept(self):
        with self.reading() as tasks:
            return [task.id for task in tasks]

    def report(self):
        with closing(KombuProbe(Broker(self.url), "test")) as probe:
            return probe.storage(timeout_s=30)


@pytest.fixture
def start(tmp_path):
    def start_server(*options):
        port = free_port()
        stack.enter_context(redis_server(tmp_path, "--maxmemory", "30mb", *options, port=port))
        client = stack.enter_context(redis.Redis("127.0.0.1", port, retry=None))
        eventually(lambda: answers(client))
        return Server(port, client)

    with ExitStack() as stack:
        yield start_server


@pytest.mark.parametrize(
    ("info_mib", "stated", "budget_mib"),
    [
        ({"maxmemory": 30, "used_memory": 17}, None, 1),
        ({"maxmemory": 30, "used_memory": 26}, None, 0),
        ({"maxmemory": 10_000, "used_memory": 9_000}, None, 64),
        ({"maxmemory": 0, "total_system_memory": 30, "used_memory": 17}, None, 1),
        ({"total_system_memory": 10_000, "used_memory": 900}, None, 2),
        ({"maxmemory": 1000, "used_memory": 17}, 30 * MIB, 1),
        ({}, 100 * MIB, 10),
        ({}, "100mb", 2),
    ],
)
def test_the_budget_follows_the_limit_and_the_data_of_others(info_mib, stated, budget_mib):
    info = {name: mib * MIB for name, mib in info_mib.items()}
    assert memory_of(info, {"cyme_maxmemory": stated}).budget_bytes(MIB) == budget_mib * MIB


@pytest.mark.parametrize("options", [(), NO_INFO])
def test_a_storm_displaces_only_its_own_oldest_copies(start, options):
    server = start(*options)
    server.storage().keep([copy("rare", "mail.rare")])
    server.storm()
    rare, *storm = server.kept()
    assert (rare, storm) == ("rare", [str(each) for each in range(60 - len(storm), 60)])
    report = server.report()
    assert MIB < report.used_bytes < 3 * MIB
    assert report.failed_tasks + report.gave_way == 61
    assert ("does not report its limit" in report.note) == bool(options)
    with server.reading() as tasks:
        assert tasks.count_given_way(["0", "1", "rare", "unknown"]) == 2
    assert all(server.client.ttl(key) > 0 for key in scripts.KEYS)


def test_copies_give_way_to_a_later_backlog_before_redis_evicts(start):
    server, sweeper = start("--maxmemory-policy", "allkeys-lru"), Sweeper()
    server.storm()
    assert sweeper.check(server.storage()) == ALERT_PERIOD_S
    for _ in range(13):
        for _ in range(32):
            server.client.lpush("celery", "x" * 65_000)
        sweeper.check(server.storage())
    server.storm(5)
    assert server.kept() == []
    assert server.client.info("stats")["evicted_keys"] == 0


def test_a_full_server_without_info_gets_its_memory_back(start):
    server = start(*NO_INFO)
    server.storm()
    server.keep_without_index(copy("old"))
    server.client.config_set("maxmemory", 1)
    Sweeper().check(server.storage())
    assert server.client.keys() == [scripts.GAVE_WAY.encode()]


def test_many_prefixes_leave_the_reserve_free(start):
    server = start()
    for number in range(12):
        server.storm(30, global_keyprefix=f"app{number}:")
    assert server.client.info("memory")["used_memory"] < 25 * MIB
    assert server.client.zcard(f"app11:{MOMENTS}") > 0


@pytest.mark.parametrize("lost", scripts.KEYS)
def test_the_loss_of_a_key_strands_nothing(start, lost):
    server = start()
    server.storm(3)
    server.client.delete(lost)
    server.storage().keep([copy("later")])
    Sweeper().check(server.storage())
    expected = {"later"} if lost == MESSAGES else {"0", "1", "2", "later"}
    assert server.client.zcard(scripts.ORDER) == len(expected)
    assert set(server.kept()) == expected
    with server.reading() as tasks:
        for task in tasks:
            tasks.drop(task)
    assert server.client.keys() == []


def test_the_copies_of_an_earlier_release_come_under_the_budget(start):
    server = start()
    server.keep_without_index(copy("rare", "pay"))
    for number in range(120):
        server.keep_without_index(copy(number))
    eventually(lambda: mend_index(server.storage()))
    kept = server.kept()
    assert (kept[0], kept[-1]) == ("rare", "119")
    assert server.report().used_bytes < 3 * MIB


def test_sweeps_go_on_while_an_earlier_release_writes(start):
    server, sweeper = start(), Sweeper()
    for count in (1, 2, 3):
        server.keep_without_index(copy(count, size=1))
        sweeper.check(server.storage())
        assert server.client.zcard(scripts.ORDER) == count


def test_more_copies_expire_than_one_script_removes(start):
    server, count = start(), 2 * scripts.REMOVED_MAX + 1
    old = [copy(number, size=1, age_s=AGE_S_MAX + 1) for number in range(count)]
    server.storage().keep([*old, copy("new")])
    assert server.kept() == ["new"]


@pytest.mark.parametrize("count", [0, 1])
def test_a_check_of_a_quiet_server_is_one_command(start, count):
    server, sweeper = start(), Sweeper()
    server.storm(count)
    sweeper.check(server.storage())
    before = server.client.info("stats")["total_commands_processed"] + 1
    assert sweeper.check(server.storage()) >= 10
    assert server.client.info("stats")["total_commands_processed"] - before == 1


def test_a_copy_that_goes_during_a_retry_is_reported(start):
    server = start()
    server.storage().keep([copy("first")])
    with server.reading() as tasks:
        (task,) = tasks
        server.storm()
        tasks.send(task)
    assert (tasks.sent, tasks.vanished) == (set(), {"first"})


def test_results_of_queued_urls_share_the_budget(start):
    server = start()
    server.storage().keep([copy("rare")])
    backend = _backend(celery.Celery(broker=server.url, set_as_current=False), server.url)
    response = {"status_code": 200, "headers": {}, "content": "x" * 500_000}
    for number in range(20):
        backend.store_result(str(number), response, "SUCCESS")
    assert backend.get_result("19") == response
    assert backend.get_result("0") == {**response, "content": "", "truncated": True}
    assert 0 < server.client.ttl(backend.get_key_for_task("0")) <= scripts.RESULT_GRACE_S
    report = server.report()
    assert (report.failed_tasks, 0 < report.results < 7) == (1, True)


def test_scripts_declare_their_keys(start):
    server = start()
    storage = server.storage(cyme_maxmemory=1)
    server.client.set("result", "x" * 2 * scripts.SMALL_RESULT_BYTES)
    server.keep_without_index(copy("old", size=1))
    with only_declared_keys(server.url):
        server.storage().keep([copy("new", size=1)])
        with server.reading() as tasks:
            tasks.drop(list(tasks)[-1])
        mend_index(storage)
        storage.count_result(b"result", 1, 100)
    assert server.client.keys() == [scripts.GAVE_WAY.encode()]


def test_a_worker_closes_only_the_subscription_of_a_branch_that_does_not_read(start):
    server = start("--maxmemory", "60mb")

    def names():
        return {each["name"] for each in server.client.client_list("pubsub")}

    topics = {"cyme-b1-events": "events", "flower": "events", "cyme-b2-events": "quiet"}
    with ExitStack() as stack:
        for name, topic in topics.items():
            sock = stack.enter_context(socket.create_connection(("127.0.0.1", server.port)))
            sock.sendall(f"CLIENT SETNAME {name}\r\nSUBSCRIBE {topic}\r\n".encode())
        eventually(lambda: names() == topics.keys())
        connection = stack.enter_context(kombu.Connection(server.url))
        events = UnreadEvents()
        events.on_sent(CHECK_EVENTS, connection)
        for _ in range(180):
            server.client.publish("events", "x" * 100_000)
        assert names() == topics.keys()

        def is_closed():
            events.on_sent(CHECK_EVENTS, connection)
            return "cyme-b1-events" not in names()

        eventually(is_closed)
        assert names() == {"flower", "cyme-b2-events"}
