"""Limits, copies, stored rules and signs under the policies and the alarms of a RabbitMQ."""

import json
from contextlib import ExitStack, closing, contextmanager

import pytest
from amqp.exceptions import NotFound
from kombu import Connection, Exchange, Queue

from cyme.brokers.control import signs
from cyme.brokers.queues import policies
from cyme.brokers.queues.limits import KombuLimitReader
from cyme.brokers.queues.probe import KombuProbe
from cyme.models.limits import TaskLimit
from cyme.models.records import Broker
from cyme.worker_protocol.failed_tasks import PRESENT_QUEUES
from cyme.worker_protocol.limits import amqp_lines
from cyme.worker_protocol.limits.session import NotParked, Waiter
from cyme.worker_protocol.stored_rules.opening import store_on
from tests.brokers.queues.test_limit_sessions import Worker
from tests.brokers.tasks.ground import unique
from tests.own_servers import rabbitmq_server
from tests.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(300)]


class Host:
    def __init__(self, url, control):
        self.url, self._control = url, control

    def set_policy(self, **rules):
        definition = json.dumps({name.replace("_", "-"): it for name, it in rules.items()})
        self._control("set_policy", "all", "^(cyme|celeryev)", definition, "--apply-to", "queues")

    @contextmanager
    def alarm(self):
        self._control("set_vm_memory_high_watermark", "0.0001")
        try:
            yield
        finally:
            self._control("set_vm_memory_high_watermark", "0.6")


@pytest.fixture(scope="module")
def host(tmp_path_factory):
    with rabbitmq_server(tmp_path_factory.mktemp("rabbitmq")) as server:
        yield Host(*server)


@pytest.fixture
def stack():
    with ExitStack() as opened:
        yield opened


def test_what_expires_by_design_is_no_dead_letter(host, stack, monkeypatch):
    monkeypatch.setattr(amqp_lines, "UNDER_WAY_S_MAX", 0.01)
    monkeypatch.setitem(signs._QUEUE, "x-message-ttl", 1)
    host.set_policy(dead_letter_exchange="dead")
    connection = stack.enter_context(Connection(host.url))
    dead = Queue("dead", Exchange("dead", "fanout"))(connection.channel())
    dead.declare()
    worker = Worker(host.url, stack, starts=1, period_s=0.5)
    worker.session.try_permissions(worker.limit)
    list(signs.swapped(connection, ["sign"], []))
    worker.park("all-1")
    assert worker.call()[0] == 1
    assert worker.session.acquire(worker.limit, "all")
    eventually(lambda: worker.session.free(worker.limit, "all", 1))
    assert dead.get() is None


@pytest.mark.parametrize("policy", [{"max_length": 1}, {"message_ttl": 0}])
def test_a_policy_that_shortens_the_log_changes_no_rate(host, stack, policy):
    host.set_policy(**policy)
    first, second = (Worker(host.url, stack, starts=5, period_s=3600.0) for _ in range(2))
    sessions = [first.session, second.session] * 5
    granted = sum(each.acquire(first.limit, "all") is not None for each in sessions)
    assert 4 <= granted <= 5


@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish"])
def test_each_change_of_a_document_shows_under_a_maximum_length(host, stack, overflow):
    host.set_policy(max_length=2, overflow=overflow)
    store = store_on(stack.enter_context(Connection(host.url)).ensure_connection())
    document = unique("cyme.rules.")
    for number in range(4):
        before = store.version(document)
        store.replace(document, store.read(document), b"%d" % number)
        assert store.version(document) != before
    assert list(store.read(document).values()) == [b"3"]


class Kept:
    """Queues with messages of 100 bytes, and the branch that looks after them."""

    def __init__(self, host, stack):
        self._url, self._stack = host.url, stack
        self._connection = stack.enter_context(Connection(host.url))
        self._connection.transport_options["confirm_publish"] = True
        self.channel = self._connection.channel()
        for name in (policies.LINES_WITNESS, policies.COPIES_WITNESS, PRESENT_QUEUES.first):
            self.channel.exchange_delete(name)
            self.channel.queue_delete(name)
        self.start_branch()

    def start_branch(self):
        self.probe = self._stack.enter_context(closing(KombuProbe(Broker(self._url), "b1")))

    def fill(self, queue, count):
        self.channel.queue_declare(queue, durable=True, auto_delete=False)
        for _ in range(count):
            self.channel.basic_publish(self.channel.prepare_message(bytes(100)), "", queue)

    def fill_line(self, count):
        line = unique("cyme.limit.")
        self.fill(line, count)
        self.probe.follow_lines({line: self.length(line)})

    def length(self, queue):
        try:
            return self.channel.queue_declare(queue, passive=True).message_count
        except NotFound:
            return None

    def named(self):
        self.probe.make_room(timeout_s=10)
        return {(it.policy, it.is_of_lines): it.value for it in self.probe.policy_losses()}


