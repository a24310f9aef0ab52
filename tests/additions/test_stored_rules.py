"""An attached worker follows the rules at its broker, and keeps them when the broker loses them."""

from collections import defaultdict

import pytest

from cyme.inside.worker import stored_rules
from cyme.inside.worker.hooks import Points
from cyme.worker_protocol.additions import APP_VARIABLE, RULES_ADDITION
from cyme.worker_protocol.limits.definitions import Limits
from cyme.worker_protocol.stored_rules.documents import (
    CANCELLED_DOCUMENT,
    limits_document,
    packed,
    pauses_document,
    unpacked,
)
from cyme.worker_protocol.stored_rules.store import RuleStore
from tests.doubles import double, recorder, stub

LIMITS = limits_document("shop")
LIMIT = {"pay": {"at": 17, "at_once": 2}}


class Store:
    """Each wait performs the next of ``changes``. After the last, the connection breaks."""

    def __init__(self):
        self.documents, self.changes, self.reads = defaultdict(dict), [], 0
        self.subscribe = double(RuleStore).subscribe
        self.notify = double(RuleStore).notify

    def version(self, document):
        return str(self.documents[document])

    def read(self, document):
        self.reads += 1
        return self.documents[document]

    def replace(self, document, _earlier, snapshot):
        self.documents[document] = {"only": snapshot}

    def wait(self, *_):
        if not self.changes:
            raise ConnectionError
        self.changes.pop(0)()

    def is_refusal(self, error):
        return isinstance(error, PermissionError)

    def is_out_of_reach(self, error):
        return isinstance(error, FileNotFoundError)


@pytest.fixture
def store(monkeypatch, clock):
    store = Store()
    store.replace(LIMITS, (), packed(LIMIT))
    store.replace(CANCELLED_DOCUMENT, (), packed({"t1": 17}))
    for name in ("new_connection", "connect", "drop"):
        monkeypatch.setattr(stored_rules, name, recorder(getattr(stored_rules, name)))
    monkeypatch.setattr(stored_rules, "store_on", lambda _: store)
    monkeypatch.setattr(stored_rules, "time", clock)
    monkeypatch.setattr(stored_rules, "CHECK_PAUSE_S_MAX", 0)
    return store


@pytest.fixture
def rules(store):
    rules = stored_rules.StoredRules(None, "shop", Points())
    rules._thread = "the test takes its place"
    rules.limits = double(Limits)
    return rules


def test_a_broker_that_has_lost_its_data_gets_the_limits_back(rules, store):
    store.changes = [store.documents.clear]
    assert rules._follow() == stored_rules.FAILED_PAUSE_S
    ((limit,),) = rules.limits.replace.call_args.args
    assert (limit.app, limit.task, limit.at_once) == ("shop", "pay", 2)
    assert list(unpacked(store.read(LIMITS))) == [LIMIT]
    assert list(unpacked(store.read(CANCELLED_DOCUMENT))) == [{}]
    assert (rules.cancelled, rules._faults, store.notify.called) == ({"t1": 17}, {}, False)


def test_an_unchanged_document_is_read_seldom_and_never_written(rules, store, clock):
    store.changes = [lambda: clock.sleep(0.6 * stored_rules.REREAD_PERIOD_S)] * 3
    stub(store, "replace")
    rules._follow()
    assert (store.reads, store.replace.called) == (6, False)


def test_a_worker_without_limits_asks_the_others_once(rules, store):
    store.documents.clear()
    store.changes = [store.documents.clear]
    rules._follow()
    store.notify.assert_called_once()


def test_a_refusal_is_a_fault_until_a_read_succeeds(rules, store, clock, caplog):
    store.subscribe.side_effect = [PermissionError("hush"), PermissionError("hush"), None]
    assert rules._follow() == rules._follow() == stored_rules.REFUSED_PAUSE_S
    assert rules._faults == {RULES_ADDITION: "reading cyme.rules.* raised PermissionError"}
    began = clock.now
    rules.await_current()
    assert (clock.now, caplog.text.count("cannot use")) == (began, 1)
    assert "consumes without" in caplog.text
    rules._follow()
    assert rules._faults == {}


def test_a_missing_permission_is_reported_until_a_read_succeeds(rules, store):
    store.subscribe.side_effect = [PermissionError("No permissions to access a channel"), None]
    rules._follow()
    assert rules._refusals == {RULES_ADDITION: "No permissions to access a channel"}
    rules._follow()
    assert rules._refusals == {}


def test_a_new_worker_does_not_wait_for_rules_whose_node_is_down(rules, store, clock):
    stub(store, "version", side_effect=FileNotFoundError)
    rules._follow()
    began = clock.now
    rules.await_current()
    assert (clock.now, RULES_ADDITION in rules._faults) == (began, True)


def test_a_new_worker_waits_longer_for_the_rules_than_one_that_reconnects(rules, clock):
    for timeout_s in (stored_rules.FIRST_READ_TIMEOUT_S, stored_rules.CATCH_UP_TIMEOUT_S):
        began = clock.now
        rules.await_current()
        assert clock.now - began == pytest.approx(timeout_s, abs=0.1)
        rules._follow()
        clock.sleep(1)


def test_a_worker_connects_with_the_rules_of_its_app_and_one_thread(
    worker, store, clock, threads, monkeypatch
):
    monkeypatch.setattr(stored_rules, "threading", threads)
    monkeypatch.setattr(stored_rules, "FAILED_PAUSE_S", 0)
    monkeypatch.setenv(APP_VARIABLE, "shop")
    worker.pretend_transport("redis")
    worker.start(stored_rules.install)
    rules = stored_rules.rules_of(worker)
    rules.limits = double(Limits)

    def run_thread():
        store.subscribe.side_effect = [ConnectionError, None, SystemExit]
        with pytest.raises(SystemExit):
            threads.started[0]()

    for _ in range(2):
        assert len(clock.pauses_of(worker.consumer.connect, 9, run_thread)) == 1
        clock.sleep(1)
    assert (len(threads.started), rules.limits.replace.call_count) == (1, 1)


def test_a_relayed_broker_stores_no_rules(worker):
    worker.install(stored_rules.install)
    assert stored_rules.rules_of(worker) is None


def test_a_version_that_another_reader_hides_is_asked_for_again_at_once(rules, store):
    stub(store, "version", side_effect=[None, "1", "1", None, None, None, "1", "1", "1"])
    rules._follow()
    assert (store.version.call_count, store.reads) == (9, 4)


def test_the_log_has_the_limited_tasks_and_each_outage(rules, store, caplog):
    caplog.set_level("INFO")
    for _ in range(2):
        rules._follow()
    rules.await_current()
    assert caplog.messages == [
        "Cyme: the app shop limits pay.",
        *["Cyme: the worker cannot use cyme.rules.* at its broker: ConnectionError"] * 2,
    ]


def test_a_reconnect_of_the_consumer_replaces_the_connection_at_once(rules, store):
    store.changes = [rules.await_current]
    assert (rules._follow(), stored_rules.drop.call_count) == (0, 1)


def test_a_resumed_queue_is_not_paused(rules, store):
    pause = {"at": 17, "revision": 1, "is_paused": True}
    entries = {"mail": pause, "sms": {**pause, "is_paused": False}}
    store.replace(pauses_document("shop"), (), packed(entries))
    rules._follow()
    assert rules.paused == {"mail"}


def test_the_log_names_no_removed_limit(rules, store, caplog):
    caplog.set_level("INFO")
    store.replace(LIMITS, (), packed({**LIMIT, "ship": {"at": 17}}))
    rules._follow()
    assert "the app shop limits pay." in caplog.text
