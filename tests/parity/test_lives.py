"""Whatever happens to a worker, it goes on as a plain one does, and so do all its side parts.

CI plays a spread of the table in which every incident, pool, broker and way occurs. ``-m soak``
plays a second one, and with ``CYME_TEST_ROUNDS=10`` all the rest.
"""

import os
from contextlib import contextmanager
from itertools import product

import gevent
import pytest

from cyme.client import Client
from cyme.worker_protocol.additions import KEEPS_KEY, MISSING_KEY
from tests.brokers.tasks.ground import celery_app
from tests.parity import lives
from tests.parity.lives import INCIDENTS, WAIT_S, two_workers
from tests.system.command import Cyme
from tests.waiting import eventually

POOLS = ("prefork", "threads", "solo", "gevent", "eventlet")
BROKERS = ("redis", "rabbitmq")
WAYS = ("attached", "supervised")
#: The number of spreads, with that of CI.
ROUNDS = int(os.environ.get("CYME_TEST_ROUNDS", "2"))


def table():
    """Yield each incident for each pool and each broker.

    The ways take turns, so each of them meets each incident, each pool and each broker.
    """
    for places in product(*map(enumerate, (INCIDENTS, POOLS, BROKERS))):
        numbers, (incident, pool, broker) = zip(*places, strict=True)
        way = WAYS[sum(numbers) % len(WAYS)]
        if (incident, broker) != (lives.other_role, "rabbitmq"):  # its nodes have no roles
            yield incident, pool, broker, way


TABLE = list(table())


def spread(shift=0):
    """Yield one row for each incident. The pools and the brokers take turns."""
    for number, incident in enumerate(INCIDENTS, shift):
        rows = [row for row in TABLE if row[:2] == (incident, POOLS[number % len(POOLS)])]
        yield rows[number % len(rows)]


def parameters():
    chosen = list(spread())
    for row in dict.fromkeys(row for shift in range(ROUNDS) for row in spread(shift)):
        incident, *rest = row
        marks = [pytest.mark.long if row in chosen else pytest.mark.soak]
        marks.append(getattr(pytest.mark, rest[1]))
        yield pytest.param(*row, id="-".join([incident.__name__, *rest]), marks=marks)


def test_the_spread_has_each_value_of_each_column():
    columns = zip(*spread(), strict=True)
    assert list(map(set, columns)) == list(map(set, (INCIDENTS, POOLS, BROKERS, WAYS)))


@contextmanager
def monitor(url):
    """Yield Celery's ``State``, which follows the events at a server."""
    with celery_app(url) as app, app.connection_for_read() as connection:
        state = app.events.State()
        receiver = app.events.Receiver(connection, handlers={"*": state.event})
        capturing = gevent.spawn(receiver.capture, wakeup=True)
        try:
            eventually(lambda: state.workers, WAIT_S)  # so it listens
            yield state
        finally:
            capturing.kill()


def await_state(state, uuid, expected):
    eventually(lambda: uuid in state.tasks and state.tasks[uuid].state == expected, WAIT_S)


def has_recovered(plain):
    """On Redis, a plain worker's last request on a lost connection can swallow a task."""
    plain.keep_running()
    plain.send("work", "after")
    return "ran after" in plain.ledger()


def check_tasks_and_events(side, state):
    """Return the id of a task that has failed."""
    for word in "abc":
        await_state(state, side.send("work", word), "SUCCESS")
    await_state(state, failed := side.send("fail"), "FAILURE")
    assert [side.ledger().count(f"ran {word}") for word in "abc"] == [1, 1, 1]
    return failed


def check_limits(cyme, app):
    """The session counts a limit from before, and the worker reads a new one."""
    cyme.send("alone")
    cyme.send("alone")
    cyme.await_line("leaves", 3)
    steps = [each for each in cyme.ledger() if each in {"enters", "leaves"}]
    assert steps == ["enters", "leaves"] * 3
    app.limits.add("work", at_once=1)
    if isinstance(cyme, lives.Attached):
        eventually(lambda: "limits alone, work." in cyme.log(), WAIT_S)


def check_copy(cyme, failed):
    retry = ("--url", cyme.branch.url, "-a", "shop", "retry", failed)
    eventually(lambda: Cyme()(*retry, code=None).code == 0, WAIT_S)
    cyme.await_line("fails", 2)


@pytest.mark.slow
@pytest.mark.timeout(400)
@pytest.mark.parametrize(("incident", "pool", "broker", "way"), list(parameters()))
def test_a_worker_goes_on_as_a_plain_one_does(tmp_path, incident, pool, broker, way):
    has_two_addresses = incident is lives.other_address
    with two_workers(tmp_path, broker, way, pool, has_two_addresses=has_two_addresses) as sides:
        plain, cyme = sides
        app = Client(cyme.branch.url, token=cyme.branch.admin_token).apps.get("shop")
        app.limits.add("alone", at_once=1)
        cyme.send("alone")
        cyme.await_line("leaves")
        plain.send("work", "before")
        plain.await_line("ran before")

        incident(sides)

        cyme.send("work", "after")
        cyme.await_line("ran after")
        eventually(lambda: has_recovered(plain), WAIT_S)
        with monitor(cyme.broker.url) as state:
            check_tasks_and_events(plain, state)
            failed = check_tasks_and_events(cyme, state)
        check_copy(cyme, failed)
        check_limits(cyme, app)
        eventually(cyme.passes_probes, WAIT_S)
        stats = eventually(lambda: cyme.ask("stats"), WAIT_S)
        assert (stats[MISSING_KEY], stats.get(KEEPS_KEY, False)) == ({}, broker == "redis")
        assert stats["cyme_outbox"]["dropped_events"] == 0
        runs, plain_runs = (side.ledger().count("held") for side in (cyme, plain))
        assert min(plain_runs, 1) <= runs <= max(plain_runs, 1)
        if incident is lives.cold_stop and pool in {"gevent", "eventlet"}:
            assert runs == 1, "a plain pool of greenlets can lose the task"
