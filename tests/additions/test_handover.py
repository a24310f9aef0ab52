"""A stopping worker gives back each task that it has not begun, and no other."""

import json
import os
import threading
import weakref
from pathlib import Path
from queue import Empty
from types import SimpleNamespace
from unittest.mock import create_autospec

import amqp
import pytest
from billiard.pool import ApplyResult
from celery.platforms import Pidfile
from celery.worker import state
from celery.worker.state import Persistent
from kombu import Message
from kombu.transport import redis as kombu_redis

from cyme.inside.other_user import MARKER
from cyme.inside.worker import finishing, handover, rabbitmq
from cyme.inside.worker.connections import taken_messages
from cyme.inside.worker.life.lifecycle import LifecycleEvent
from cyme.inside.worker.passing_on import pass_on_waiting, waiting_requests
from tests.doubles import double, recorder, stub


@pytest.fixture
def busy(worker, monkeypatch):
    """One task runs, and another waits for a slot."""
    monkeypatch.setattr(finishing, "threading", double(threading))
    worker.app.tasks["pay"].acks_late = True
    worker.start()
    worker.receive("runs")
    worker.begin()
    worker.receive("waits")
    return worker


def test_a_waiting_task_goes_back_to_its_queue(busy):
    handover.give_back_waiting(busy)
    busy.read()
    assert (busy.queued(), busy.unacknowledged()) == (["waits"], ["runs"])
    assert busy.waiting[0].acknowledged, "Celery must not settle it again"


def test_a_task_on_its_way_to_a_process_stays(busy):
    discard = double(ApplyResult).discard
    jobs = {to: SimpleNamespace(_write_to=to, discard=discard) for to in ("process", None)}
    busy.pool._pool = SimpleNamespace(_cache=jobs)
    busy.waiting[0]._apply_result = lambda: jobs["process"]
    handover.give_back_waiting(busy)
    assert busy.queued() == []
    assert [each.discard is discard for each in jobs.values()] == [False, True]


def test_the_pid_file_goes_after_the_state_and_the_list_of_tasks(busy, tmp_path, monkeypatch):
    monkeypatch.setenv(MARKER, str(tmp_path))
    steps = []
    busy._persistence = double(Persistent, save=lambda: steps.append("save"))
    busy.pidlock = double(Pidfile, read_pid=os.getpid, release=lambda: steps.append("release"))
    handover.release_files(busy.points.life, busy)
    assert (steps, busy.pidlock) == (["save", "release"], None)
    (report,) = tmp_path.glob("finishing-*.json")
    assert [each["uuid"] for each in json.loads(report.read_text())["tasks"]] == ["runs"]


@pytest.mark.parametrize("is_cold", [False, True])
def test_the_pid_file_of_a_successor_stays(busy, tmp_path, monkeypatch, is_cold):
    monkeypatch.setenv(MARKER, str(tmp_path))
    busy.points.life.is_cold = is_cold
    busy.pidlock = lock = double(Pidfile, read_pid=os.getppid)
    handover.release_files(busy.points.life, busy)
    lock.release.assert_not_called()
    assert busy.pidlock is None


@pytest.mark.parametrize("is_stopping", [False, True])
def test_a_marked_worker_is_silent_unless_it_stops(busy, tmp_path, monkeypatch, is_stopping):
    monkeypatch.setenv(MARKER, str(tmp_path))
    mark = tmp_path / f"finishing-{os.getpid()}.asked"
    monkeypatch.setattr(handover, "sleep", lambda _: mark.touch())
    life = busy.points.life
    life.is_stopping = is_stopping
    life.subscribers[LifecycleEvent.SILENT].append((announced := []).append)
    handover.stand_in(life, busy)
    assert announced == ([] if is_stopping else [busy])


def test_a_silent_worker_passes_on_what_waits_but_for_an_expired_task(busy):
    busy.receive("later", countdown=60)
    busy.receive("expired")
    state.revoked.add("expired")
    assert sorted(each.id for each in pass_on_waiting(busy.pool)) == ["later", "waits"]
    assert sorted(each.id for each in state.reserved_requests) == ["expired", "runs"]
    assert [each.id for each in waiting_requests()] == ["expired"]


def test_a_worker_without_a_branch_keeps_its_pid_file(busy):
    busy.pidlock = lock = double(Pidfile)
    handover.release_files(busy.points.life, busy)
    lock.release.assert_not_called()


def test_a_worn_message_is_acknowledged_only_after_rabbitmq_has_its_copy(worker, monkeypatch):
    monkeypatch.setattr(rabbitmq, "is_worn", lambda message: message.delivery_tag != "fresh")
    monkeypatch.setattr(rabbitmq, "copy_of", lambda _, message: message.delivery_tag)
    channel = double(amqp.Channel, connection=True)
    publish = worker.pretend_transport("amqp").channel().basic_publish_confirm
    publish.side_effect = [None, OSError]
    messages = [
        double(Message, channel=channel, delivery_tag=tag) for tag in ("fresh", "copied", "refused")
    ]
    rabbitmq.give_back(worker.app, [(each, "orders") for each in messages])
    assert publish.call_args_list[0].args == ("copied", "", "orders")
    assert [each.ack.called for each in messages] == [False, True, False]
    returned = [each.args[2] for each in channel.send_method.call_args_list]
    assert returned == [("fresh", False, True), ("refused", False, True)]


