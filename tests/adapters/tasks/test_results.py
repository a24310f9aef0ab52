"""A result is looked for where its worker puts it, and an absent store is no pending task."""

import json
import logging
from contextlib import closing

import pytest
from celery import Celery
from gevent.event import Event

from cyme.brokers.tasks import replies
from cyme.brokers.tasks.gateway import CeleryTaskGateway
from cyme.brokers.tasks.kept_application import KeptApplication
from cyme.brokers.tasks.messages import webhook_task
from cyme.brokers.tasks.result_files import ResultFiles
from cyme.brokers.tasks.routes import direct_route
from cyme.brokers.tasks.waiters import ResultWaiter, ResultWaiters
from cyme.errors import BrokerUnavailable, NotSupported, StorageUnavailable
from cyme.models.application import ApplicationSource
from cyme.models.task_ids import CHANCE_BYTES, task_id
from cyme.models.tasks import PENDING, SendOptions, WebhookRequest
from cyme.worker_protocol.local_channel import RESULTS
from tests.adapters.client import imitated
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS, Error, redis_with
from tests.adapters.relay import SQS
from tests.waiting import eventually

T = 60.0
OWN = task_id("b1", bytes(CHANCE_BYTES))
SUCCESS = json.dumps({"status": "SUCCESS", "result": 3}).encode()
SOURCE = ApplicationSource(celery_app="shop", python="python")
REPLIES = replies.reply_queue_of("b1")


@pytest.fixture
def gateway(rabbitmq, redis, kept, clock, interpreter, monkeypatch):
    monkeypatch.setattr(replies, "CATCH_UP_TIMEOUT_S", 0)
    rabbitmq.on_silence = lambda timeout_s: timeout_s == replies.TICK_S and Event().wait()
    route = direct_route("b1", kept, clock)
    gateway = CeleryTaskGateway("b1", kept, clock, interpreter, lambda _broker: route)
    yield gateway
    gateway.stop(T)


def outcome(gateway, broker=RABBITMQ, result_backend=None, uuid=OWN):
    return gateway.outcome(uuid, broker=broker, result_backend=result_backend, timeout_s=T)


# --- replies ------------------------------------------------------------------------------------


@pytest.fixture
def reply(any_rabbitmq):
    """Return a function that leaves a result in the branch's queue."""
    REPLIES(any_rabbitmq).declare()

    def reply(uuid=OWN, **options):
        any_rabbitmq.add(REPLIES.name, SUCCESS, correlation_id=uuid, **options)

    return reply


def test_only_the_results_of_the_own_tasks_are_stored_and_all_leave_the_broker(
    any_rabbitmq, gateway, reply, kept
):
    for uuid in (task_id("b2", bytes(CHANCE_BYTES)), "nobody's", "x" * 200, None, OWN):
        reply(uuid)
    assert outcome(gateway, any_rabbitmq.broker).result == 3
    gateway.stop(T)
    assert (kept, any_rabbitmq.take(REPLIES.name)) == ({OWN: SUCCESS}, [])


def test_the_queue_of_replies_outlives_its_branch_for_a_day(rabbitmq, gateway):
    outcome(gateway)
    gateway.stop(T)
    queue = rabbitmq.queues["cyme.results.b1"]
    assert (queue.durable, queue.arguments["x-expires"]) == (True, 86_400_000)


@imitated
def test_a_result_is_collected_after_any_number_of_failures(rabbitmq, gateway, reply, monkeypatch):
    monkeypatch.setattr(replies, "RECONNECT_S_MIN", 0)
    reply()
    rabbitmq.before["queue_declare"] = lambda _: rabbitmq.attempts < 20 and rabbitmq.cut()
    assert gateway.wait(OWN, broker=RABBITMQ, result_backend=None, timeout_s=T).result == 3
    assert rabbitmq.attempts == 20


def test_a_result_stays_at_the_broker_until_it_is_stored(any_rabbitmq, gateway, reply, kept):
    reply()
    kept.failure = StorageUnavailable("The disk is full.")
    with pytest.raises(BrokerUnavailable, match="The disk is full"):
        outcome(gateway, any_rabbitmq.broker)
    kept.failure = None
    assert eventually(lambda: kept) == {OWN: SUCCESS}


