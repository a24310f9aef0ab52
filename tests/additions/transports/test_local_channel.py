"""On a relayed broker, a worker answers its branch over a socket and writes its events to files."""

import json
import os
import queue
import signal
import socket
import stat
from functools import partial

import pytest
from celery.concurrency import solo
from celery.events.dispatcher import EventDispatcher
from celery.worker.control import Panel
from kombu import Producer
from kombu.asynchronous import Hub

from cyme.inside.worker import local_channel
from cyme.worker_protocol.local_channel import DROPPED, EVENTS, RUN_COMMAND, VARIABLE
from cyme.worker_protocol.sockets import socket_address, socket_name
from tests.doubles import double, recorder

PONG = ["w1@box", [{"ok": "pong"}]]


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch, clock, threads):
    monkeypatch.setenv(VARIABLE, str(tmp_path / "shop"))
    monkeypatch.setattr(local_channel, "time", clock)
    monkeypatch.setattr(local_channel, "threading", threads)
    monkeypatch.setattr(EventDispatcher, "DISABLED_TRANSPORTS", EventDispatcher.DISABLED_TRANSPORTS)
    return tmp_path / "shop"


@pytest.fixture
def step(worker):
    """The boot step that makes the worker listen, in a worker with an event loop."""
    worker.start()
    worker.install(local_channel.install)
    worker.consumer.hub = double(Hub, call_soon=lambda call: call())
    step = worker.life_step("consumer")
    step.start(worker.consumer)
    yield step
    step.shutdown(worker.consumer)


@pytest.fixture
def ask(worker, step, directory, clock):
    """Send a command as the branch does, and return the answer; None if there is none."""

    def ask(command, *, left_s=1, serve=None, **arguments):
        request = {"until": clock.now + left_s, "commands": [[command, arguments]]}
        with (
            socket.socket(socket.AF_UNIX) as branch,
            socket_address(str(directory), socket_name("w1@box")) as address,
        ):
            branch.connect(address)
            branch.sendall(json.dumps(request).encode() + b"\n")
            (serve or worker.consumer.hub.add_reader.call_args.args[1])()
            branch.setblocking(False)
            return json.loads(branch.recv(9999) or "null")

    return ask


def test_a_worker_on_another_broker_has_no_local_channel(worker, monkeypatch):
    monkeypatch.delenv(VARIABLE)
    worker.install(local_channel.install)
    assert RUN_COMMAND not in Panel.data


def test_only_its_user_reaches_the_channel(step, directory):
    folders = (directory, *directory.iterdir())
    assert {stat.S_IMODE(each.stat().st_mode) for each in folders} == {0o700}


def test_the_event_loop_answers_and_never_waits_for_a_request(worker, ask, threads):
    listener, _ = worker.consumer.hub.add_reader.call_args.args
    assert (ask("ping"), listener.gettimeout(), threads.started) == (PONG, 0, [])


@pytest.mark.parametrize("left_s", [0, -5])
def test_a_command_that_the_branch_has_given_up_does_not_run(ask, left_s):
    assert ask("ping", left_s=left_s) is None


def test_a_worker_is_silent_between_two_connections(worker, step, ask):
    step.stop(worker.consumer)
    worker.consumer.hub.remove.assert_called_once()
    with pytest.raises(ConnectionRefusedError):
        ask("ping")
    step.start(worker.consumer)
    assert ask("ping") == PONG


def test_a_worker_is_silent_while_a_read_from_its_broker_hangs(worker, ask, clock):
    def hang(**_):
        for pause_s in (local_channel.READ_S_MAX - 1, 1, 1):
            clock.sleep(pause_s)
            answers.append(ask("ping"))

    answers = []
    worker.channel.queues["slow"] = double(queue.Queue, get=hang)
    worker.channel._get("slow")
    assert [*answers, ask("ping")] == [PONG, None, None, PONG]


