"""The permits at the broker match a worker's running tasks, also across sessions."""

import threading
from types import SimpleNamespace

import pytest
from celery.worker.request import Request

from cyme.inside.worker.limits import permits as module
from cyme.inside.worker.limits.permits import NEW_SESSION_DELAY_S, REUSE_S, NoSession, Permits
from cyme.worker_protocol.limits.definitions import Limit, Limits
from cyme.worker_protocol.limits.session import NotParked
from tests.doubles import double, recorder, stub

PAY, MAIL = Limit("shop", "pay", at_once=2), Limit("shop", "mail", at_once=2)


class Session:
    """Its handles are the tasks' names with their keys."""

    def __init__(self):
        self.held = []
        self.reused = []
        self.is_full = False
        self.keep_alive = double(module.Session).keep_alive

    def acquire(self, limit, key, spare=None):
        if spare is not None:
            self.reused.append(spare)
            self.release(spare)
        return None if self.is_full else self.register(limit, key)

    def register(self, limit, key):
        self.held.append(f"{limit.task} {key}")
        return self.held[-1]

    def release(self, handle):
        self.held.remove(handle)


@pytest.fixture
def broker(monkeypatch):
    """Its ``session`` is the latest one."""
    broker = SimpleNamespace(session=None)

    def session_on(_connection, _open_another):
        broker.session = Session()
        return broker.session

    for name in ("new_connection", "connect", "drop"):
        setattr(broker, name, recorder(getattr(module, name)))
        monkeypatch.setattr(module, name, getattr(broker, name))
    monkeypatch.setattr(module, "session_on", session_on)
    return broker


@pytest.fixture
def limits():
    limits = Limits()
    limits.replace([PAY, MAIL])
    return limits


@pytest.fixture
def thread(monkeypatch):
    monkeypatch.setattr(module, "threading", double(threading, RLock=module.threading.RLock))
    return module.threading.Thread


@pytest.fixture
def unconnected(broker, limits, thread, clock, monkeypatch):
    monkeypatch.setattr(module, "time", clock)
    permits = Permits(None, limits, {})
    permits.start()
    return permits


@pytest.fixture
def check(thread, clock, monkeypatch):
    """Run the thread until it sleeps."""

    def run():
        with monkeypatch.context() as patch:
            patch.setattr(clock, "sleep", recorder(clock.sleep, side_effect=SystemExit))
            with pytest.raises(SystemExit):
                thread.call_args.kwargs["target"]()

    return run


@pytest.fixture
def permits(unconnected, check, clock):
    check()
    clock.sleep(NEW_SESSION_DELAY_S)
    return unconnected


def request_of(name):
    return double(Request, task=SimpleNamespace(name=name, run=None), kwargs={"user": "anna"})


def begin(permits, limit=PAY, key="all"):
    request = request_of(limit.task)
    return request if permits.acquire(request, limit, key) else None


def leave_spares(permits, limit, *keys):
    for request in [begin(permits, limit, key) for key in keys]:
        permits.release(request, may_keep=True)


def test_one_thread_keeps_the_session_and_lets_the_worker_end(permits, thread):
    permits.start()
    assert (thread.call_count, thread.call_args.kwargs["daemon"]) == (1, True)


def test_a_starting_worker_waits_until_its_session_grants(unconnected, check, clock):
    began = clock.now
    check()
    assert begin(unconnected) is None
    unconnected.await_grants()
    assert clock.now - began == pytest.approx(NEW_SESSION_DELAY_S, abs=0.1)
    assert begin(unconnected)


def test_a_starting_worker_gives_up_on_a_silent_broker(unconnected, clock):
    deadline = clock.now + module.CONNECT_TIMEOUT_S + NEW_SESSION_DELAY_S
    unconnected.await_grants()
    assert (clock.now, begin(unconnected)) == (pytest.approx(deadline, abs=0.1), None)


def test_a_refused_connection_is_closed_and_logged_once(unconnected, broker, check, clock, caplog):
    broker.connect.side_effect, began = ConnectionRefusedError, clock.now
    check()
    check()
    unconnected.await_grants()
    assert (broker.drop.call_count, len(caplog.records), clock.now) == (2, 1, began)


def test_two_missed_heartbeats_end_a_session(permits, broker):
    broker.new_connection.assert_called_once_with(None, module.SESSION_TIMEOUT_S / 2)


@pytest.mark.parametrize(
    ("fault", "raised", "goes_on"),
    [(NotParked, NotParked, True), (OSError, NoSession, False), (SystemExit, SystemExit, False)],
)
def test_any_fault_but_a_refusal_ends_the_session(permits, fault, raised, goes_on):
    with pytest.raises(raised), permits.session():
        raise fault
    assert bool(begin(permits)) is goes_on


