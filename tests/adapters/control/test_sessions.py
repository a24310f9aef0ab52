"""A branch closes the sessions of dead workers on Redis, and says what the server denies them."""

from types import SimpleNamespace

import pytest
from redis import ResponseError

from cyme.brokers.control import sessions
from cyme.brokers.control.sessions import Sessions, fetch_refusal
from cyme.brokers.interfaces import ReturnedTasks
from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.identity import Identity, Session
from cyme.worker_protocol.sessions.returns import SILENT
from cyme.worker_protocol.sessions.store import (
    GAP_MS,
    GRACE_MS,
    NO_NOTIFICATIONS,
    SessionStore,
    Survey,
)
from tests.adapters.redis import OK, REDIS, Error, redis_with
from tests.doubles import double

CHANNEL = SimpleNamespace(pool=None)
OWN = Identity("w1@b1", "host", "boot", "ns", 1, 1, 1)
FOREIGN = OWN._replace(node="w2@b2", pid=2)


@pytest.fixture
def store(monkeypatch, clock):
    store = double(SessionStore)
    store.sessions.return_value = set()
    store.survey.return_value = Survey(0, {})
    store.close_dead.return_value = 3
    monkeypatch.setattr(sessions, "SessionStore", lambda _channel, _pool: store)
    return store


def own_workers(proof=""):
    return SimpleNamespace(
        marker="b1", lives=lambda it: it == OWN and not proof, proof_of_death=lambda _: proof
    )


@pytest.mark.parametrize(("runs_workers", "scans"), [(False, 1), (True, 2)])
def test_a_broker_without_sessions_is_seldom_asked(store, runs_workers, scans):
    tender = Sessions()
    if runs_workers:
        tender.expect_own()
    for _ in range(2):
        tender.tend(CHANNEL, own_workers())
    assert (store.sessions.call_count, store.survey.call_count) == (scans, 1)


def test_only_the_last_session_of_a_dead_worker_is_closed_even_without_its_mark(store):
    tender = Sessions()
    for number in (1, 2):
        store.sessions.return_value = {Session(number, OWN)}
        tender.tend(CHANNEL, own_workers())
    store.sessions.return_value = set()
    assert tender.tend(CHANNEL, own_workers("ended")) == [ReturnedTasks("w1@b1", "ended", 3)]
    store.close_dead.assert_called_once_with(Session(2, OWN), "ended")


def test_a_silent_worker_is_dead_unless_this_branch_sees_its_process(store):
    tender = Sessions()
    returned = []
    for now_ms in range(GAP_MS, GAP_MS + GRACE_MS + 1_000, 1_000):
        store.survey.return_value = Survey(now_ms, {Session(1, OWN): 0, Session(1, FOREIGN): 0})
        returned = tender.tend(CHANNEL, own_workers())
    assert returned == [ReturnedTasks("w2@b2", SILENT, 3)]
    assert {each.args for each in store.renew.call_args_list} == {(Session(1, OWN),)}


def test_after_a_refusal_the_broker_is_left_alone_for_a_while(store):
    store.sessions.side_effect = ResponseError("NOPERM")
    tender = Sessions()
    assert [tender.tend(CHANNEL, own_workers()) for _ in range(2)] == [[], []]
    assert store.sessions.call_count == 1


# --- what the server denies ---------------------------------------------------------------------


@pytest.fixture
def tracking(redis):
    """Return the clients that are notified when the check changes its key."""
    clients = []

    def read(_keys, _arguments):
        clients.append(redis.sockets[-1])
        return OK

    def check(_keys, _arguments):
        for each in clients:
            each.output += b">2\r\n+invalidate\r\n_\r\n"
        return OK

    redis.scripts |= {scripts.READ_KEY: read, scripts.CHECK: check}
    return clients


def test_a_server_that_allows_everything_has_no_refusal(tracking, connected):
    assert fetch_refusal(connected(REDIS)) == ""


def test_a_server_that_refuses_scripts_leaves_tasks_to_the_timeout(redis, tracking, connected):
    redis.replies["EVALSHA"] = Error("ERR unknown command 'EVALSHA', with args beginning with")
    refusal = fetch_refusal(connected(REDIS))
    assert refusal.startswith("The tasks of a dead worker wait for the visibility timeout")
    assert refusal.endswith("unknown command 'EVALSHA'.")


def test_a_server_that_accepts_tracking_and_sends_nothing_is_noticed(redis, tracking, connected):
    redis.scripts[scripts.READ_KEY] = lambda *_: OK
    assert fetch_refusal(connected(REDIS)).endswith(f"{NO_NOTIFICATIONS}.")


def test_an_order_of_queues_that_the_application_has_written_is_named(tracking, connected):
    broker = redis_with(queue_order_strategy="kombu.utils.scheduling:sorted_cycle")
    assert fetch_refusal(connected(broker)).endswith("has its own queue_order_strategy.")


def test_a_worker_that_has_to_pop_is_named(redis, tracking, connected):
    redis.replies["GET"] = "w1@b1"
    assert "This applies to w1@b1" in fetch_refusal(connected(REDIS))
