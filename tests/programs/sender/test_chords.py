"""A failed chord is reopened only if its callback can then run."""

from types import SimpleNamespace

import pytest
from redis.client import Pipeline

from cyme.inside.programs.sender import chords
from tests.additions.worker import Clock
from tests.doubles import double, stub

CHORD = {
    "group": "g",
    "callback": ["callback"],
    "is_group": False,
    "is_polled": False,
    "members": ["good", "bad"],
    "succeeded": ["good"],
}
EXPIRED = "the results of its tasks have expired or were deleted"
FAILED_TOO = "its task good has failed too, and is running again or cannot be sent"


def refusal_of(app, **fields):
    refusal = chords.reopen(app, [{**CHORD, **fields}], ["bad"], is_dry_run=False)
    return refusal and (refusal["why"], refusal["may_pass"])


def backend_of(app, url):
    """Return a backend that has ``states``, in which the member ``bad`` has failed the chord."""
    app.conf.result_backend = url
    backend = app.backend
    backend.states = {"good": "SUCCESS", "bad": "FAILURE", "callback": "FAILURE"}
    backend.get_task_meta = lambda uuid, **_: {"status": backend.states[uuid], "result": 1}
    backend.forget = backend.states.pop
    return backend


@pytest.fixture
def polled(app, tmp_path):
    return backend_of(app, f"file://{tmp_path}")


def test_a_reopened_chord_forgets_the_failure_of_its_member(app, polled):
    assert refusal_of(app) == {}
    assert "bad" not in polled.states


@pytest.mark.parametrize(
    ("fields", "state", "refusal"),
    [
        ({}, "FAILURE", (FAILED_TOO, True)),
        ({}, "PENDING", ("the result of its task good has expired or was deleted", False)),
        (
            {"is_group": True},
            "SUCCESS",
            ("its callback is a group, whose tasks Celery revoked when the chord failed", False),
        ),
        (
            {"members": []},
            "SUCCESS",
            ("the message of its task celery.chord_unlock was not kept", False),
        ),
        (
            {"members": [], "is_polled": True},
            "SUCCESS",
            ("its task celery.chord_unlock is just ending", True),
        ),
    ],
)
def test_a_chord_that_cannot_end_well_stays_as_it_is(app, polled, fields, state, refusal):
    polled.states["good"] = state
    assert refusal_of(app, **fields) == refusal
    assert polled.states["bad"] == "FAILURE"


def test_a_backend_with_its_own_count_is_refused(app):
    backend_of(app, "cache+memory://")
    assert refusal_of(app) == ("the result backend CacheBackend cannot reopen a chord", False)


@pytest.fixture
def counted(app, monkeypatch):
    """A backend on Redis. It has counted the members in ``ended``, of a chord of ``size``."""
    monkeypatch.setattr(chords, "time", Clock())
    backend = backend_of(app, "redis://127.0.0.1:1")
    backend.ended = {"good": "SUCCESS", "bad": "FAILURE"}
    backend.size = 2
    backend.pipe = double(
        Pipeline,
        zrange=lambda *_, **__: [(backend.encode([1, *it, 1]), 0) for it in backend.ended.items()],
        get=lambda key: backend.size if key.endswith(b".s") else None,
        exists=lambda _: False,
        smembers=lambda _: (),
    )
    backend.client = SimpleNamespace(pipeline=lambda: backend.pipe)
    stub(backend, "restore_group", return_value=None)
    return backend


@pytest.mark.parametrize("size", [2, None])
def test_redis_waits_again_for_the_failed_member_alone(app, counted, size):
    counted.size = size
    assert refusal_of(app) == {}
    assert {counted.decode(it.args[1])[1] for it in counted.pipe.zrem.mock_calls} == {"bad"}
    assert counted.pipe.set.call_args.args[1] == 2
    counted.pipe.execute.assert_called_once()


def test_a_failure_that_a_retry_has_made_good_counts_as_a_success(app, counted):
    counted.ended["good"] = "FAILURE"
    assert refusal_of(app) == {}
    (entry,) = counted.pipe.zadd.call_args.args[1]
    assert counted.decode(entry) == [1, "good", "SUCCESS", 1]


@pytest.mark.parametrize(
    ("ended", "size", "states", "refusal"),
    [
        ({"bad": "FAILURE"}, 2, {}, (EXPIRED, False)),
        ({"good": "SUCCESS"}, None, {}, (EXPIRED, False)),
        ({"good": "FAILURE"}, 2, {"good": "FAILURE"}, (FAILED_TOO, True)),
        (
            {"good": "SUCCESS"},
            1,
            {"callback": "PENDING"},
            ("its other tasks are just ending", True),
        ),
    ],
)
def test_counts_that_cannot_end_well_are_not_changed(app, counted, ended, size, states, refusal):
    counted.ended = ended
    counted.size = size
    counted.states.update(states)
    assert refusal_of(app) == refusal
    counted.pipe.execute.assert_not_called()


def test_a_failure_in_a_nested_group_keeps_the_chord_closed(app, counted):
    inner = SimpleNamespace(results=[SimpleNamespace(id="good")])
    counted.restore_group.return_value = SimpleNamespace(results=[inner])
    counted.states["good"] = "FAILURE"
    assert refusal_of(app) == (FAILED_TOO, True)
