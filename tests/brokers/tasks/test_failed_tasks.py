"""What workers keep of failed tasks is sent again as it was, and the rest stays."""

import json
import time
from contextlib import closing
from types import SimpleNamespace

import celery
import kombu
import pytest

from cyme.brokers.queues.probe import KombuProbe
from cyme.brokers.tasks import failed_tasks_amqp
from cyme.brokers.tasks.failed_tasks import failed_tasks
from cyme.errors import BrokerUnavailable
from cyme.inside.worker.failed_tasks import FailedTaskKeeper
from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.storage import amqp_copies
from cyme.models.records import Broker
from cyme.worker_protocol.failed_tasks import PRESENT_QUEUES, QUEUES, READER_MARK
from cyme.worker_protocol.storage.scripts import KEYS
from tests.brokers.tasks.ground import unique
from tests.servers import rabbitmqctl
from tests.waiting import eventually

pytestmark = [pytest.mark.rabbitmq, pytest.mark.redis]

#: Whoever looks right after a message was sent, over another connection, finds it.
CONFIRMED = {"confirm_publish": True}


class Shop:
    """An application whose tasks fail as soon as they are taken."""

    def __init__(self, url):
        self.broker = Broker(url)
        self.queue = unique("q")
        self.app = celery.Celery(broker=url, set_as_current=False)
        self.app.conf.task_default_queue = self.queue
        self.app.conf.broker_transport_options = CONFIRMED
        self.connection = kombu.Connection(url, transport_options=CONFIRMED)
        worker = SimpleNamespace(app=self.app, hostname="w1@box", consumer=self)
        self.worker = FailedTaskKeeper(worker, Life())
        self.failed_in = self.queue
        self.taken = []

    def fail(self, *args, name="shop.charge", is_expired=False, **options):
        """Send a task, take it from its queue and have it fail, maybe after it had expired."""
        uuid = self.app.send_task(name, args, **options).id
        message = self.take()
        assert message.headers["id"] == uuid
        if is_expired:
            message.headers["expires"] = "2001-01-01T00:00:00+00:00"
            message.properties["expiration"] = "1"
        self.worker.keep(SimpleNamespace(id=uuid, message=message))
        self.flush()
        return uuid

    def flush(self):
        eventually(lambda: not self.worker.sender.waiting(), 30)

    def take(self):
        """Return the next message; None if there is none."""
        with self.connection.channel() as channel:
            message = kombu.Queue(self.queue, channel=channel).get(no_ack=True)
        if message is not None:
            self.taken.append(message)
        return message

    def kept(self):
        with failed_tasks(self.broker, "test") as tasks:
            return [task.id for task in tasks]

    def send(self, *ids):
        with failed_tasks(self.broker, "test") as tasks:
            for task in tasks:
                if task.id in ids:
                    tasks.send(task)
            tasks.settle()
            return tasks


@pytest.fixture(params=["rabbitmq", "redis"])
def shop(request, monkeypatch):
    monkeypatch.setattr("cyme.inside.worker.failed_tasks.queue_of", lambda it, _: it.failed_in)
    url = request.getfixturevalue(f"{request.param}_url")
    with kombu.Connection(url) as connection:
        channel = connection.default_channel
        if request.param == "redis":
            channel.client.delete(*KEYS)
        else:
            channel.exchange_delete(READER_MARK)
            for queue in QUEUES:
                channel.queue_delete(queue)
    shop = Shop(url)
    yield shop
    shop.worker.sender.finish(time.monotonic() + 5)
    shop.connection.release()


def test_a_message_is_sent_again_as_it_was(shop):
    uuid = shop.fail("ä", {"n": 1.0}, retries=2, countdown=-5, priority=3, is_expired=True)
    assert shop.kept() == [uuid]
    done = shop.send(uuid)
    assert (done.sent, done.refused, done.unsure) == ({uuid}, set(), frozenset())
    first, again = shop.taken[0], shop.take()
    assert again.body == first.body
    fresh = {"retries": 0, "eta": None, "expires": None}
    assert again.headers == {**first.headers, **fresh}
    assert first.headers["retries"] == 2
    for name in ("correlation_id", "reply_to", "priority", "delivery_mode"):
        assert again.properties[name] == first.properties[name]
    assert shop.kept() == []


def test_what_is_to_wait_longer_does(shop):
    uuid = shop.fail(countdown=1000, expires=2000)
    shop.send(uuid)
    first, again = shop.taken[0], shop.take()
    assert again.headers["eta"] == first.headers["eta"] is not None
    assert again.headers["expires"] == first.headers["expires"] is not None


def test_the_others_stay_in_their_order(shop, monkeypatch):
    monkeypatch.setattr(failed_tasks_amqp, "WINDOW", 3)
    ids = [shop.fail(number) for number in range(8)]
    shop.send(ids[1], ids[6])
    left = [each for each in ids if each not in {ids[1], ids[6]}]
    assert shop.kept() == left
    with failed_tasks(shop.broker, "test") as tasks:
        tasks.drop(next(iter(tasks)))
    assert shop.kept() == left[1:]