def test_a_message_that_redis_has_not_recorded_returns_at_the_next_connect(worker, monkeypatch):
    failures, append = [ConnectionError], worker.channel.QoS.append

    def fail_once(*arguments):
        if failures:
            raise failures.pop()
        append(*arguments)

    monkeypatch.setattr(worker.channel.QoS, "append", fail_once)
    worker.channel.connection_errors = (ConnectionError,)
    worker.start(lambda hooks: taken_messages.install(hooks, type(worker.channel)))
    with pytest.raises(ConnectionError):
        worker.receive("t1")
    assert worker.queued() == []
    for _ in range(2):
        worker.consumer.connect().release()
    assert worker.queued() == ["t1"]


def test_a_task_with_a_countdown_goes_back_once(busy):
    busy.receive("later", countdown=60)
    state.scheduled_requests.add(busy.waiting[0])  # its countdown has just ended
    handover.give_back_waiting(busy)
    assert busy.queued() == ["waits", "later"]


def test_the_open_read_from_redis_ends_before_the_tasks_go_back(busy):
    read = double(kombu_redis.Channel)._brpop_read
    read.side_effect = Empty
    busy.channel._in_poll = True
    busy.channel._brpop_read = read
    handover.give_back_waiting(busy)
    assert (read.call_count, busy.queued()) == (1, ["waits"])


def test_a_failed_handover_does_not_break_off_the_stop(busy, caplog):
    stub(busy.consumer.task_consumer, "cancel", side_effect=ConnectionError)
    busy._persistence = double(Persistent, **{"save.side_effect": OSError})
    handover.give_back_waiting(busy)
    handover.release_files(busy.points.life, busy)
    assert [each.exc_info[0] for each in caplog.records] == [ConnectionError, OSError]
    assert not busy.waiting[0].acknowledged


@pytest.fixture
def listed(busy, tmp_path, monkeypatch, clock, threads):
    """Stop the worker, and return a function that lets its report go on, and reads its files."""
    monkeypatch.setenv(MARKER, str(tmp_path))
    monkeypatch.setattr(finishing, "threading", threads)
    monkeypatch.setattr(finishing, "time", clock)
    handover.release_files(busy.points.life, busy)

    def listed():
        clock.pauses_of(threads.started[0], 2)
        reports = [json.loads(each.read_text()) for each in tmp_path.iterdir()]
        return [[task["uuid"] for task in each["tasks"]] for each in reports]

    return listed


def test_the_list_of_last_tasks_follows_the_pool(busy, listed):
    job = double(ApplyResult)
    busy.waiting[0]._apply_result = weakref.ref(job)
    assert listed() == [["runs", "waits"]]
    busy.pool.finish()
    assert listed() == [["waits"]]


def test_a_full_disk_leaves_no_outdated_list(busy, listed, monkeypatch):
    monkeypatch.setattr(Path, "replace", create_autospec(Path.replace, side_effect=OSError))
    assert listed() == [["runs"]]
    busy.pool.finish()
    assert listed() == []


@pytest.mark.parametrize(("error", "tries"), [(RuntimeError, 2), (KeyError, 1)])
def test_the_report_goes_on_until_a_lasting_error(listed, monkeypatch, error, tries):
    monkeypatch.setattr(
        finishing, "sorted", sort := recorder(sorted, side_effect=error), raising=False
    )
    listed()
    assert sort.call_count == tries


@pytest.mark.parametrize("is_first", [True, False], ids=["greenlet first", "stop first"])
def test_a_task_whose_greenlet_exists_either_begins_or_goes_back(worker, monkeypatch, is_first):
    monkeypatch.setattr(worker.pool_cls, "is_green", True)
    monkeypatch.setattr(worker.pool_cls, "uses_semaphore", False)
    worker.start(handover.install)
    worker.receive("t1")
    (request,), (gate,) = worker.waiting, worker.points.gates
    if is_first:
        gate.admit(request)
    handover.give_back_waiting(worker)
    assert (gate.admit(request), worker.queued()) == (is_first, [] if is_first else ["t1"])


def kill_the_running_task(worker):
    """Cancel it, and report what Celery's pools report of a killed greenlet."""
    (request,) = state.active_requests
    stub(worker.pool, "terminate_job")
    request._apply_result = None
    request.cancel(worker.pool, emit_retry=False)
    request.on_success((False, None, None))


@pytest.fixture
def green(worker, monkeypatch):
    """A pool of greenlets runs a task with late acknowledgement."""
    monkeypatch.setattr(worker.pool_cls, "is_green", True)
    worker.app.tasks["pay"].acks_late = True
    worker.start(handover.install)
    worker.receive("t1")
    worker.begin()
    return worker


def test_a_greenlet_that_a_cold_stop_kills_is_no_success_and_keeps_its_message(green):
    green.announce(LifecycleEvent.ASKED_TO_STOP)
    kill_the_running_task(green)
    assert green.unacknowledged() == ["t1"]
    assert green.events.of("task-succeeded") == []


def test_a_greenlet_that_ends_during_a_stop_is_acknowledged(green):
    green.announce(LifecycleEvent.ASKED_TO_STOP)
    green.pool.finish()
    assert green.unacknowledged() == []
    assert [each["uuid"] for each in green.events.of("task-succeeded")] == ["t1"]


def test_celery_settles_a_greenlet_that_is_cancelled_without_a_stop(green):
    kill_the_running_task(green)
    assert green.unacknowledged() == []
