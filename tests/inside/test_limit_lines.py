"""A task that waited for a limit is the same task, and other tasks do not wait with it."""

import signal
from contextlib import contextmanager
from urllib.parse import urlsplit

import pytest
import redis
from kombu import Exchange, Queue
from kombu.utils.json import dumps

from cyme.worker_protocol.limits.amqp import AmqpSession
from cyme.worker_protocol.limits.definitions import SHARED, Line
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.limits.redis import list_of
from tests import own_servers, servers
from tests.inside.limited_shop import opened
from tests.system.marks import BROKERS
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.rabbitmq, pytest.mark.redis]


@pytest.fixture
def rabbitmq_url():
    """Yield a virtual host for one test, because tests declare the same queues in other ways."""
    with servers.rabbitmq() as url:
        yield url


@pytest.fixture(params=BROKERS)
def url(request):
    return request.getfixturevalue(f"{request.param}_url")


def started(shop):
    return [each[1] for each in shop.notes("start")]


def hold(shop, **options):
    """Take the only permit until ``shop.open("holder")``."""
    shop.send("holder", "holder", held=True, options=options)
    shop.until(lambda: "holder" in started(shop))


@pytest.mark.parametrize(
    ("pool", "last_signal"),
    [("prefork", signal.SIGTERM), pytest.param("gevent", signal.SIGQUIT, marks=pytest.mark.soak)],
)
def test_only_the_last_worker_gives_the_waiting_tasks_back(url, tmp_path, pool, last_signal):
    with opened(url, tmp_path) as shop, shop.celery.connection_for_read() as connection:
        shop.set_limit(at_once=1)
        shop.start(pool)
        hold(shop)
        for name in "abc":
            shop.send(name)
        shop.until(lambda: shop.usage() == (1, 3))
        shop.start(pool)
        session = session_on(connection.ensure_connection())
        (line,) = eventually(lambda: session.lines(shop.limit, None))
        shop.workers[0].terminate()
        shop.until(lambda: "Warm shutdown" in shop.output())
        shop.stays(lambda: started(shop) == ["holder"], 1)
        shop.until(lambda: shop.usage() == (1, 3) and session.is_served(line))
        shop.workers[1].send_signal(last_signal)
        shop.until(lambda: shop.usage() == (1, 0))  # whichever of the two withdraws last
        shop.workers[1].wait(60)
        queue = Queue(shop.name)(connection.channel())
        assert sorted(queue.get(no_ack=True).decode()[0][0] for _ in "abc") == list("abc")


#: A task must reach its line within this many seconds, also on a busy machine.
EXPIRES_S = 8

TWO_QUEUES = """
media = Exchange("media", type="topic")
dead = {"x-dead-letter-exchange": "dead"}
app.conf.task_queues = [
    Queue("first", [binding(media, routing_key="clip.#")], queue_arguments=dead),
    Queue("second", [binding(media, routing_key="*.hd")], queue_arguments=dead),
]
"""


def sent_to(key):
    media = Exchange("media", type="topic")
    return {"queue": Queue("", media, key), "declare": [media]}


def test_each_copy_of_a_message_returns_to_its_own_queue_as_it_was(url, tmp_path):
    with opened(url, tmp_path, TWO_QUEUES) as shop:
        shop.set_limit(at_once=1)
        shop.start("prefork")
        hold(shop, **sent_to("clip.low"))
        shop.send("both", options=sent_to("clip.hd"))
        shop.until(lambda: shop.usage() == (1, 2))
        with shop.celery.connection_for_read() as connection:
            session = session_on(connection.ensure_connection())
            lines = eventually(lambda: session.lines(shop.limit, None), 10)
        assert sorted(line.queue for line in lines) == ["first", "second"]
        shop.open("holder")
        shop.until(lambda: shop.usage() == (0, 0) and len(shop.names("end")) >= 3)
        (_, direct, headers), *waited = (each[1] for each in shop.notes("request"))
        assert waited == [["both", {**direct, "routing_key": "clip.hd"}, headers]] * 2
        assert shop.most_at_once() == 1


