"""The requests by which the sender uses a broker that a branch cannot open."""

from base64 import b64encode
from math import inf
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError
from kombu import Connection, Exchange, Producer, Queue
from kombu.transport import memory

from cyme.inside.programs.sender import broker
from tests.additions.worker import Clock
from tests.doubles import double, stub

LIMIT = {"app": "shop", "task": "shop.pay"}


def error(code, action="GetQueueAttributes"):
    return ClientError({"Error": {"Code": code, "Message": "no"}}, action)


def ask(app, action, of, until=inf):
    return broker.at_broker(app, {"action": action, "of": of, "until": until})


class Sqs:
    """A channel of Kombu and its client. It has the queue ``mail``, and counts no delays."""

    connection = SimpleNamespace(driver_type="sqs")
    canonical_queue_name = str
    failure = None

    def __init__(self):
        self._queue_cache = {"mail": "url"}
        self.requests = []
        self.failed_entries = []

    def sqs(self, queue):
        return self

    def _update_queue_cache(self, _name):
        """No queue is new."""

    def _has_queue(self, queue):
        return queue != "dropped"

    def _answer(self, request, answer):
        self.requests.append(request)
        if self.failure:
            raise self.failure
        return answer

    def get_queue_attributes(self, **_):
        counts = {"ApproximateNumberOfMessages": "3", "ApproximateNumberOfMessagesNotVisible": "2"}
        return self._answer("read", {"Attributes": counts})

    def change_message_visibility_batch(self, **_):
        return self._answer("release", {"Failed": self.failed_entries})

    def queue_purge(self, _queue):
        return self._answer("purge", 30)


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    monkeypatch.setattr(broker, "time", Clock())
    return broker.time


@pytest.fixture
def sqs(app):
    channel = Sqs()
    stub(app, "connection_for_read", return_value=double(Connection, default_channel=channel))
    return channel


def test_a_request_whose_time_is_over_is_not_begun(app, sqs):
    assert ask(app, "purge", "mail", until=0) == {}
    assert sqs.requests == []


@pytest.mark.parametrize(
    ("action", "of"),
    [("depths", []), ("limits", []), ("give_back", {"limit": LIMIT, "queues": []})],
)
def test_a_broker_that_is_down_is_tried_briefly(app, sqs, action, of):
    connect = app.connection_for_read().ensure_connection
    connect.side_effect = OSError("down")
    assert ask(app, action, of) == {"unavailable": "OSError: down"}
    connect.assert_called_once_with(max_retries=1, interval_start=0, interval_step=0)


def test_one_request_to_sqs_gives_all_counts_and_a_missing_queue_none(app, sqs):
    assert ask(app, "depths", ["mail", "missing"]) == {"answer": {"mail": 3, "missing": None}}
    assert ask(app, "hidden", ["mail"]) == {"answer": {"mail": 2}}
    assert sqs.requests == ["read"]


def test_a_queue_that_was_deleted_has_no_depth(app, sqs):
    sqs.failure = error("QueueDoesNotExist")
    assert ask(app, "depths", ["mail"]) == {"answer": {"mail": None}}


def test_a_missing_queue_that_fails_the_count_has_no_depth(app, sqs):
    sqs._queue_cache["dropped"] = "url"
    sqs.failure = OSError("no such table")
    assert ask(app, "depths", ["dropped"]) == {"answer": {"dropped": None}}
    assert ask(app, "depths", ["mail"]) == {"unavailable": "OSError: no such table"}


def test_a_queue_that_may_not_be_read_has_the_reason_and_is_not_purged(app, sqs):
    sqs.failure = error("AccessDenied")
    assert "(AccessDenied)" in ask(app, "depths", ["mail"])["answer"]["mail"]
    assert "(AccessDenied)" in ask(app, "purge", "mail")["answer"]
    assert "purge" not in sqs.requests


def test_a_refused_purge_has_the_reason(app, sqs):
    assert ask(app, "purge", "mail") == {"answer": 5}
    stub(sqs, "queue_purge", side_effect=error("PurgeQueueInProgress"))
    assert "(PurgeQueueInProgress)" in ask(app, "purge", "mail")["answer"]


@pytest.mark.parametrize(
    ("failure", "advice"),
    [
        (error("ExpiredToken"), " (ExpiredToken); correct the AWS credentials"),
        (error("AccessDenied", "GetQueueUrl"), "; allow sqs:GetQueueUrl"),
    ],
)
def test_a_refused_login_is_explained(app, sqs, failure, advice):
    app.connection_for_read().ensure_connection.side_effect = failure
    assert ask(app, "depths", []) == {"unavailable": f"it refuses the application's user{advice}"}


def test_a_release_that_sqs_has_failed_is_tried_again_and_a_done_one_is_not(app, sqs):
    handles = [["mail", "url", "receipt", 0]]
    sqs.failure = OSError("down")
    assert ask(app, "release", handles) == {"unavailable": "OSError: down"}
    sqs.failure = None
    sqs.failed_entries = [{"Id": "0", "Code": "InternalError", "SenderFault": False}]
    assert ask(app, "release", handles) == {"answer": []}
    sqs.failed_entries = []
    assert ask(app, "release", handles) == ask(app, "release", handles) == {"answer": [""]}
    assert sqs.requests == ["release"] * 3


def message(exchange="", key="celery"):
    return {
        "exchange": exchange,
        "routing_key": key,
        "headers": {},
        "properties": {},
        "priority": None,
        "content_type": "application/json",
        "content_encoding": "utf-8",
        "body": b64encode(b"[]").decode(),
    }


@pytest.mark.parametrize(
    ("published", "sizes"), [(message("post", "mail"), {"mail": 1}), (message(key="x"), {"x": 1})]
)
def test_only_the_queues_of_a_message_are_declared(app, published, sizes):
    app.conf.task_queues = [Queue("mail", Exchange("post"), "mail"), Queue("celery")]
    app.amqp.queues["bare"] = Queue("bare")
    app.amqp.queues["bare"].exchange = Exchange("")
    assert ask(app, "publish", [published]) == {"answer": [""]}
    assert {name: it.qsize() for name, it in memory.Channel.queues.items()} == sizes


def test_no_message_is_published_after_the_time_is_over(app, clock, monkeypatch):
    monkeypatch.setattr(Producer, "publish", lambda *_, **__: clock.sleep(10))
    answer = ask(app, "publish", [message()] * 2, until=clock.now + 5)
    assert answer == {"answer": ["", "TimeoutError: the broker took too long"]}


def test_a_broker_that_takes_not_even_the_first_message_is_unavailable(app, monkeypatch):
    def publish(*_, **__):
        raise OSError("down")

    monkeypatch.setattr(Producer, "publish", publish)
    assert ask(app, "publish", [message()]) == {"unavailable": "OSError: down"}
