"""The embedded broker is kept alive, and apps follow it where it had to move."""

import pytest

from cyme.branch import default_broker
from cyme.branch.default_broker import LAST_RESORT, EmbeddedBrokerMonitor, choose, follow
from cyme.branch.settings import Loaded, Settings
from cyme.branch.shutdown_stack import ShutdownStack
from cyme.errors import EmbeddedBrokerFailed
from cyme.models.records import BranchId, Broker
from cyme.store.records import RecordStore
from cyme.values import replace
from tests.rules import records
from tests.support import FakeClock, MemoryStore

HERE, ELSEWHERE, OTHER = (Broker(f"redis://:hushhush@127.0.0.1:{port}/0") for port in (1, 2, 3))


class Embedded:
    """An embedded broker that answers as it is told, and then tells the same of itself."""

    former = ()
    result_backend = "redis://:hushhush@127.0.0.1:1/1"

    def __init__(self, answer):
        self.answer = answer
        self.is_asked = False

    def addresses(self):
        return [HERE]

    def ensure(self, timeout_s):
        self.is_asked = True
        if isinstance(self.answer, Exception):
            raise self.answer
        return self.answer and self

    @property
    def broker(self):
        return self.answer[0]

    @property
    def started(self):
        return self.answer[1]


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        ((HERE, False), ""),
        ((HERE, True), "was started again"),
        (None, "its program is no longer installed"),
        ((ELSEWHERE, False), "it is now at redis://:********@127.0.0.1:2/0"),
        (EmbeddedBrokerFailed("no room"), "the embedded broker is unavailable: no room"),
    ],
)
def test_a_broker_that_runs_is_not_worth_a_word_and_all_else_is_reported(answer, expected, caplog):
    EmbeddedBrokerMonitor(Embedded(answer), HERE, FakeClock()).look()
    assert expected in caplog.text
    assert bool(caplog.text) is bool(expected)
    assert "hushhush" not in caplog.text


def test_a_failure_that_lasts_is_logged_once_a_minute(caplog):
    clock = FakeClock()
    monitor = EmbeddedBrokerMonitor(Embedded(None), HERE, clock)
    for logged in (1, 1, 2):
        monitor.look()
        assert len(caplog.records) == logged
        clock.advance(31.0)


@pytest.mark.parametrize(
    ("named", "used", "is_there", "chosen", "expected"),
    [
        (None, None, True, HERE, "embedded, found running"),
        (None, None, False, LAST_RESORT, "the last resort"),
        (OTHER, None, True, OTHER, "named by a flag"),
        (OTHER, HERE, True, OTHER, "named by a flag"),
    ],
)
def test_the_embedded_broker_runs_where_nothing_else_is_named_or_an_app_uses_it(
    named, used, is_there, chosen, expected, monkeypatch, tmp_path
):
    embedded = Embedded((HERE, False) if is_there else None)
    monkeypatch.setattr(default_broker, "EmbeddedBroker", lambda *_, **__: embedded)
    known = RecordStore(MemoryStore([records.app(broker=used)]), FakeClock(), "b1")
    known.load()
    settings = Settings(broker=named and named.url, state_dir=tmp_path)
    lifetimes = ShutdownStack(lambda: False)
    made = choose(Loaded(settings, {"broker": "a flag"}), known, FakeClock(), lifetimes)
    lifetimes.stop()
    assert (made.broker, made.kind) == (chosen, expected)
    assert embedded.is_asked is (named is None or used is HERE)


def test_what_named_a_former_broker_names_the_present_one():
    mine = records.instance("mine", broker=HERE, pool="solo")
    theirs = replace(records.instance("theirs", broker=HERE), owner=BranchId("b2"))
    brokers = {"a": HERE, "b": ELSEWHERE, "c": OTHER, "d": None}
    apps = [records.app(name, broker=broker) for name, broker in brokers.items()]
    store = MemoryStore([*apps, mine, records.instance("plain"), theirs])
    known = RecordStore(store, FakeClock(), "b1")
    known.load()
    assert follow(known, FakeClock(), (), OTHER) == 0
    assert follow(known, FakeClock(), (ELSEWHERE, HERE), OTHER) == 3

    again = RecordStore(store, FakeClock(), "b1")
    again.load()
    assert [each.spec.broker for each in again.apps()] == [OTHER, OTHER, OTHER, None]
    assert [each.spec.broker for each in again.instances()] == [OTHER, None, HERE]
    moved = again.instance("mine")
    assert (moved.version, moved.spec.pool) == (2, "solo")
    assert moved.stamp > mine.stamp
    assert follow(again, FakeClock(), (ELSEWHERE, HERE), OTHER) == 0