@pytest.mark.soak
def test_a_rejected_task_is_a_dead_letter_under_its_routing_key(rabbitmq_url, tmp_path):
    with (
        opened(rabbitmq_url, tmp_path, TWO_QUEUES, task_acks_late=True) as shop,
        shop.celery.connection_for_read() as connection,
    ):
        dead = Queue("dead", Exchange("dead"), "clip.low")(connection.channel())
        dead.declare()
        shop.set_limit(at_once=1)
        shop.start("prefork")
        hold(shop, **sent_to("clip.low"))
        shop.send("bad", then="reject", tries=2, options=sent_to("clip.low"))
        shop.send("late", options={**sent_to("clip.low"), "expires": EXPIRES_S})
        shop.until(lambda: shop.usage() == (1, 2))
        shop.stays(lambda: shop.usage() in {None, (1, 2)}, EXPIRES_S)
        shop.open("holder")
        letters = []

        def rejected():
            letters.extend(filter(None, [dead.get(no_ack=True)]))
            return [each for each in letters if each.headers["x-first-death-reason"] == "rejected"]

        [letter] = eventually(rejected, 30)
        assert letter.headers["x-first-death-queue"] == "first"
        assert started(shop) == ["holder", "bad", "bad"]


@pytest.mark.soak
def test_a_task_that_waits_between_its_crashes_reaches_the_delivery_limit(rabbitmq_url, tmp_path):
    quorum = {"x-queue-type": "quorum", "x-delivery-limit": 2}
    more = f"app.conf.task_queues = [Queue('counted', queue_arguments={quorum!r})]"
    late = {"task_acks_late": True, "task_reject_on_worker_lost": True}
    with opened(rabbitmq_url, tmp_path, more, **late) as shop:
        shop.set_limit(starts=1, period_s=2.0)
        shop.start("prefork")
        to_queue = {"queue": Queue("counted", queue_arguments=quorum)}
        shop.send("bad", then="crash", options=to_queue)
        shop.until(lambda: len(started(shop)) == 3)
        shop.send("behind", options=to_queue)
        shop.until(lambda: "behind" in started(shop))
        shop.stays(lambda: started(shop) == ["bad", "bad", "bad", "behind"], 3)


@pytest.mark.soak
def test_waiting_tasks_start_by_priority_and_then_by_age(url, tmp_path):
    with opened(url, tmp_path, task_queue_max_priority=9) as shop:
        shop.set_limit(at_once=1)
        # On RabbitMQ two workers may each call a task at the same moment, and either may start.
        shop.start(*(["prefork"] if url.startswith("amqp") else ["prefork", "threads"]))
        hold(shop)
        low, high = (0, 9) if url.startswith("amqp") else (9, 0)
        tasks = [("low-1", low), ("high-1", high), ("low-2", low), ("high-2", high)]
        for count, (name, priority) in enumerate(tasks, start=1):
            shop.send(name, options={"priority": priority})
            shop.until(lambda count=count: shop.usage() == (1, count))
        shop.stays(lambda: len(started(shop)) == 1, 1)  # each worker learns of the other's lines
        shop.open("holder")
        shop.until(lambda: len(started(shop)) == 5)
        assert started(shop)[1:] == ["high-1", "high-2", "low-1", "low-2"]


@pytest.mark.soak
def test_a_discarded_task_leaves_its_turn_to_the_next(url, tmp_path):
    with opened(url, tmp_path) as shop:
        shop.set_limit(at_once=1)
        shop.start("gevent")
        hold(shop)
        ids = [shop.send("revoked").id for _ in range(60)]  # a call each would take two minutes
        shop.send("last")
        shop.until(lambda: shop.usage() == (1, 61))
        assert shop.celery.control.revoke(ids, reply=True, limit=1, timeout=20)
        shop.open("holder")
        shop.until(lambda: started(shop) == ["holder", "last"])


