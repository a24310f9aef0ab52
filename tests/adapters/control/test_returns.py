"""A branch releases the messages of a worker on SQS only with a proof of its death."""

import fcntl
import json
import time
from math import inf

import pytest

from cyme.brokers.control.returns import MessageReturns
from cyme.brokers.keys import channel_name
from cyme.errors import BrokerUnavailable
from cyme.inside.programs.sender import broker as sender
from cyme.models.records import Broker, BrokerOptions
from cyme.values import replace
from cyme.worker_protocol.handles import Handle, Journal, boot_id, lock_of
from cyme.worker_protocol.local_channel import DEATHS, EVENTS, FOLDERS, HANDLES
from tests.doubles import recorder

SQS = Broker("sqs://127.0.0.1:1", BrokerOptions(app="shop"))


class Ground:
    """A local channel, and a relay to the real sender, whose requests to SQS are recorded."""

    def __init__(self, directory):
        self.channel = directory / channel_name(SQS)
        for each in FOLDERS:
            (self.channel / each).mkdir(parents=True)
        self.released, self.refused, self.elsewhere, self.is_reply_lost = [], {}, [], False
        self.delays = {}
        self.poll = MessageReturns(directory, self, lambda: ({"": SQS}, None)).poll

    def branches(self, _broker):
        return {"here": True, "there": True}

    def names(self, _broker, branch, folder):
        own = [each.name for each in (self.channel / folder).iterdir()]
        return own if branch == "here" else self.elsewhere

    def at_broker(self, _broker, action, of, *, timeout_s):
        reply = sender.at_broker(None, {"action": action, "of": of, "until": inf})
        if self.is_reply_lost:
            raise BrokerUnavailable("It is late.")
        return reply["answer"]

    def change_visibility(self, _channel, _queue, _url, seconds):
        assert len(seconds) <= 10
        self.released += seconds
        self.delays |= seconds
        return self.refused

    def journal(self, *handles, boot=None, polls=None):
        path = self.channel / HANDLES / f"{time.time_ns()}.1"
        path.write_bytes(
            Journal("w1@here", boot or boot_id(), list(handles), polls or {}).as_bytes()
        )
        lock_of(path).touch()
        return path

    def events(self):
        files = sorted((self.channel / EVENTS).iterdir())
        return [each for file in files for each in json.loads(file.read_text())]

    def is_clean(self):
        return not any((self.channel / HANDLES).iterdir())


@pytest.fixture
def ground(tmp_path, monkeypatch):
    made = Ground(tmp_path)
    monkeypatch.setattr(sender, "change_visibility", made.change_visibility)
    monkeypatch.setattr(sender, "_channel", recorder(sender._channel))
    monkeypatch.setattr(sender, "_released", {})
    return made


def handle(number, *, left_s=900, runs=False):
    until = time.time() + left_s
    return Handle(number, f"m{number}", f"r{number}", "q", "url", until, f"u{number}", "mail", runs)


def test_messages_return_when_the_last_process_of_their_worker_has_ended(ground):
    path = ground.journal(handle(1, runs=True))
    with lock_of(path).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        ground.poll()
        assert ground.released == []
    ground.poll()
    [event] = ground.events()
    assert event == {
        "type": "task-returned",
        "timestamp": pytest.approx(time.time(), abs=60),
        "uuid": "u1",
        "name": "mail",
        "queue": "q",
        "hostname": "w1@here",
        "reason": "ended",
        "deaths": 1,
        "is_delayed": False,
    }
    assert (ground.released, ground.is_clean()) == (["r1"], True)


def test_without_its_lock_only_a_journal_of_an_earlier_boot_is_released(ground):
    lock_of(ground.journal(handle(1))).unlink()
    lock_of(ground.journal(handle(2), boot="earlier")).unlink()
    ground.poll()
    assert [(each["uuid"], each["reason"]) for each in ground.events()] == [("u2", "rebooted")]


def test_an_expired_or_refused_message_has_no_event_and_a_torn_line_does_no_harm(ground):
    path = ground.journal(handle(1, left_s=-1), handle(2), handle(3))
    path.write_bytes(path.read_bytes() + b'{"number": 4, "mess\0\0')
    ground.refused = {"r2": "MessageNotInflight"}
    ground.poll()
    assert ground.released == ["r2", "r3"]
    assert ([each["uuid"] for each in ground.events()], ground.is_clean()) == (["u3"], True)


def test_a_message_appears_after_the_polls_of_all_dead_workers_of_its_queue(ground):
    ground.journal(polls={"q": time.time() + 100, "other": time.time() + 900})
    ground.journal(handle(1), polls={"q": time.time() + 4})
    ground.poll()
    assert 60 < ground.delays["r1"] <= 101


def test_the_third_death_on_any_branch_delays_only_the_running_task(ground):
    ground.elsewhere = ["m1.5.1"]
    (ground.channel / DEATHS / "m1.6.1").touch()
    ground.journal(handle(1, runs=True), handle(2))
    ground.poll()
    assert ground.released == ["r2"]
    outcomes = [(each["deaths"], each["is_delayed"]) for each in ground.events()]
    assert outcomes == [(3, True), (0, False)]


def test_a_lost_reply_releases_no_message_twice_and_counts_one_death(ground):
    ground.journal(handle(0, runs=True), *map(handle, range(1, 250)))
    ground.is_reply_lost = True
    ground.poll()
    assert (ground.events(), ground.is_clean()) == ([], False)
    ground.is_reply_lost = False
    ground.poll()
    assert ground.released == [f"r{number}" for number in range(250)]
    assert [each["deaths"] for each in ground.events()] == [1] + 249 * [0]


def test_a_journal_stays_while_its_application_is_not_loaded(ground, tmp_path):
    ground.journal(handle(1))
    MessageReturns(tmp_path, ground, lambda: ({}, None)).poll()
    assert (ground.released, ground.is_clean()) == ([], False)


def test_a_task_that_only_waited_is_not_delayed_by_its_earlier_deaths(ground):
    ground.elsewhere = ["m1.5.1", "m1.6.1", "m1.7.1"]
    ground.journal(handle(1))
    ground.poll()
    assert ground.released == ["r1"]


def test_a_message_without_a_known_task_is_released_without_an_event(ground):
    ground.journal(replace(handle(1), uuid=""))
    ground.poll()
    assert (ground.released, ground.events()) == (["r1"], [])


def test_the_polls_of_another_app_delay_no_message(ground, tmp_path):
    other = tmp_path / "blog" / HANDLES
    other.mkdir(parents=True)
    (other / "1.1").write_bytes(Journal("w2", "earlier", [], {"q": time.time() + 900}).as_bytes())
    ground.journal(handle(1))
    ground.poll()
    assert ground.delays == {"r1": 0}


def test_a_journal_keeps_the_messages_that_sqs_has_not_answered_for(ground):
    path = ground.journal(handle(1), handle(2))
    ground.at_broker = lambda *_, timeout_s: [""]
    ground.poll()
    assert [each.uuid for each in Journal.from_bytes(path.read_bytes()).handles] == ["u2"]
    assert [each["uuid"] for each in ground.events()] == ["u1"]
