"""A worker extends only the messages that it has, in batches and within Amazon's limits."""

import _thread
import os
import socket
from types import SimpleNamespace

import pytest
from celery import Celery
from celery.worker import WorkController
from celery.worker.consumer import Consumer
from kombu import Consumer as TaskConsumer
from kombu.transport import SQS

from cyme.inside.worker.native_threads import native
from cyme.inside.worker.sqs import extension_requests, handle_journal, visibility
from cyme.inside.worker.sqs.handle_journal import HandleJournal
from cyme.inside.worker.sqs.visibility import Extender, Taken, TakenMessages
from cyme.worker_protocol.handles import HIDDEN_S_MAX, Handle, Journal
from tests.doubles import double, recorder

TIMEOUT_S = 1800


class Ground:
    """A worker's messages, a clock, and the batches that reach SQS."""

    def __init__(self, folder):
        self.now, self.folder, self.batches, self.refused = 0.0, folder, [], {}
        self.on_request = lambda: None
        journal = HandleJournal(folder, "w1@here")
        journal.open()
        self.taken = TakenMessages(journal, lambda: 1)
        requests = extension_requests.Requests(double(Celery))
        self.extender = Extender(requests, self.taken)
        requests._channel = self.channel = SimpleNamespace(closed=False)

    def take(self, *numbers):
        for each in numbers:
            handle = Handle(each, f"id{each}", f"r{each}", "q", "url", self.now + TIMEOUT_S)
            self.taken.add(Taken(handle, self.channel, TIMEOUT_S, self.now, self.now, TIMEOUT_S))

    def change_visibility(self, _channel, _queue, _url, seconds):
        self.on_request()
        self.batches.append(seconds)
        return self.refused

    def at(self, now):
        """Return the batches of a round at that time."""
        self.now, self.batches = now, []
        self.extender.extend_due()
        return self.batches

    def recorded(self):
        [path] = self.folder.glob("[!.]*")
        return Journal.from_bytes(path.read_bytes()).handles


@pytest.fixture
def ground(tmp_path, monkeypatch):
    made = Ground(tmp_path)
    clock = SimpleNamespace(monotonic=lambda: made.now, time=lambda: made.now)
    monkeypatch.setattr(visibility, "time", clock)
    for module in (visibility, extension_requests):
        monkeypatch.setattr(module, "change_visibility", made.change_visibility)
    return made


def request_of(receipt):
    message = SimpleNamespace(delivery_tag=receipt)
    return SimpleNamespace(message=message, id="uuid", type="mail", acknowledged=False)


def test_messages_are_extended_after_half_of_their_timeout_in_full_batches(ground):
    ground.take(*range(12))
    ground.now = 500
    ground.take(*range(12, 25))
    assert ground.at(899) == []
    assert [len(each) for each in ground.at(900)] == [10, 10]
    assert {each.until for each in ground.recorded()} == {2700, 2300}
    assert ground.at(901) == []


def test_no_extension_exceeds_twelve_hours(ground):
    ground.take(1)
    ends = [now + batch["r1"] for now in range(0, 50_000, 100) for batch in ground.at(now)]
    assert HIDDEN_S_MAX - 100 < max(ends) < HIDDEN_S_MAX
    assert ground.recorded() == []


@pytest.mark.parametrize(
    "give_up",
    [
        lambda it: it.taken.on_ack(recorder(SQS.QoS.ack), None, "r1"),
        lambda it: it.taken.on_reject(recorder(SQS.QoS.reject), None, "r1", requeue=False),
        lambda it: it.taken.on_restore(
            recorder(SQS.Channel._restore), None, request_of("r1").message
        ),
        lambda it: it.taken.on_ended(request_of("r1")),
        lambda it: setattr(it.channel, "closed", True),
    ],
    ids=["acknowledged", "rejected", "restored", "ended", "closed"],
)
def test_a_message_that_the_worker_no_longer_has_is_not_extended(ground, give_up):
    ground.take(1)
    give_up(ground)
    assert ground.at(1000) == ground.at(2000) == []
    assert ground.recorded() == []


def test_a_refused_handle_is_dropped_and_a_failed_request_is_repeated(ground):
    ground.take(1, 2)
    ground.refused = {"r1": "MessageNotInflight", "r2": visibility.TRY_AGAIN}
    ground.at(1000)
    ground.on_request = recorder(ground.on_request, side_effect=OSError("no route"))
    ground.at(1001)
    ground.on_request = lambda: None
    assert ground.at(1002) == [{"r2": TIMEOUT_S}]


def test_a_backoff_reaches_sqs_after_an_extension_that_was_under_way(ground):
    order, has_rejected = [], native(_thread, "allocate_lock")()
    has_rejected.acquire()

    def reject():
        ground.taken.on_reject(lambda *_: order.append("backoff"), None, "r1")
        has_rejected.release()

    def slow():
        native(_thread, "start_new_thread")(reject, ())
        assert not has_rejected.acquire(timeout=0.2)
        order.append("extension")

    ground.take(1)
    ground.on_request = slow
    ground.at(1000)
    assert has_rejected.acquire(timeout=30)
    assert order == ["extension", "backoff"]