def park_as_cyme_0_2(session, line, message):
    """Add a message to a line without its past, its label or a turn."""
    if isinstance(session, AmqpSession):
        session._open_line(line)
        assert session._publish(line.name, session._waiting_copy(message))
    else:
        session._client.lpush(line.name, dumps(message._raw))
        session._client.sadd(list_of(line.limit), line.entry)


@pytest.mark.soak
def test_tasks_in_the_lines_of_an_earlier_worker_run(url, tmp_path):
    with opened(url, tmp_path) as shop, shop.celery.connection_for_read() as connection:
        shop.set_limit(at_once=1, per="tenant", total=1)
        names = [f"t{number}" for number in range(5)]
        queue = shop.celery.amqp.queues[shop.name](connection.channel())
        with shop.celery.connection_for_read() as other:
            earlier = session_on(other.ensure_connection())
            for name, key in zip(names, [SHARED, "a", "b", "b", "c"], strict=True):
                shop.send(name, key)
                message = eventually(queue.get, 10)
                park_as_cyme_0_2(earlier, Line(shop.limit.name, shop.name, key), message)
                message.ack()
        shop.start("solo")
        shop.until(lambda: shop.names("end") == names and shop.usage() == (0, 0))


@contextmanager
def forbidding(kind, request, directory):
    """Yield a broker's URL, and a function that permits or forbids the names of limits."""
    if kind == "redis":
        port = own_servers.free_port()
        client = redis.Redis(port=port)
        with own_servers.redis_server(directory, port=port):
            eventually(lambda: own_servers.answers(client))
            keys = ["resetkeys", "~limits*", "~_kombu*", "~unacked*", "~*pidbox*", "~cyme.failed*"]
            yield (
                f"redis://127.0.0.1:{port}/0",
                lambda may: client.execute_command(
                    "ACL", "SETUSER", "default", *keys, *["~*"] * may
                ),
            )
        return
    url = request.getfixturevalue("rabbitmq_url")
    parts = urlsplit(url)
    if not parts.path.startswith("/cyme-test-"):
        pytest.skip("the test has no virtual host of its own")

    def permit(may):
        names = [".*" if may else r"^(?!cyme\.limit\.)"] * 3
        servers.rabbitmqctl("set_permissions", "-p", parts.path[1:], parts.username, *names)

    yield url, permit


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["redis", "classic", "quorum"])
def test_other_tasks_go_on_while_the_broker_forbids_the_limit(kind, request, tmp_path):
    arguments = {} if kind == "redis" else {"x-queue-type": kind}
    more = f"app.conf.task_queues = [Queue('limits', queue_arguments={arguments!r})]"
    to_queue = {"queue": Queue("limits", queue_arguments=arguments)}
    with forbidding(kind, request, tmp_path) as (url, permit), opened(url, tmp_path, more) as shop:
        permit(False)
        shop.set_limit(at_once=1)
        shop.start("prefork", options=["--autoscale=3,3"])
        names = sorted(f"t{number}" for number in range(40))
        for name in names:
            shop.send(name, options=to_queue)
        shop.send("free", task="other", options=to_queue)
        shop.until(lambda: shop.names("other"))
        assert not started(shop)
        if kind == "classic":
            shop.set_limit()
        else:
            permit(True)
        shop.until(lambda: shop.names("end") == names)


@pytest.mark.soak
def test_waiting_tasks_keep_the_order_of_their_queues(redis_url, tmp_path):
    options = {"queue_order_strategy": "priority"}
    with opened(redis_url, tmp_path, broker_transport_options=options) as shop:
        shop.set_limit(at_once=1)
        shop.start("prefork", options=["-Q", "urgent,bulk"])
        hold(shop, queue="bulk")
        for name in ("bulk-1", "bulk-2", "urgent-1", "urgent-2"):
            shop.send(name, options={"queue": name[:-2]})
        shop.until(lambda: shop.usage() == (1, 4))
        shop.open("holder")
        shop.until(lambda: len(started(shop)) == 5)
        assert started(shop)[1:] == ["urgent-1", "urgent-2", "bulk-1", "bulk-2"]