def test_a_new_session_counts_the_limited_tasks_before_the_old_one_ends(permits, broker, check):
    for _ in range(10):
        permits.running.add(request_of("unlimited"))
        begin(permits)
    old, counted = broker.session, []
    old.keep_alive.side_effect = OSError
    broker.drop.side_effect = lambda _: counted.extend(broker.session.held)
    check()
    assert (broker.session is old, counted) == (False, ["pay all"] * 10)


def test_an_app_without_limits_keeps_no_connection(permits, broker, limits, check):
    limits.replace([])
    check()
    check()
    broker.drop.assert_called_once_with(broker.new_connection.return_value)


def test_a_check_keeps_only_the_permits_of_running_tasks(permits, broker, check):
    begin(permits)
    permits.running.discard(begin(permits, key="ended"))
    leave_spares(permits, MAIL, "anna")
    stub(broker.session, "register")
    check()
    assert (broker.session.held, broker.session.register.called) == (["pay all"], False)


def test_a_running_task_follows_each_change_of_its_counters(permits, broker, limits, check):
    request = begin(permits)
    for limit in (PAY._replace(per="user"), PAY):
        limits.replace([limit])
        check()
        assert broker.session.held == [f"pay {module.key_of_request(limit, request)}"]


@pytest.mark.parametrize(("key", "reused"), [("bert", "pay bert"), ("dora", "pay anna")])
def test_a_task_takes_the_spare_of_its_value_or_else_the_oldest(permits, broker, key, reused):
    leave_spares(permits, PAY, "anna", "carl", "bert")
    assert begin(permits, PAY._replace(), key.lower())
    assert (broker.session.reused, len(broker.session.held)) == ([reused], 3)


def test_a_stream_of_short_tasks_asks_the_broker_anew_now_and_then(permits, broker, clock):
    reuses = []
    for _ in range(4):
        leave_spares(permits, PAY, "all")
        reuses.append(len(broker.session.reused))
        clock.sleep(0.6 * REUSE_S)
    assert (reuses, broker.session.held) == ([0, 1, 1, 2], ["pay all"])


@pytest.mark.parametrize(("limit", "other"), [(PAY, MAIL), (MAIL, PAY)])
def test_a_spare_serves_neither_another_task_nor_a_changed_limit(permits, broker, limit, other):
    leave_spares(permits, other, "anna")
    leave_spares(permits, limit, "anna")
    begin(permits, limit._replace(at_once=1), "bert")
    assert broker.session.reused == []
    assert broker.session.held == [f"{other.task} anna", f"{limit.task} bert"]


def test_a_refusal_gives_back_the_spares_that_may_be_in_the_way(permits, broker):
    leave_spares(permits, PAY, "anna", "bert")
    broker.session.is_full = True
    assert (begin(permits), broker.session.held, permits.running) == (None, [], set())


@pytest.mark.parametrize(
    ("error", "reported"),
    [
        (NotParked("Queue.declare: (403) ACCESS_REFUSED - write access to q"), "ACCESS_REFUSED"),
        (OSError("Command # 1 (hush) caused error: No permissions to access a key"), "No perm"),
        (NotParked("RabbitMQ has a memory or disk alarm"), ""),
    ],
)
def test_a_missing_permission_is_reported_while_it_lasts(
    permits, broker, check, clock, error, reported
):
    stub(broker.session, "acquire", side_effect=error)
    assert begin(permits) is None
    check()
    assert [each[: len(reported)] for each in permits._refusals.values()] == [reported] * bool(
        reported
    )
    clock.sleep(module.REFUSAL_REPORTED_S + 1)
    check()
    assert permits._refusals == {}


def test_a_reconnect_of_the_consumer_moves_the_session_with_its_running_tasks(
    permits, broker, clock
):
    earlier, running = broker.session, request_of("pay")
    assert permits.acquire(running, PAY, "")
    permits.reconnect()
    assert not permits.acquire(request_of("pay"), PAY, "")
    permits._check()
    assert (broker.session is earlier, broker.session.held) == (False, ["pay all"])
    clock.sleep(NEW_SESSION_DELAY_S)
    assert permits.acquire(request_of("pay"), PAY, "")


def test_no_session_is_lent_before_there_is_one(unconnected):
    with pytest.raises(NoSession), unconnected.session():
        pass


def test_spare_permits_that_fill_the_limit_are_released_for_another_value(permits, broker):
    leave_spares(permits, PAY, "anna", "bert")
    acquire = broker.session.acquire

    def acquire_alone(limit, key, spare=None):
        broker.session.is_full = len(broker.session.held) > 1
        return acquire(limit, key, spare)

    broker.session.acquire = acquire_alone
    assert begin(permits, PAY, "carl")
    assert broker.session.held == ["pay carl"]