def test_the_journal_shows_which_task_runs_and_stays_short(ground):
    ground.take(*range(2_000))
    ground.taken.admit(request_of("r7"))
    for number in range(10, 2_000):
        ground.taken.drop(f"r{number}")
    ground.taken.journal.tend()
    assert [each.number for each in ground.recorded() if each.runs] == [7]
    assert sum(len(each.read_bytes().splitlines()) for each in ground.folder.iterdir()) == 11


def test_a_journal_that_missed_a_change_is_empty_until_it_is_whole_again(ground, monkeypatch):
    ground.take(1, 2)
    with monkeypatch.context() as full:
        full.setattr(
            handle_journal,
            "_write",
            recorder(handle_journal._write, side_effect=OSError(os.strerror(28))),
        )
        ground.taken.drop("r1")
        ground.taken.journal.tend()
        assert ground.recorded() == []
    ground.taken.journal.tend()
    assert [each.receipt for each in ground.recorded()] == ["r2"]


@pytest.mark.parametrize(
    ("read_at", "recorded"),
    [(5, {"a": 65, "b": 65}), (70, {"a": 80, "b": 80}), (90, {"a": 150})],
)
def test_an_answer_that_lay_unread_loses_its_expired_messages(
    ground, monkeypatch, read_at, recorded
):
    """The queue hides a message for 60 s, and SQS answers the poll within 20 s."""
    monkeypatch.setattr(visibility, "numbers_of", lambda *_: {"VisibilityTimeout": 60})
    channel = double(SQS.Channel, wait_time_seconds=20, _active_queues=["q"], _noack_queues=[])
    channel._message_to_python.return_value = {"headers": {"id": "t1", "task": "pay"}}
    consumer = double(Consumer)
    consumer.task_consumer = double(TaskConsumer, channel=channel)
    worker = double(WorkController)
    worker.consumer = consumer
    kombu = recorder(SQS.Channel._on_messages_ready)
    receiving = visibility._Receiving(worker, ground.taken, lambda: None)

    def poll(queue):
        return receiving.on_poll(lambda *_: channel.wait_time_seconds, channel, queue)

    assert poll("q") == 20
    ground.now, ground.refused = read_at, {"a": visibility.TRY_AGAIN, "b": "MessageNotInflight"}
    messages = [{"ReceiptHandle": each, "MessageId": each} for each in "ab"]
    receiving.on_answer(kombu, channel, "url", "q", {"Messages": messages})
    assert [each["ReceiptHandle"] for each in kombu.call_args.args[-1]["Messages"]] == [*recorded]
    assert {each.receipt: each.until for each in ground.recorded()} == recorded
    assert (poll("q"), poll("other")) == (visibility.BUSY_LONG_POLL_S, 20)


@pytest.fixture
def passed_on(ground, monkeypatch):
    """The only slot runs the task of ``r1``. Returns the requests that the gate has dropped."""
    passed_on = []
    monkeypatch.setattr(visibility, "pass_on", passed_on.append)
    monkeypatch.setattr(visibility.state, "active_requests", {"r1"})
    ground.take(1, 2, 3)
    ground.taken.admit(request_of("r1"))
    ground.taken.by_receipt["r3"].due_at = 10 * TIMEOUT_S
    return passed_on


@pytest.mark.parametrize(("now", "begins"), [(1700, True), (1795, False), (1801, False)])
def test_a_task_without_a_slot_is_not_extended_and_does_not_begin_too_late(
    ground, passed_on, now, begins
):
    assert [list(each) for each in ground.at(TIMEOUT_S / 2)] == [["r1", "r3"]]
    ground.at(now)
    assert (ground.taken.admit(request_of("r2")), len(passed_on)) == (begins, not begins)
    assert ("r2" in ground.taken.by_receipt, ground.taken.lapsed) == (begins, set())


@pytest.mark.usefixtures("passed_on")
def test_a_task_is_extended_again_once_a_slot_is_free(ground):
    ground.at(TIMEOUT_S / 2)
    visibility.state.active_requests.clear()
    assert "r2" in ground.at(1000)[0]
    ground.now = 1000 + TIMEOUT_S - 1
    assert ground.taken.admit(request_of("r2"))


def test_a_message_that_is_settled_before_its_batch_is_not_extended(ground):
    ground.take(*range(11))
    ground.on_request = lambda: ground.taken.drop("r10")
    assert [len(each) for each in ground.at(900)] == [10]


def test_the_late_answer_to_an_earlier_request_is_skipped():
    requests = extension_requests.RequestsInChild(double(Celery))
    requests._numbers = iter([1])
    requests._socket = double(socket.socket)
    requests._socket.recv.side_effect = [b'[0, {}, "late"]\n[1, {"r1": "gone"}]\n']
    assert requests.extend("mail", "url", {"r1": 30}) == ({"r1": "gone"}, "", False)


def test_no_extension_is_asked_for_after_amazons_limit(ground):
    ground.take(1)
    assert ground.at(HIDDEN_S_MAX) == []
    assert ground.recorded() == []


def test_a_message_that_reaches_amazons_limit_before_its_batch_is_not_extended(ground):
    ground.take(*range(11))
    ground.on_request = lambda: setattr(ground, "now", HIDDEN_S_MAX)
    assert [len(each) for each in ground.at(900)] == [10]
