"""Side parts learn of a worker's life in one way, and an addition that does not fit leaves."""

import pytest
from celery import signals
from kombu import Connection

from cyme.inside import private_connections
from cyme.inside.worker import additions
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life import lifecycle, mismatches
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.worker_protocol.additions import ANNOUNCEMENT_KEY, MISSING_KEY
from cyme.worker_protocol.redis import SENTINEL_TIMEOUT_S
from tests.doubles import double


@pytest.fixture
def seen(worker):
    """The events that a side part learns of, in a worker that consumes."""
    seen = []

    def install(hooks):
        for each in LifecycleEvent:
            hooks.on(each, lambda *_, name=each.name: seen.append(name))

    worker.start(install)
    assert seen == ["CONSUMING"]
    seen.clear()
    return seen


@pytest.mark.filterwarnings("ignore::celery.exceptions.CPendingDeprecationWarning")
def test_a_reconnect_has_each_of_its_lifecycle_events_once(worker, seen):
    consumer, step = worker.consumer, worker.life_step("consumer")
    consumer.connection = double(Connection)
    consumer.on_connection_error_after_connected(ConnectionError())
    for _ in range(2):  # Celery stops its steps again if the next connect fails
        step.stop(consumer)
    consumer.connect().release()
    step.start(consumer)
    assert seen == ["CONNECTION_LOST", "CONSUMER_STOPPED", "CONNECTED", "CONSUMING"]


@pytest.mark.parametrize("how", ["stop", "terminate"])
def test_a_stop_has_its_lifecycle_events_in_order(worker, seen, how):
    step = worker.life_step("worker")
    signals.worker_shutting_down.send(None)
    assert (worker.points.life.is_asked_to_stop, worker.points.life.is_stopping) == (True, False)
    step.close(worker)
    worker.life_step("consumer").stop(worker.consumer)
    getattr(step, how)(worker)
    worker.consumer.event_dispatcher = None
    worker.consumer.shutdown()
    assert seen == ["ASKED_TO_STOP", "STOPPING", "CONSUMER_STOPPED", "DRAINING", "ENDED"]
    assert (worker.points.life.is_stopping, worker.points.life.is_cold) == (True, how != "stop")


def test_only_a_new_process_counts_as_forked(worker, seen):
    signals.worker_process_init.send(None)  # as a solo pool does
    assert seen == []
    worker.announce_in_fork()
    assert seen == ["FORKED"]


def test_a_part_that_fails_at_an_end_keeps_no_other_from_its_end(caplog):
    ended = []
    one = lifecycle.Life()
    for event in (LifecycleEvent.CONNECTED, LifecycleEvent.ENDED):
        one.subscribers[event] += [lambda: ended.append("first"), {}.popitem]
    one.announce(LifecycleEvent.ENDED)
    assert (ended, len(caplog.records)) == (["first"], 1)
    with pytest.raises(KeyError):
        one.announce(LifecycleEvent.CONNECTED)


# --- where side parts connect --------------------------------------------------------------------


@pytest.mark.parametrize("consumers", ["redis://a", "redis://a:7000", "redis://b"])
def test_a_side_part_tries_the_consumers_server_first(worker, consumers):
    worker.app.conf.broker_url = "redis://a;redis://a:7000;redis://b"
    connection = worker.app.connection_for_read()
    connection.switch(consumers)
    private_connections.follow(worker.app, connection)
    assert private_connections.new_connection(worker.app).as_uri() == connection.as_uri()


@pytest.mark.parametrize(
    ("own", "timeout_s"),
    [
        (None, SENTINEL_TIMEOUT_S),
        ({"password": "p"}, SENTINEL_TIMEOUT_S),
        ({"socket_timeout": 9}, 9),
    ],
)
def test_a_sentinel_has_a_timeout_whatever_else_the_application_sets(worker, own, timeout_s):
    worker.app.conf.broker_url = "sentinel://a"
    worker.app.conf.broker_transport_options = {"master_name": "m", "sentinel_kwargs": own}
    options = private_connections.new_connection(worker.app).transport_options["sentinel_kwargs"]
    assert options.items() >= {**(own or {}), "socket_timeout": timeout_s}.items()
    assert worker.app.conf.broker_transport_options["sentinel_kwargs"] == own