@pytest.fixture
def kept(host, stack):
    return Kept(host, stack)


def test_copies_outlast_expires_while_a_branch_runs_and_the_next_names_it(host, kept):
    def outlast_an_unused_queue(meanwhile):
        unused = unique("cyme.unused.")
        kept.fill(unused, 0)
        bound = Exchange(unused, "fanout", auto_delete=True)
        Queue(unused, bound)(kept.channel).declare()

        def is_gone():  # the exchange goes with the queue, and asking for it is no use of that
            meanwhile()
            try:
                kept.channel.exchange_declare(unused, "fanout", passive=True)
            except NotFound:
                return True
            return False

        eventually(is_gone, 30)

    host.set_policy(expires=2000)
    kept.fill(PRESENT_QUEUES.first, 3)
    outlast_an_unused_queue(kept.named)
    assert (kept.named(), kept.length(PRESENT_QUEUES.first)) == ({}, 3)
    outlast_an_unused_queue(lambda: None)
    kept.start_branch()
    assert kept.named() == {("expires", False): None}


def test_a_branch_names_message_ttl(host, kept):
    host.set_policy(message_ttl=1000)
    kept.fill_line(1)
    assert 1 <= eventually(kept.named, 30)["message-ttl", True] < 30


@pytest.mark.parametrize(
    ("policy", "key", "value"),
    [
        ({"max_length": 20}, "max-length", 20),
        ({"max_length_bytes": 2000}, "max-length-bytes", pytest.approx(2000, rel=0.1)),
    ],
)
def test_a_branch_names_a_bound_only_when_a_queue_has_reached_it(host, kept, policy, key, value):
    host.set_policy(**policy)
    kept.fill(PRESENT_QUEUES.first, 5)
    kept.fill_line(5)
    assert kept.named() == {}
    kept.fill(PRESENT_QUEUES.first, 25)
    assert kept.named() == {(key, False): value}
    kept.fill_line(30)
    assert kept.named() == {(key, False): value, (key, True): value}
    assert kept.length(PRESENT_QUEUES.first) == 20


def test_a_full_line_that_refuses_tasks_loses_none_and_leaves_no_witness(host, kept, monkeypatch):
    host.set_policy(max_length=20, overflow="reject-publish")
    kept.fill_line(20)
    assert (kept.named(), kept.length(policies.LINES_WITNESS)) == ({}, 1)
    monkeypatch.setattr(policies, "WITNESS_STAYS_S", 0.0)
    kept.probe.follow_lines({})
    assert (kept.named(), kept.length(policies.LINES_WITNESS)) == ({}, None)


def test_a_branch_reads_the_figures_of_a_limit_during_an_alarm(host):
    reader = KombuLimitReader("b1")
    limit = TaskLimit(task=unique("task"), at_once=1)
    with host.alarm():
        (usage,) = reader.usage(Broker(host.url), "shop", [limit], timeout_s=10.0)
    assert (usage.task, usage.in_use) == (limit.task, 0)


def test_an_alarm_blocks_no_permit_and_doubles_no_task(host, stack):
    host.set_policy(overflow="reject-publish")
    worker = Worker(host.url, stack, at_once=2, starts=3, period_s=3600.0)
    session, limit = worker.session, worker.limit
    worker.send("all-2")
    waiters = [Waiter(limit, worker.queue, "all", eventually(worker.queue.get))]
    worker.park("all-1")
    with host.alarm(), pytest.MonkeyPatch.context() as patch:
        patch.setattr("cyme.worker_protocol.limits.amqp.TICKET_PERIOD_S", 3600)
        assert session.store(waiters) == session.store(waiters) == [None]
        for _ in range(3):
            session.release(session.acquire(limit, "all"))
        assert session.acquire(limit, "all") is None
        with pytest.raises(NotParked, match="alarm"):
            worker.call()
    eventually(lambda: session.keep_alive() or session.store(waiters) == [True])
    assert list(worker.lines().values()) == [2]
