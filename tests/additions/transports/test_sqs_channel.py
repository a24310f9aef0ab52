"""The additions for SQS as they are installed, on doubles of Kombu's classes."""

import time
from queue import Empty
from types import SimpleNamespace
from unittest.mock import call

import pytest
from celery.worker.consumer import Consumer
from kombu import Consumer as TaskConsumer
from kombu import Message
from kombu.asynchronous import Hub
from kombu.asynchronous.aws.connection import AsyncHTTPResponse
from kombu.asynchronous.aws.sqs.connection import AsyncSQSConnection
from kombu.asynchronous.http.curl import CurlClient
from kombu.transport import SQS

from cyme.inside.worker.sqs import channel as sqs
from cyme.inside.worker.sqs import extension_requests, handle_journal, visibility
from cyme.worker_protocol.handles import HIDDEN_S_MAX, HIDES_KEY, Journal
from cyme.worker_protocol.local_channel import HANDLES, REJECTED, VARIABLE
from tests.doubles import double, recorder

METHODS = (
    *("queue_declare", "basic_consume", "_create_queue", "_restore", "_loop1"),
    *("_get_bulk", "_get_async", "_on_messages_ready", "_messages_to_python"),
)


class AccessDenied(Exception):
    pass


@pytest.fixture
def kombu():
    """Gets the calls that reach Kombu's own methods."""
    kombu = recorder(SQS.Channel)
    kombu.ack = recorder(SQS.QoS.ack)
    kombu.reject = recorder(SQS.QoS.reject)
    kombu._on_list_ready = recorder(AsyncSQSConnection._on_list_ready)
    kombu.add_request = recorder(CurlClient.add_request)
    # Only Kombu 5.5 has this method.
    kombu.get_pool = lambda _client, _request: SimpleNamespace(connection_pool_kw={})
    return kombu


@pytest.fixture
def channel(worker, kombu, monkeypatch, clock, tmp_path):
    """The channel of a consumer of ``mail`` and ``orders``."""

    def class_with(*names):
        return type(
            "Double",
            (SimpleNamespace,),
            {"__hash__": object.__hash__} | {it: getattr(kombu, it) for it in names},
        )

    channel_class = class_with(*METHODS)
    channel_class.QoS = class_with("ack", "reject")
    channel_class.Client = class_with("_on_list_ready", "get_pool", "add_request")
    worker.pretend_transport("sqs")
    monkeypatch.setenv(VARIABLE, str(tmp_path))
    monkeypatch.setattr(sqs, "symbol_by_name", lambda _: channel_class.Client)
    for module in (sqs, visibility):
        monkeypatch.setattr(module, "time", clock)
        monkeypatch.setattr(
            module, "get_transport_cls", lambda _: double(SQS.Transport, Channel=channel_class)
        )
    channel = channel_class(
        closed=False,
        wait_time_seconds=10,
        visibility_timeout=1800,
        hub=double(Hub),
        qos=double(SQS.QoS, _delivered={}),
        _loop1=double(SQS.Channel)._loop1,
        _new_queue="url/{}".format,
        _message_to_python=lambda *_: {"headers": {"id": "t1", "task": "pay"}},
        _active_queues=["mail", "orders"],
        _noack_queues=[],
    )
    worker.consumer = double(Consumer)
    worker.consumer.task_consumer = double(TaskConsumer, channel=channel)
    return channel


def test_a_forbidden_direct_queue_is_asked_for_only_once(worker, channel, kombu):
    worker.install(sqs.install)
    channel.basic_consume("dq.w1", no_ack=False, callback=print, consumer_tag="1")
    kombu.queue_declare.side_effect = AccessDenied
    for _ in range(2):
        channel.queue_declare("dq.w1")
    with pytest.raises(AccessDenied):
        channel.queue_declare("celery")
    channel.basic_consume("celery", no_ack=False, callback=print, consumer_tag="2")
    assert (kombu.queue_declare.call_count, kombu.basic_consume.call_count) == (2, 2)