@pytest.mark.parametrize(
    ("details", "words"),
    [
        ({"content_type": "application/x-yaml"}, "is not stored as JSON"),
        ({"headers": {"compression": "application/x-gzip"}}, "The result is refused"),
    ],
)
def test_a_reply_that_cannot_be_read_ends_its_task(
    any_rabbitmq, gateway, reply, kept, details, words
):
    reply(**details)
    assert words in outcome(gateway, any_rabbitmq.broker).result["exc_message"]
    assert list(kept) == [OWN]


@imitated
def test_a_broker_without_heartbeats_is_left(rabbitmq, gateway, reply):
    reply()
    rabbitmq.has_heartbeats = False
    with pytest.raises(BrokerUnavailable, match="heartbeats"):
        outcome(gateway)


def test_while_the_broker_is_down_only_stored_results_are_known(rabbitmq, gateway, kept):
    rabbitmq.refusal = ConnectionRefusedError(111, "Connection refused")
    with pytest.raises(BrokerUnavailable, match="Connection refused"):
        outcome(gateway)
    kept[OWN] = SUCCESS
    assert outcome(gateway).result == 3


def test_a_wait_at_a_broker_that_hangs_does_not_call_the_task_pending(rabbitmq, gateway):
    rabbitmq.before["queue_declare"] = lambda _queue: Event().wait()
    with pytest.raises(BrokerUnavailable, match="it does not answer"):
        gateway.wait(OWN, broker=RABBITMQ, result_backend=None, timeout_s=0.001)


# --- stores -------------------------------------------------------------------------------------


def test_on_redis_a_result_lies_under_celerys_key_with_the_applications_prefix(any_redis, gateway):
    broker = redis_with(any_redis.broker, global_keyprefix="shop:")
    any_redis.store({f"shop:celery-task-meta-{OWN}": SUCCESS})
    assert outcome(gateway, broker).result == 3
    assert outcome(gateway, broker, uuid="unknown") == PENDING


def test_the_failure_of_a_store_is_logged_without_its_password(redis, gateway, caplog):
    caplog.set_level(logging.DEBUG, "cyme.brokers.tasks.polling")
    redis.replies["MGET"] = Error("ERR out of order")
    with pytest.raises(BrokerUnavailable, match="out of order"):
        outcome(gateway, result_backend="redis://:hush-hush@127.0.0.1:1/1")
    assert caplog.messages[-1].startswith("the results of redis://")
    assert "hush-hush" not in caplog.text


@pytest.mark.parametrize("backend", ["db+sqlite://", "database://x", "cache+memory://"])
def test_a_backend_that_pickles_is_not_read(gateway, backend):
    with pytest.raises(NotSupported, match=r"can run code.*result_backend"):
        outcome(gateway, REDIS, backend)


def test_a_silent_application_fails_a_question_and_leaves_a_wait_pending(gateway, interpreter):
    interpreter.hang_at("ready")
    assert gateway.application_outcome(OWN, source=SOURCE, wait_s=0.001, timeout_s=0) == PENDING
    with pytest.raises(BrokerUnavailable, match="cannot be read"):
        gateway.application_outcome(OWN, source=SOURCE, wait_s=0, timeout_s=0.001)


def test_an_application_that_is_loaded_already_is_not_loaded_again(gateway, interpreter, clock):
    with closing(KeptApplication(SOURCE, interpreter, clock)) as application:
        application.load(timeout_s=T)
        gateway.use(application)
        gateway.abort(OWN, SOURCE, timeout_s=T)
    assert len(interpreter.programs) == 1


def test_only_whole_files_of_real_ids_are_results(relay):
    files = {OWN: SUCCESS, "0" * 36: SUCCESS[:-1], "../token": SUCCESS}
    relay.files["there", RESULTS] = {f"celery-task-meta-{it}": data for it, data in files.items()}
    assert ResultFiles(SQS, relay).poll(list(files)) == {OWN: SUCCESS}


def test_a_task_whose_callers_have_their_answer_is_not_polled_again():
    waiters = ResultWaiters()
    with waiters.added(ResultWaiter("a", False)), waiters.added(ResultWaiter("b", True)):
        waiters.notify("a", PENDING)
        waiters.notify("b", PENDING)
        assert waiters.tasks() == ["b"]


def test_the_description_of_a_queued_url_has_no_password_and_no_query():
    request = WebhookRequest(method="GET", url="http://app:hush@127.0.0.1:1/pay?card=4711")
    task = webhook_task(Celery(set_as_current=False), OWN, request, SendOptions(), now=0)
    described = task.headers["kwargsrepr"]
    assert ("/pay" in described, "hush" in described, "4711" in described) == (True, False, False)
