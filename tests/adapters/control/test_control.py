"""Remote control tells a silent worker from a silent broker, and bears odd replies."""

import gc
import weakref

import pytest
from kombu import Exchange

from cyme.brokers.connection.latency import latency_of
from cyme.brokers.connection.serializers import by_stock_serializer, written
from cyme.brokers.control.batches import Batches
from cyme.brokers.control.control import CeleryControl
from cyme.brokers.control.inspection import CeleryInspections
from cyme.brokers.control.load import CeleryLoadProbe
from cyme.brokers.control.mailbox import Mailbox, PendingCommand, ReplyNames
from cyme.brokers.interfaces import MISSING, QueueProbe, QueueStatus
from cyme.errors import (
    AWAIT_LOAD,
    BrokerRefused,
    BrokerUnavailable,
    DeadlineExceeded,
    NotSupported,
    still_loading,
)
from cyme.models.records import Broker, BrokerOptions
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS
from tests.brokers.tasks.ground import queue
from tests.doubles import double

T = 60.0


@pytest.fixture
def control_of(workers):
    made = []

    def control_of(broker, **options):
        made.append(CeleryControl(broker, "b1", T, **options))
        return made[-1]

    yield control_of
    for each in made:
        each.close()


@pytest.fixture
def control(control_of):
    return control_of(RABBITMQ)


def failing(error):
    def serialize(_body, _broker):
        raise error

    return serialize


@pytest.mark.parametrize("broker", [RABBITMQ, REDIS], ids=["rabbitmq", "redis"])
def test_a_silent_worker_costs_the_timeout_and_not_the_others_answers(
    workers, control_of, clock, broker
):
    workers.answers["w1"] = {"ping": "pong"}
    began = clock.monotonic()
    assert control_of(broker).ask(["w1", "w2"], "ping", {}, timeout_s=3) == {"w1": "pong"}
    assert 3 <= clock.monotonic() - began < 5


def test_on_redis_the_replies_need_no_second_socket_and_no_declaration(workers, redis, control_of):
    workers.answers["w1"] = {"stats": {"pid": 7}}
    assert control_of(REDIS).stats("w1", timeout_s=T) == {"pid": 7}
    assert (redis.connections, redis.arguments_of("LLEN")) == (1, [])


def test_a_question_has_the_exchange_and_the_format_of_the_application(rabbitmq, control_of):
    options = BrokerOptions(control_exchange="shop", accepts=("msgpack",))
    control_of(Broker(RABBITMQ.url, options)).tell_all("ping", {}, timeout_s=T)
    question = rabbitmq.published[0]
    assert question.exchange == "shop.pidbox"
    assert question.properties["content_type"] == "application/x-msgpack"


def test_answers_come_by_the_name_of_a_queue_that_has_no_binding(rabbitmq, workers, control):
    control.ask(["w1"], "ping", {}, timeout_s=1)
    [name] = rabbitmq.queues
    assert workers.questions[0]["reply_to"] == {"exchange": "", "routing_key": name}
    assert rabbitmq.bindings == set()


def test_a_worker_that_does_not_answer_exceeds_the_deadline(control):
    with pytest.raises(DeadlineExceeded, match="w1 did not answer to stats"):
        control.stats("w1", timeout_s=1)


def test_a_worker_that_reports_only_some_of_its_tasks_is_not_taken_for_idle(workers, control):
    workers.answers["w1"] = {"active": []}
    with pytest.raises(DeadlineExceeded, match="w1 did not report its tasks"):
        control.held("w1", timeout_s=1)


def test_the_error_of_a_worker_is_a_refusal(workers, control):
    workers.answers["w1"] = {"autoscale": {"error": "Autoscale not enabled"}}
    with pytest.raises(BrokerRefused, match="w1 refused autoscale: Autoscale not enabled"):
        control.autoscale("w1", 1, 2, timeout_s=T)


def test_a_broker_that_does_not_return_the_echo_is_unavailable_and_left(rabbitmq, control_of):
    rabbitmq.policy = {"withholds": True}
    with pytest.raises(BrokerUnavailable, match="accepts messages and delivers none"):
        control_of(RABBITMQ).poll([], with_limits=False, timeout_s=1)
    assert rabbitmq.connections == []


def test_calls_share_one_connection_until_it_fails(way, control_of):
    control = control_of(Broker(way.url))
    control.poll([], with_limits=False, timeout_s=T)
    way.cut()
    with pytest.raises(BrokerUnavailable):
        control.poll([], with_limits=False, timeout_s=T)
    assert control.poll([], with_limits=False, timeout_s=T) == {}


def test_questions_about_the_connection_open_none(rabbitmq, control):
    assert control.server(timeout_s=T) == ""
    assert control.refuses_connections(timeout_s=T) is False
    assert control.return_tasks(None, timeout_s=T) == ()
    assert rabbitmq.attempts == 0


def test_a_lasting_connection_and_a_new_one_name_the_same_server(redis, any_broker, control_of):
    redis.info = {"run_id": "r1"}
    control = control_of(any_broker.broker)
    control.poll([], with_limits=False, timeout_s=T)
    inspection = CeleryInspections("b1").inspect(any_broker.broker, [], timeout_s=T)
    assert control.server(timeout_s=T) == inspection.server != ""


def test_a_command_is_not_sent_while_its_serializer_loads(rabbitmq, control_of):
    control = control_of(RABBITMQ, serialize=failing(still_loading("It has to")))
    with pytest.raises(BrokerUnavailable, match="has to serialize the command") as caught:
        control.stats("w1", timeout_s=T)
    assert caught.value.suggests(AWAIT_LOAD)
    assert rabbitmq.attempts == 0