@pytest.mark.parametrize(
    ("version", "queue", "brings_task", "polls"),
    [
        ((5, 5, 4), "dq.w1", False, 1),
        ((5, 5, 4), "dq.w1", True, 2),
        ((5, 5, 4), "celery", False, 2),
        ((5, 6, 0), "dq.w1", False, 2),
    ],
)
def test_an_empty_direct_queue_rests_where_its_poll_blocks_the_event_loop(
    worker, channel, kombu, monkeypatch, version, queue, brings_task, polls
):
    monkeypatch.setattr("kombu.VERSION", version)
    worker.install(sqs.install)
    if brings_task:
        kombu._get_async.side_effect = lambda *_: channel.qos._delivered.update(tag="message")
    for _ in range(2):
        channel._get_async(queue)
        channel._on_messages_ready("url", queue, {})
    assert kombu._get_async.call_count == polls


def test_a_poll_without_an_answer_is_repeated_after_its_wait(worker, channel, kombu, clock):
    worker.install(sqs.install)
    for _ in range(3):
        channel._get_async("orders")
        clock.sleep((channel.wait_time_seconds + sqs.SQS_REPLY_MARGIN_S) / 2)
    assert kombu._get_async.call_count == 2


def test_a_message_that_cannot_be_returned_does_not_end_the_worker(
    worker, channel, kombu, caplog, monkeypatch
):
    monkeypatch.setattr("kombu.VERSION", (5, 6, 2))
    worker.install(sqs.install)
    channel.sqs = recorder(double(SQS.Channel).sqs, side_effect=AccessDenied)
    channel.canonical_queue_name = str
    channel._on_messages_ready("url", "gone", {"Messages": [{"ReceiptHandle": "r"}]})
    assert (kombu.method_calls, "could not be returned" in caplog.text) == ([], True)


def test_an_outage_is_logged_once_when_it_counts_as_one(worker, channel, caplog, clock):
    installed, seen = [], []
    worker.install(lambda hooks: installed.append(sqs.install(hooks)))
    for _ in range(4):
        channel._on_messages_ready("url", "orders", [])
        clock.sleep(sqs.FAILURE_KEPT_S)
        seen.append((installed[0](), len(caplog.records)))
    assert seen == [(True, 0), (True, 0), (False, 1), (False, 1)]


@pytest.mark.parametrize("status", [499, 500, 599])
def test_a_server_error_is_no_throttling(worker, channel, kombu, status):
    worker.install(sqs.install)
    response = double(AsyncHTTPResponse, status=status, read=str if status == 499 else None)
    assert (
        channel.Client()._on_list_ready(None, [], "ReceiveMessage", response)
        is kombu._on_list_ready.return_value
    )


def test_a_throttled_worker_polls_again_after_a_pause(worker, channel, kombu, clock, caplog):
    worker.install(sqs.install)
    for _ in range(2):
        assert (
            channel.Client()._on_list_ready(
                None, [], "ReceiveMessage", double(AsyncHTTPResponse, status=429)
            )
            == {}
        )
        clock.sleep(sqs.FAILED_POLL_PAUSE_S)
        channel._get_async("orders")
        clock.sleep(sqs.FAILURE_KEPT_S + 1)
    assert (kombu._get_async.call_count, len(caplog.records)) == (2, 2)


@pytest.mark.parametrize(
    ("operation", "code", "raised"),
    [
        ("ReceiveMessage", "RequestThrottled", Empty),
        ("ReceiveMessage", "AccessDenied", OSError),
        ("DeleteMessage", "RequestThrottled", OSError),
        ("SendMessage", "RequestThrottled", OSError),
    ],
)
def test_only_a_throttled_blocking_poll_counts_as_empty(
    worker, channel, kombu, operation, code, raised
):
    worker.install(sqs.install)
    kombu._get_bulk.side_effect = error = OSError(code)
    error.operation_name = operation
    with pytest.raises(raised):
        channel._get_bulk("orders")


def test_a_blocking_request_has_a_timeout(worker, channel, monkeypatch):
    monkeypatch.setattr("kombu.VERSION", (5, 5, 4))
    worker.install(sqs.install)
    assert channel.Client().get_pool(None).connection_pool_kw == {"timeout": sqs.REQUEST_TIMEOUT_S}


