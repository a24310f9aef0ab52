"""A worker on SQS leaves no message hidden, and outlasts failed polls. No test makes a request."""

from contextlib import suppress
from queue import Empty
from types import SimpleNamespace

import pytest
from celery.exceptions import WorkerShutdown
from celery.worker.state import maybe_shutdown
from kombu.asynchronous import Hub
from kombu.asynchronous.aws.connection import AsyncHTTPResponse
from kombu.transport import SQS

from cyme.inside.worker.sqs import channel as sqs
from tests.doubles import double, recorder


@pytest.fixture
def channel(clock, monkeypatch):
    monkeypatch.setattr(sqs, "time", clock)
    qos = double(SQS.QoS, _delivered={})
    return double(
        SQS.Channel, wait_time_seconds=10, _active_queues=["orders"], qos=qos, hub=double(Hub)
    )


@pytest.mark.parametrize("is_answered", [True, False])
def test_a_stop_waits_for_the_open_poll_and_begins_no_other(channel, clock, is_answered):
    polls = sqs._OpenPolls()
    poll = recorder(SQS.Channel._get_async)
    stop = recorder(maybe_shutdown, side_effect=WorkerShutdown)
    polls.begin(poll, channel, "orders")
    clock.sleep(12)
    polls.begin(poll, channel, "orders")
    polls.maybe_shutdown(stop)
    polls.begin(poll, channel, "mail")
    poll.assert_called_once()
    if is_answered:
        polls.end(recorder(SQS.Channel._on_messages_ready), channel, "url", "orders", {})
    else:
        clock.sleep(2)
    with pytest.raises(WorkerShutdown):
        polls.maybe_shutdown(stop)


def test_the_messages_for_a_cancelled_consumer_become_visible_at_once(channel):
    deliver = recorder(SQS.Channel._on_messages_ready)
    changes = []
    # boto3 makes the class of its client at run time.
    channel.sqs.return_value = SimpleNamespace(
        change_message_visibility=lambda **it: changes.append(it)
    )
    for queue in ("orders", "gone"):
        sqs._deliver_or_release(
            deliver, channel, "u", queue, {"Messages": [{"ReceiptHandle": queue}]}
        )
    deliver.assert_called_once()
    assert changes == [{"QueueUrl": "u", "ReceiptHandle": "gone", "VisibilityTimeout": 0}]


def test_three_failed_polls_in_a_row_count_as_a_lost_connection(channel, clock):
    failures = sqs._FailedPolls()
    deliver = recorder(SQS.Channel._on_messages_ready)
    connected = []
    for answer in ([], [], {"Messages": []}, [], [], []):
        failures.on_answer(deliver, channel, "url", "orders", answer)
        assert deliver.call_args.args[-1] == (answer or {})
        connected.append(failures.is_connected())
    assert connected == [True] * 5 + [False]
    assert failures.pause(lambda *_: "polls", channel, "orders") != "polls"
    clock.sleep(sqs.FAILURE_KEPT_S + 1)
    assert failures.pause(lambda *_: "polls", channel, "orders") == "polls"
    assert failures.is_connected()


@pytest.mark.parametrize(
    ("status", "body", "is_throttled"),
    [(200, "Throttling", False), (400, "Throttling", True), (429, "", True), (403, "", False)],
)
def test_a_throttled_poll_is_an_empty_one_with_a_pause(channel, caplog, status, body, is_throttled):
    failures = sqs._FailedPolls()
    passed = []

    def kombu(*arguments):
        passed.append(arguments)

    for _ in range(2):
        failures.on_response(
            kombu, "ReceiveMessage", double(AsyncHTTPResponse, status=status, read=lambda: body)
        )
    failures.pause(kombu, channel, "orders")
    assert (len(passed), len(caplog.records)) == ((0, 1) if is_throttled else (3, 0))


@pytest.mark.parametrize("method", ["read", "read_in_loop"])
def test_an_empty_direct_queue_hardly_delays_the_others(channel, clock, method):
    read, waits_s = getattr(sqs._DirectQueue("dq.w1"), method), []

    def poll(channel, _queue):
        waits_s.append(channel.wait_time_seconds)
        raise Empty

    for queue in ("dq.w1", "orders", "dq.w1", "dq.w1"):
        with suppress(Empty):
            read(poll, channel, queue)
        clock.sleep(8)
    assert waits_s == [1, 10, 1]


def test_a_worker_does_without_a_refused_direct_queue_and_without_no_other(channel):
    denied = type("AccessDenied", (Exception,), {})
    direct = sqs._DirectQueue("dq.w1")
    consume = recorder(SQS.Channel.basic_consume)
    options = {"no_ack": False, "callback": print, "consumer_tag": "1"}
    with pytest.raises(TimeoutError):
        direct.declare(
            recorder(SQS.Channel.queue_declare, side_effect=TimeoutError), channel, "dq.w1"
        )
    direct.declare(recorder(SQS.Channel.queue_declare, side_effect=denied), channel, "dq.w1")
    with pytest.raises(denied):
        direct.declare(recorder(SQS.Channel.queue_declare, side_effect=denied), channel, "orders")
    for queue in ("dq.w1", "orders"):
        direct.consume(consume, channel, queue, **options)
    consume.assert_called_once_with(channel, "orders", **options)


def test_only_a_fifo_queue_gets_the_attributes_of_one(channel):
    def create(channel, *_):
        return channel.transport_options["sqs-creation-attributes"]

    given = {"FifoQueue": "true", "RedrivePolicy": "dead.fifo", "KmsMasterKeyId": "key"}
    channel.transport_options = {"sqs-creation-attributes": given}
    assert sqs._create_queue(create, channel, "dq-w1", {}) == {"KmsMasterKeyId": "key"}
    assert sqs._create_queue(create, channel, "orders.fifo", {}) == given
    given["RedrivePolicy"] = "dead"
    assert sqs._create_queue(create, channel, "dq-w1", {})["RedrivePolicy"] == "dead"