@pytest.mark.parametrize(
    ("is_solo", "driver_type", "kombu_version", "count"),
    [
        (True, "sql", (5, 7, 0), 1),
        (False, "sqs", (5, 5, 4), 1),
        (False, "sqs", (5, 4, 2), 0),
        (False, "sqs", (5, 6, 0), 0),
        (False, "sql", (5, 5, 4), 0),
        (False, "zookeeper", (5, 5, 4), 0),
    ],
)
def test_a_thread_answers_where_the_event_loop_can_block(
    worker, step, threads, monkeypatch, is_solo, driver_type, kombu_version, count
):
    step.stop(worker.consumer)
    monkeypatch.setattr("kombu.VERSION", kombu_version)
    worker.connection.transport.driver_type = driver_type
    if is_solo:
        worker.consumer.pool = solo.TaskPool()
    step.start(worker.consumer)
    assert len(threads.started) == count


def test_the_thread_pauses_after_a_failed_accept_and_ends_with_the_connection(
    worker, step, ask, threads, clock
):
    step.stop(worker.consumer)
    worker.consumer.hub = None
    step.start(worker.consumer)
    (thread,) = threads.started
    thread.args[0].setblocking(False)  # so the accept after the request fails
    assert ask("ping", serve=partial(clock.pauses_of, thread, 0)) == PONG
    (pause_s,) = clock.pauses_of(thread, 5, partial(step.stop, worker.consumer))
    assert 0 < pause_s < local_channel.BRANCH_S


def test_an_answer_leaves_out_what_json_cannot_carry(ask):
    Panel.data["odd"] = lambda _: {(1, 2): "pair", "range": range(2)}
    assert ask("odd") == ["w1@box", [{"range": "range(0, 2)"}]]


def test_a_shutdown_reaches_the_main_thread_as_a_signal(ask, monkeypatch):
    monkeypatch.setattr(os, "kill", kill := recorder(os.kill))
    Panel.data["shutdown"] = recorder(Panel.data["shutdown"], side_effect=SystemExit)
    assert ask("shutdown") == ["w1@box", [None]]
    kill.assert_called_once_with(os.getpid(), signal.SIGTERM)


def test_a_task_runs_without_the_broker_in_its_own_serializer(worker, ask):
    worker.app.tasks["pay"].serializer = "pickle"
    assert ask(RUN_COMMAND, name="pay", uuid="t1", queue="dq.w1") == ["w1@box", [{"ok": "t1"}]]
    (request,) = worker.waiting
    assert request.content_type == "application/x-python-serialize"
    assert (request.id, request.delivery_info["routing_key"]) == ("t1", "dq.w1")


# --- events --------------------------------------------------------------------------------------


def publish(worker, uuid):
    """Send an event, and return whether the broker has got it too."""
    producer = double(Producer)
    worker.app.events.Dispatcher(worker.connection).publish("task-sent", {"uuid": uuid}, producer)
    return producer.publish.called


@pytest.mark.parametrize("driver_type", ["mongodb", "redis", "zookeeper"])
def test_an_event_becomes_a_file_and_only_redis_gets_it_too(worker, directory, driver_type):
    worker.pretend_transport(driver_type)
    worker.install(local_channel.install)
    assert publish(worker, "t1") is (driver_type == "redis")
    (file,) = (directory / EVENTS).iterdir()
    assert json.loads(file.read_text())["uuid"] == "t1"


def test_the_branch_learns_how_many_events_were_dropped(worker, directory, monkeypatch):
    monkeypatch.setattr("cyme.inside.worker.spool.EVENT_FILES_MAX", 2)
    worker.install(local_channel.install)
    for uuid in "abc":
        publish(worker, uuid)
    assert [each.read_text() for each in (directory / EVENTS).glob(f"{DROPPED}*")] == ["1"]


def test_each_time_without_a_writable_folder_is_logged_once(worker, directory, caplog):
    worker.install(local_channel.install)
    for count in (1, 2):
        (directory / EVENTS).rename(directory / "away")
        for uuid in "abc":
            publish(worker, uuid)
        (directory / "away").rename(directory / EVENTS)
        publish(worker, "d")
        assert caplog.text.count("cannot write its events") == count
