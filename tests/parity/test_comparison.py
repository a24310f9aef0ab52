"""The awkward application has the same record under Cyme as under ``celery worker``."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from fnmatch import fnmatchcase
from typing import NamedTuple

import pytest

from tests.parity import sides
from tests.parity.brokers import own_broker
from tests.parity.runs import Run
from tests.parity.scenarios import play
from tests.parity.table import rows

#: A run waits most of the time.
RUNS_AT_ONCE = 4

FEATURES = {
    "none": sides.Cyme,
    "limit": sides.Limited,
    "preload": sides.Preloaded,
    "max_memory": sides.OverItsMemory,
    "release": sides.Released,
    "move": sides.Moved,
}


class Intended(NamedTuple):
    """A difference that a row of ``docs/differences.rst`` explains.

    Attributes:
        keys: A pattern for the keys of the record that may differ.
    """

    row: str
    keys: str
    features: tuple[str, ...] = tuple(FEATURES)
    brokers: tuple[str, ...] = ("rabbitmq", "redis")


INTENDED = (
    Intended("revokes after a restart", "revokes/before a restart: *"),
    Intended("waiting for a limit", "signals/runs task_received: runs", ("limit",)),
    Intended("dead worker on Redis", "lost worker/late: *", brokers=("redis",)),
)


def sides_of(feature):
    """Return the plain side and the side of Cyme."""
    managed = FEATURES[feature]
    return sides.PlainReplaced if managed.replaces else sides.Plain, managed


def record(broker, side_class, place):
    with ExitStack() as stack:
        run = Run(place, *stack.enter_context(own_broker(broker, place)))
        stack.enter_context(closing(run.app))
        run.prepare()
        side = side_class(run)
        stack.enter_context(side.stack)
        side.open()
        return play(run, side)


@pytest.fixture(scope="module")
def records(request, tmp_path_factory):
    """Yield the future record of each run that a selected test needs, by broker and side."""
    tests = [each for each in request.session.items if "records" in each.fixturenames]
    wanted = [(each.callspec.params["broker"], each.callspec.params["feature"]) for each in tests]
    runs = dict.fromkeys((broker, side) for broker, it in wanted for side in sides_of(it))
    pool = ThreadPoolExecutor(RUNS_AT_ONCE)
    yield {
        (broker, side): pool.submit(record, broker, side, tmp_path_factory.mktemp(side.__name__))
        for broker, side in runs
    }
    pool.shutdown(cancel_futures=True)


@pytest.mark.soak
@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("broker", "feature"),
    [
        pytest.param("redis", "none", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "none", marks=pytest.mark.rabbitmq),
        pytest.param("redis", "limit", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "limit", marks=pytest.mark.rabbitmq),
        pytest.param("redis", "preload", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "max_memory", marks=pytest.mark.rabbitmq),
        pytest.param("redis", "release", marks=pytest.mark.redis),
        pytest.param("rabbitmq", "move", marks=pytest.mark.rabbitmq),
    ],
)
def test_a_worker_under_cyme_does_what_a_plain_worker_does(records, broker, feature):
    plain, managed = (records[broker, side].result() for side in sides_of(feature))
    assert plain["the run: missed"] == [], "the scenarios expect something else of plain Celery"
    assert managed["lost worker/late: runs"] == 2
    allowed = [
        each.keys for each in INTENDED if feature in each.features and broker in each.brokers
    ]
    differences = [
        f"{key} is {managed.get(key)}, and {plain.get(key)} under a plain worker"
        for key in sorted({*plain, *managed})
        if plain.get(key) != managed.get(key)
        # A run that only one side has shows in the number of runs.
        if " in run " not in key or (key in plain and key in managed)
        if not any(fnmatchcase(key, pattern) for pattern in allowed)
    ]
    assert not differences, "\n".join(["", *differences])


def test_each_intended_difference_has_a_row_in_the_documentation():
    assert {each.row for each in INTENDED} <= rows()