@pytest.mark.parametrize(
    ("has_backoff", "policies", "stays"),
    [
        ("older Kombu", {"url": (False, 0)}, True),
        (True, {"url": (False, 0)}, True),
        (False, {"url": (True, 0)}, True),
        (False, {}, True),
        (False, {"url": (False, 0)}, False),
    ],
)
def test_the_branch_learns_of_a_rejected_task_that_stays_at_sqs(
    worker, channel, kombu, tmp_path, has_backoff, policies, stays
):
    (tmp_path / REJECTED).mkdir()
    worker.install(sqs.install)
    message = double(
        Message, headers={"task": "pay", "id": "a/b"}, delivery_info={"sqs_queue": "url"}
    )
    qos = channel.QoS(
        get={"tag": message}.get, channel=double(SQS.Channel, _redrive_policies=policies)
    )
    if has_backoff != "older Kombu":
        qos.is_backoff_task = lambda _: has_backoff
    qos.reject("tag")
    assert [each.name[-6:] for each in (tmp_path / REJECTED).iterdir()] == ["-a%2Fb"] * stays
    kombu.reject.assert_called_once_with(qos, "tag", requeue=False)


def test_a_requeued_message_returns_without_a_backoff(worker, channel, kombu):
    worker.install(sqs.install)
    qos = double(
        SQS.QoS,
        channel=double(SQS.Channel),
        _delivered={"tag": double(Message)},
        _quick_ack=set().add,
    )
    channel.QoS.reject(qos, "tag", requeue=True)
    assert (qos.channel._restore_at_beginning.called, kombu.reject.called) == (True, False)


# --- visibility ----------------------------------------------------------------------------------


@pytest.fixture
def amazon(worker, channel, monkeypatch, clock, threads, tmp_path):
    """Gets the requests of a worker that keeps its messages hidden. A queue's timeout is 60 s."""
    amazon = SimpleNamespace(
        read=recorder(visibility.numbers_of, return_value={"VisibilityTimeout": 60}),
        extend=recorder(visibility.change_visibility, return_value={}),
    )
    monkeypatch.setattr(visibility, "numbers_of", amazon.read)
    for module in (visibility, extension_requests):
        monkeypatch.setattr(module, "change_visibility", amazon.extend)
    monkeypatch.setattr(visibility, "native", threads.native)
    monkeypatch.setattr(handle_journal, "time", double(time, time=clock.time, time_ns=lambda: 1))
    monkeypatch.setattr(handle_journal.os, "fsync", recorder(handle_journal.os.fsync))
    worker.install(visibility.install)
    (path,) = (tmp_path / HANDLES).glob("[!.]*")
    amazon.journal = lambda: Journal.from_bytes(path.read_bytes())
    return amazon


def receive(channel, queue, *receipts):
    channel._get_bulk(queue)
    channel._messages_to_python([{"ReceiptHandle": it, "MessageId": it} for it in receipts], queue)


@pytest.mark.parametrize("driver_type", ["sql", "zookeeper"])
def test_other_relayed_brokers_have_no_journal(worker, channel, tmp_path, driver_type):
    worker.pretend_transport(driver_type)
    worker.install(visibility.install)
    assert list(tmp_path.iterdir()) == []


def test_the_journal_has_each_open_poll_and_each_task(worker, channel, amazon, clock):
    clock.time = lambda: clock.now + 5000
    receive(channel, "mail", "r1")
    channel._get_async("orders")
    channel._on_messages_ready("url", "orders", {"Other": 1})
    (handle,) = amazon.journal().handles
    assert (handle.uuid, handle.name, handle.url, handle.until) == ("t1", "pay", "url/mail", 6060)
    assert amazon.journal().polls == {"orders": clock.now + 10}

    (gate,) = worker.points.gates
    request = SimpleNamespace(message=double(Message, delivery_tag="r1"), id="t1", type="pay")
    assert gate.admit(request)
    gate.on_ended(request)
    assert amazon.journal().handles == [handle]


@pytest.mark.parametrize("case", ["of a task", "no consumer", "cancelled", "no_ack"])
def test_messages_that_celery_will_not_settle_are_not_kept(worker, channel, kombu, amazon, case):
    if case in {"of a task", "no consumer"}:
        worker.consumer.task_consumer = double(TaskConsumer) if case == "of a task" else None
    channel._noack_queues = ["mail"] * (case == "no_ack")
    receive(channel, "gone" if case == "cancelled" else "mail", "r1")
    assert (amazon.journal().handles, len(kombu._messages_to_python.call_args.args[1])) == ([], 1)