def test_all_are_sent_however_few_come_at_a_time(shop, monkeypatch):
    monkeypatch.setattr(failed_tasks_amqp, "WINDOW", 3)
    ids = [shop.fail(number) for number in range(10)]
    with failed_tasks(shop.broker, "test") as tasks:
        for task in tasks:
            tasks.send(task)
            tasks.settle()
    assert tasks.sent == set(ids)
    assert shop.kept() == []


def test_a_message_whose_queue_is_not_known_takes_its_first_route(shop):
    shop.failed_in = ""
    uuid = shop.fail(exchange=shop.queue, routing_key=shop.queue)
    assert shop.send(uuid).sent == {uuid}
    assert shop.take().delivery_info["exchange"] == shop.taken[0].delivery_info["exchange"]


def test_a_broker_that_is_away_is_unavailable_in_time():
    began = time.monotonic()
    with pytest.raises(BrokerUnavailable), failed_tasks(Broker("redis://127.0.0.1:1/0"), "x"):
        pass
    assert time.monotonic() - began < 15


@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_a_storm_overflows_into_a_second_queue_and_is_sent_from_there(shop, monkeypatch):
    monkeypatch.setattr(amqp_copies, "ALLOWANCE_BYTES", 1)
    shop.app.tasks["shop.rare"] = SimpleNamespace(name="shop.rare")
    first, *storm = (shop.fail() for _ in range(4))
    rare = shop.fail(name="shop.rare")
    eventually(lambda: shop.kept() == [first, rare, *storm])
    with closing(KombuProbe(shop.broker, "test")) as probe:
        eventually(lambda: probe.storage(timeout_s=10).failed_tasks == 5)
    assert shop.send(storm[1], rare).sent == {storm[1], rare}
    assert shop.kept() == [first, storm[0], storm[2]]


def test_a_huge_message_is_not_compressed_again(shop, monkeypatch):
    packed = []
    monkeypatch.setattr("cyme.inside.worker.failed_tasks.body_sent", packed.append)
    shop.fail("x" * 5_000_000)
    assert (len(packed), shop.kept()) == (0, [])


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_a_message_that_fails_in_two_queues_returns_to_both(shop):
    uuid = shop.fail()
    shop.failed_in = unique("other")
    shop.worker.keep_message(uuid, shop.taken[0])
    shop.flush()
    shop.send(uuid)
    client = shop.connection.default_channel.client
    assert client.llen(shop.queue) == client.llen(shop.failed_in) == 1


def count_in(shop, queue):
    with shop.connection.channel() as channel:
        return channel.queue_declare(queue, passive=True).message_count


def lead(shop):
    """Do what the event leader does at a broker."""
    with closing(KombuProbe(shop.broker, "test")) as probe:
        probe.make_room(timeout_s=10)


@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_a_worker_uses_the_queues_of_0_5_until_a_branch_reads_the_others(shop, monkeypatch):
    monkeypatch.setattr(amqp_copies, "READER_MARK_PERIOD_S", 0.0)
    earlier = shop.fail()
    as_in_0_5 = {
        "x-queue-type": "classic",
        "x-max-length": 50_000,
        "x-max-length-bytes": 64 * 1024 * 1024,
        "x-message-ttl": 7 * 24 * 3600 * 1000,
    }
    shop.connection.default_channel.queue_declare(
        "cyme.failed", durable=True, auto_delete=False, arguments=as_in_0_5
    )
    lead(shop)
    later = shop.fail()
    assert (count_in(shop, "cyme.failed"), count_in(shop, PRESENT_QUEUES.first)) == (1, 1)
    assert shop.send(earlier, later).sent == {earlier, later}


@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_a_deleted_queue_is_declared_again(shop):
    lead(shop)
    shop.fail()
    shop.connection.default_channel.queue_delete(PRESENT_QUEUES.first)
    uuid = shop.fail()
    assert shop.kept() == [uuid]


@pytest.mark.long
@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_a_policy_neither_refuses_the_latest_copy_nor_fills_the_dead_letters(shop, request):
    host, dead = shop.connection.virtual_host, unique("dead")
    kombu.Queue(dead, kombu.Exchange(dead, "fanout"), channel=shop.connection.channel()).declare()
    policy = {"max-length": 2, "overflow": "reject-publish", "dead-letter-exchange": dead}
    if not rabbitmqctl("set_policy", "-p", host, dead, "^cyme[.]failed", json.dumps(policy)):
        pytest.skip("rabbitmqctl cannot set a policy")
    request.addfinalizer(lambda: rabbitmqctl("clear_policy", "-p", host, dead))
    earlier = [shop.fail() for _ in range(3)]
    assert (shop.kept(), shop.worker.sender.given_up().total()) == (earlier[:2], 1)
    lead(shop)
    later = [shop.fail() for _ in range(4)]
    assert shop.kept() == earlier[:2] + later[2:]
    assert count_in(shop, dead) == 0