# --- additions that do not fit -------------------------------------------------------------------


class Loud:
    """A mixin for Celery's ``Consumer``."""

    def create_task_handler(self):
        return "loud"


def test_a_withdrawn_addition_has_no_effect_and_a_later_one_stays(worker):
    calls = []
    owner = type("Owner", (), {"call": lambda _: ["celery"]})
    first, second = Hooks(worker, worker.points), Hooks(worker, worker.points)
    for name, hooks in (("first", first), ("second", second)):
        hooks.on(LifecycleEvent.ENDED, lambda name=name: calls.append(name))
        hooks.on_message(lambda *_, name=name: calls.append(name))
        hooks.on_event(["task-started"], lambda *_, name=name: calls.append(name))
        hooks.wrap(owner, "call", lambda call, it, name=name: [*call(it), name])
    first.shared.on(LifecycleEvent.ENDED, lambda: calls.append("shared"))
    first.apply()
    second.apply()
    worker.start()
    first.withdraw()
    worker.receive("t1")
    worker.work()
    worker.announce(LifecycleEvent.ENDED)
    assert (calls, owner().call()) == (["second"] * 3 + ["shared"], ["celery", "second"])


def test_a_running_consumer_loses_the_mixin_of_a_withdrawn_addition(worker):
    hooks = Hooks(worker, worker.points)
    hooks.extend_consumer(Loud)
    hooks.apply()
    worker.start()
    assert worker.consumer.create_task_handler() == "loud"
    hooks.withdraw()
    assert callable(worker.consumer.create_task_handler())


@pytest.fixture
def run_connection(worker, monkeypatch):
    """Return a function that runs a connection with a body, in a worker with two additions."""
    monkeypatch.setenv(additions.MARKER, "1")
    chosen = [each for each in additions.ALL if each.name in {"destinations", "handover"}]
    monkeypatch.setattr(additions, "ALL", chosen)
    additions.on_worker_init(worker)
    worker.start()
    worker.consumer.connection_errors = (ConnectionError,)
    return lambda body: worker.consumer._run_connection(body, worker.consumer)


def test_an_addition_that_fails_at_its_first_use_is_left_out(worker, run_connection, caplog):
    start = worker.life_step("consumer").start
    del worker.consumer.timer
    with pytest.raises(ConnectionError, match="without destinations"):
        run_connection(start)
    run_connection(start)
    (line,) = caplog.messages
    assert "the addition destinations is missing (its use raised AttributeError" in line
    assert "The worker has Celery 5." in line
    stats = worker.step("worker").info(worker)
    assert list(stats[MISSING_KEY]) == ["destinations"]
    assert stats[ANNOUNCEMENT_KEY]["additions"] == ["handover"]


@pytest.mark.parametrize("error", [*mismatches._MISMATCHES, KeyError])
def test_an_error_of_other_code_ends_the_worker_as_it_ends_a_plain_one(
    worker, run_connection, monkeypatch, error
):
    def fail(*_, **__):
        raise error

    monkeypatch.setattr(worker.connection.get_transport_cls().Channel, "basic_publish", fail)
    with pytest.raises(error):
        run_connection(lambda _: worker.receive("t1"))  # through the wrapper of destinations
    assert worker.step("worker").info(worker)[MISSING_KEY] == {}


def test_a_side_part_tries_each_host_once_and_without_a_pause():
    connection = double(Connection, alt=["amqp://a", "amqp://b"])
    private_connections.connect(connection)
    connection.ensure_connection.assert_called_once_with(
        max_retries=2, interval_start=0, interval_step=0
    )