@pytest.mark.parametrize(
    ("found", "after_s", "length_s"),
    [
        ({"VisibilityTimeout": 60}, 30, 60),
        ({"VisibilityTimeout": 1}, 0.5, visibility.EXTENSION_S_MIN),
        ({"VisibilityTimeout": 0}, 0.5, 1800),
        (AccessDenied, visibility.DEFAULT_TIMEOUT_S / 2, 1800),
    ],
)
def test_an_extension_follows_the_timeout_of_its_queue(
    channel, amazon, clock, threads, found, after_s, length_s
):
    amazon.read.side_effect = [found]
    receive(channel, "mail", "r1")
    began = clock.now
    clock.pauses_of(threads.started[0], after_s / visibility.DUE_CHECK_PERIOD_S)
    assert [each.args[1:] for each in amazon.extend.mock_calls] == [
        ("mail", "url/mail", {"r1": length_s})
    ]
    assert amazon.journal().handles[0].until == began + after_s + length_s


def test_the_timeout_of_a_queue_is_read_seldom(channel, amazon, clock):
    for reads in (1, 1, 1, 2):
        receive(channel, "mail")
        assert amazon.read.call_count == reads
        clock.sleep(visibility.TIMEOUT_KEPT_S / 2)


def test_denied_extensions_are_reported_and_tried_more_slowly(
    worker, channel, amazon, clock, threads, caplog
):
    for queue in ("mail", "orders"):
        receive(channel, queue, queue)
    (thread,), step = threads.started, worker.step("worker")
    assert step.info(worker) == {HIDES_KEY: HIDDEN_S_MAX}
    clock.sleep(30)
    amazon.extend.side_effect = AccessDenied
    assert clock.pauses_of(thread, 10) == [0.5, 1, 1, 2, 2, 4, 4, 8, 8, 8]
    assert caplog.records == [], "a native thread must not log"
    channel._get_bulk("mail")
    assert (step.info(worker), len(caplog.records)) == ({}, 2)

    amazon.extend.side_effect = None
    assert (clock.pauses_of(thread, 1), step.info(worker)) == ([0.5], {HIDES_KEY: HIDDEN_S_MAX})
    clock.sleep(30)
    amazon.extend.side_effect = TimeoutError
    clock.pauses_of(thread, 0)
    channel._get_bulk("mail")
    assert (step.info(worker), len(caplog.records)) == ({HIDES_KEY: HIDDEN_S_MAX}, 4)


def test_extensions_have_one_connection_that_never_retries(worker, channel, amazon, clock, threads):
    worker.app.conf.broker_transport_options = {"client-config": {"user_agent": "shop"}}
    receive(channel, "mail", *map(str, range(11)))
    clock.sleep(30)
    clock.pauses_of(threads.started[0], 0)
    connect = worker.app.connection_for_read
    config = connect.call_args.kwargs["transport_options"]["client-config"]
    assert (config["user_agent"], config["retries"]) == ("shop", {"total_max_attempts": 1})
    assert connect().ensure_connection.mock_calls == [call(max_retries=0)]


def test_a_kombu_that_polls_in_another_way_is_noticed_at_the_start(worker, channel):
    del type(channel)._loop1
    with pytest.raises(AttributeError, match="the channel of SQS has no _loop1"):
        worker.install(sqs.install)


def test_the_countdown_of_a_request_does_not_end_the_next_one_on_its_handle(worker, channel):
    worker.install(sqs.install)
    client = channel.Client(hub=double(Hub))
    request = SimpleNamespace()
    client.add_request(request)
    options = []
    curl = SimpleNamespace(info={"request": request}, setopt=lambda _, it: options.append(it))
    request.on_prepare(curl)
    count_down = client.hub.call_later.call_args.args[1]
    curl.info = {"request": "the next"}
    count_down(curl, 0)
    assert options == [0]


def test_the_poll_of_a_tasks_own_channel_is_not_the_workers(worker, channel, monkeypatch):
    polls = []
    monkeypatch.setattr(visibility.Extender, "on_poll", lambda _: polls.append("noted"))
    worker.install(visibility.install)
    type(channel)(wait_time_seconds=10)._get_bulk("mail")
    assert polls == []
