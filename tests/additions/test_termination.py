"""A termination signals the processes of its task, and no others."""

import os
from signal import SIGKILL, SIGTERM
from types import SimpleNamespace

import pytest
from celery.concurrency.base import BasePool
from celery.worker.consumer import Consumer
from celery.worker.request import Request
from kombu.asynchronous.timer import Timer

from cyme.inside.worker import termination
from cyme.worker_protocol.commands import KILL_AFTER_S
from tests.doubles import double


def consumer_with(pool):
    return double(Consumer, pool=pool, timer=double(Timer))


@pytest.fixture
def scene(monkeypatch, clock):
    """The task in the process 10 has started the process 11, and is being terminated."""
    living, signals = {pid: SimpleNamespace(pid=pid, started=5) for pid in (10, 11)}, set()
    request = double(Request, id="t1", worker_pid=10)
    request.begun_at = clock.now - 3
    state = SimpleNamespace(active_requests=[request], reserved_requests=[])
    system = double(
        termination.system,
        process=living.get,
        descendants=lambda of, since: [living[11]] * (10 in of),
    )
    monkeypatch.setattr(termination, "os", double(os, kill=lambda *sent: signals.add(sent)))
    for name, replacement in {"system": system, "state": state, "time": clock}.items():
        monkeypatch.setattr(termination, name, replacement)
    terminations = termination.Terminations()
    terminations.begin(
        consumer_with(SimpleNamespace(is_green=False, terminate_job=None)), [request]
    )
    system.start_before.assert_called_with(3)
    return SimpleNamespace(
        living=living, signals=signals, request=request, state=state, terminations=terminations
    )


def test_processes_that_ignore_term_are_killed_later(scene, clock):
    scene.request.terminate.assert_called_once()
    assert (scene.terminations.outcome()["ending"], scene.signals) == (["t1"], {(11, SIGTERM)})
    clock.sleep(KILL_AFTER_S + 1)
    scene.terminations.outcome()
    assert scene.signals == {(11, SIGTERM), (10, SIGKILL), (11, SIGKILL)}
    scene.living.clear()
    assert scene.terminations.outcome() == {"terminated": ["t1"], "ending": [], "with_children": []}


def test_a_process_with_another_task_and_a_reused_pid_are_spared(scene, clock):
    scene.state.active_requests = [double(Request, worker_pid=10)]
    scene.living[11] = SimpleNamespace(pid=11, started=6)
    clock.sleep(KILL_AFTER_S + 1)
    assert (scene.terminations.outcome()["terminated"], scene.signals) == (["t1"], {(11, SIGTERM)})


def test_a_task_that_succeeds_first_does_not_count_as_terminated(scene, clock):
    assert scene.terminations.on_success(scene.request, {"runtime": 1.0})
    clock.sleep(KILL_AFTER_S + 1)
    assert not any(scene.terminations.outcome().values())
    assert scene.signals == {(11, SIGTERM)}


def test_a_killed_greenlet_is_no_success(scene):
    class Greenlets:
        is_green = True
        terminate_job = double(BasePool).terminate_job

    scene.terminations.begin(consumer_with(Greenlets()), [scene.request])
    Greenlets.terminate_job.assert_called_once_with(10, SIGTERM)
    assert scene.terminations.on_success(scene.request, {}) is False
    scene.request._announce_revoked.assert_called_once_with("terminated", True, SIGTERM, False)
    assert scene.terminations.on_success(double(Request), {}) is True


def terminate_another(scene, **request):
    consumer = consumer_with(SimpleNamespace(is_green=False, terminate_job=None))
    scene.terminations.begin(consumer, [double(Request, id="t2", time_start=None, **request)])
    return scene.terminations.outcome()


@pytest.mark.parametrize(("share", "ending"), [(0.9, ["t1"]), (1.1, [])])
def test_a_termination_is_remembered_for_a_while(scene, clock, share, ending):
    clock.sleep(share * termination.REMEMBERED_S)
    assert terminate_another(scene)["ending"] == ending


def test_a_task_is_terminated_although_its_result_cannot_be_stored(scene):
    assert scene.terminations.on_success(scene.request, {})
    outcome = terminate_another(scene, **{"terminate.side_effect": ConnectionError})
    assert outcome == {"terminated": ["t2"], "ending": [], "with_children": []}


def test_an_ended_greenlet_is_named_if_its_processes_may_be_left(scene):
    class Greenlets:
        is_green = True
        terminate_job = double(BasePool).terminate_job

    termination.os.getpid.return_value = 10
    scene.terminations.begin(consumer_with(Greenlets()), [scene.request])
    assert scene.terminations.outcome()["with_children"] == ["t1"]