def test_a_serializer_that_cannot_work_gives_its_own_reason(control_of):
    control = control_of(RABBITMQ, serialize=failing(NotSupported("It accepts only xml.")))
    with pytest.raises(BrokerUnavailable, match="accepts only xml"):
        control.stats("w1", timeout_s=T)


def test_a_reply_that_cannot_be_unpacked_is_no_answer(workers, control, caplog):
    workers.answers["w1"] = {"ping": "pong"}
    workers.headers = {"compression": "application/x-gzip"}
    assert control.ask(["w1"], "ping", {}, timeout_s=1) == {}
    assert "the answer of a worker is refused" in caplog.text


def test_the_application_reads_only_the_replies_that_are_not_json(workers, control_of):
    workers.answers["w1"] = {"ping": "pong"}
    decoded = []

    def decode(message):
        decoded.append(message.content_type)
        return {"w1": "decoded"}

    control = control_of(RABBITMQ, decoder_of=lambda _broker: decode)
    assert control.ask(["w1"], "ping", {}, timeout_s=1) == {"w1": "pong"}
    workers.content_type = "application/x-own"
    assert control.ask(["w1"], "ping", {}, timeout_s=1) == {"w1": "decoded"}
    assert decoded == ["application/x-own"]


def test_a_mailbox_does_not_keep_the_answers_in_memory(workers, connected):
    class Answer(dict):
        """Unlike a plain one, it can have a weak reference."""

    workers.answers["w1"] = {"stats": {}}
    mailbox = Mailbox(connected(RABBITMQ), RABBITMQ, "m", lambda body: written(body, ["json"]))
    mailbox.open()
    command = PendingCommand("stats", {}, frozenset({"w1"}), answers=Answer())
    answers = weakref.ref(command.answers)
    mailbox.ask([command], T, T)
    del command
    gc.collect(0)
    assert answers() is None


def test_a_name_is_lent_to_one_mailbox_at_a_time():
    names = ReplyNames()
    with names.lend() as first, names.lend() as second:
        assert first != second
    with names.lend() as again:
        assert again == first


@pytest.mark.parametrize("count", [0, 1])
def test_fewer_than_two_questions_make_no_batch(count):
    mailbox = double(Mailbox)
    commands = [PendingCommand("ping", {}, frozenset({"w1"})) for _ in range(count)]
    Batches().ask(mailbox, commands, T, T)
    mailbox.ask.assert_called_once_with(commands, T, T)
    assert [each.also for each in commands] == [None] * count


@pytest.mark.parametrize(
    "declared", [{}, {"exchange": "new"}, {"exchange": "new", "options": {"queue_durable": False}}]
)
def test_a_queue_that_exists_with_other_arguments_is_refused(any_rabbitmq, control_of, declared):
    any_rabbitmq.declare("orders", {"x-max-priority": 9}, exchange=Exchange("orders", "topic"))
    with pytest.raises(BrokerRefused, match=r"queue 'orders'.*inequivalent arg.*Change its"):
        control_of(any_rabbitmq.broker).check_queue(queue("orders", **declared), timeout_s=T)
    assert not any_rabbitmq.has_exchange("new")


def test_a_missing_queue_with_a_name_alone_is_left_to_its_worker(any_rabbitmq, control_of):
    control_of(any_rabbitmq.broker).check_queue(queue("orders"), timeout_s=T)
    assert (any_rabbitmq.length("orders"), any_rabbitmq.has_exchange("orders")) == (None, False)


def test_a_queue_that_has_passed_at_a_distant_broker_is_not_tried_again(rabbitmq, control, clock):
    with latency_of(RABBITMQ).measuring():
        clock.advance(0.1)
    for _ in range(2):
        control.check_queue(queue("orders"), timeout_s=T)
    assert rabbitmq.names_in("queue_declare") == ["orders"]


# --- the load for the scaler --------------------------------------------------------------------


@pytest.fixture
def queues():
    return double(QueueProbe)


@pytest.fixture
def load_probe(workers, queues):
    probe = CeleryLoadProbe("b1", by_stock_serializer, lambda _: queues, RABBITMQ)
    yield probe
    probe.close()


def test_a_missing_queue_is_empty_and_an_unreadable_one_has_no_depth(load_probe, queues):
    queues.poll.return_value = {
        "full": QueueStatus(depth=3),
        "missing": QueueStatus(error=MISSING),
        "unreadable": QueueStatus(error="its node is down"),
    }
    assert load_probe.depths(["any"], timeout_s=T) == {"full": 3, "missing": 0}


def test_without_workers_no_load_is_asked_for(rabbitmq, load_probe):
    assert load_probe.loads([], with_scheduled=False, timeout_s=T) == {}
    assert rabbitmq.attempts == 0


def test_only_a_worker_that_runs_a_task_with_a_rate_limit_is_throttled(workers, load_probe):
    idle = {"active_queues": [], "reserved": [], "active": []}
    tasks = {**idle, "registered": ["mail [rate_limit=1/m]", "pay"]}
    workers.answers = {task: {**tasks, "stats": {"total": {task: 1}}} for task in ("mail", "pay")}
    loads = load_probe.loads(["mail", "pay"], with_scheduled=False, timeout_s=T)
    assert (loads["mail"].is_throttled, loads["pay"].is_throttled) == (True, False)
