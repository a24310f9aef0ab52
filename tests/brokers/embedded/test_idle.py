"""A server that nobody uses, and in which nothing waits, ends by itself."""

import json
import shutil
import socket
import subprocess
import sys
import time

import gevent
import psutil
import pytest
import redis

from cyme.brokers.embedded import idle
from cyme.brokers.embedded.service import EmbeddedState
from tests.brokers.embedded.servers import TIMEOUT_S, ensured, kill
from tests.waiting import eventually

IDLE_S = 0.4

#: Whoever is not to end it is looked at for so long, in seconds.
MANY_TIMES_S = 2 * IDLE_S


def client(service):
    return redis.Redis.from_url(service.broker.url)


def change(service, kind):
    """Change what is in a server, and disconnect."""
    with client(service) as connected:
        kind(connected)


def runs(embedded):
    return embedded._directory.lives()  # a look at its status would be use


def watch(directory):
    """Look after the server of a directory in this process, which is measured."""
    return gevent.spawn(idle.main, directory, IDLE_S)


@pytest.fixture
def directory(tmp_path):
    return tmp_path / "state" / "main"


def test_ends_when_nobody_uses_it_and_comes_back_when_somebody_does(make):
    embedded = make(idle_s=IDLE_S)
    service = ensured(embedded)
    eventually(lambda: not runs(embedded))
    assert embedded.status().state is EmbeddedState.STOPPED
    again = ensured(embedded)
    assert (again.started, again.broker) == (True, service.broker)
    eventually(lambda: not runs(embedded))


def test_clients_that_are_connected_or_come_and_go_use_it(make, directory, capsys):
    embedded = make()
    service = ensured(embedded)
    with client(service) as connected:
        connected.ping()
        watching = watch(directory)
        time.sleep(MANY_TIMES_S)
        assert runs(embedded)
    for _ in range(10):
        change(service, redis.Redis.ping)
        time.sleep(IDLE_S / 3)
    assert runs(embedded)
    watching.join(TIMEOUT_S)
    assert not runs(embedded)
    assert "ended: unused for 0.4 s, and nothing waits in it" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("keep", "let_go"),
    [
        (lambda it: it.lpush("celery", "message"), lambda it: it.delete("celery")),
        (lambda it: it.hset("unacked", "tag", "message"), lambda it: it.delete("unacked")),
    ],
    ids=["waits", "not-acknowledged"],
)
def test_a_message_that_waits_keeps_it(make, directory, keep, let_go):
    embedded = make()
    service = ensured(embedded)
    change(service, lambda it: it.lpush("1234.reply.celery.pidbox", "an answer that came late"))
    change(service, lambda it: it.sadd("_kombu.binding.celery", "celery"))
    change(service, keep)
    watching = watch(directory)
    time.sleep(MANY_TIMES_S)
    assert runs(embedded)
    change(service, let_go)
    watching.join(TIMEOUT_S)
    assert not runs(embedded)


def test_ends_with_what_waits_in_it_when_its_directory_is_gone(make, directory):
    service = ensured(make())
    change(service, lambda it: it.lpush("celery", "message"))
    watching = watch(directory)
    eventually(lambda: client(service).info("clients")["connected_clients"] > 1)
    shutil.rmtree(directory)
    watching.join(TIMEOUT_S)
    eventually(lambda: not psutil.pid_exists(service.pid))


def test_one_process_looks_after_it_and_another_one_where_that_was_killed(
    make, directory, monkeypatch
):
    monkeypatch.setattr(idle, "PREDECESSOR_S", 0.1)
    embedded, other = make(idle_s=60.0), make(idle_s=60.0)
    service = ensured(embedded)
    eventually(embedded._directory.is_watched)
    ensured(other)
    assert other._watcher is None
    idle.main(directory, IDLE_S)  # who comes too late leaves it to the first
    assert runs(embedded)
    embedded._watcher.kill()
    eventually(lambda: not embedded._directory.is_watched())
    assert not ensured(embedded).started
    eventually(embedded._directory.is_watched, 5.0)
    second = embedded._watcher
    eventually(lambda: client(service).info("clients")["connected_clients"] > 1)
    kill(service)
    assert second.wait(TIMEOUT_S) == 0, "it ends with the server"
    assert ensured(embedded).started
    eventually(embedded._directory.is_watched)


def test_is_looked_after_though_who_watched_the_last_one_is_not_gone_yet(make, directory):
    embedded = make(idle_s=IDLE_S)
    ensured(embedded)
    eventually(lambda: not runs(embedded))
    with idle.held(directory / idle.WATCHED, time.monotonic() + TIMEOUT_S):
        ensured(embedded)
    eventually(lambda: not runs(embedded))


def test_a_branch_that_comes_at_the_last_moment_keeps_it(make, directory):
    embedded = make()
    service = ensured(embedded)
    with embedded._directory.locked(time.monotonic() + TIMEOUT_S):
        watching = watch(directory)
        time.sleep(MANY_TIMES_S)
        connected = client(service)
        connected.ping()
    time.sleep(MANY_TIMES_S)
    assert runs(embedded)
    connected.close()
    watching.join(TIMEOUT_S)
    assert not runs(embedded)


def test_explains_why_it_cannot_look(tmp_path):
    ran = subprocess.run(
        [sys.executable, "-I", "-S", idle.__file__, str(tmp_path), "1"],
        capture_output=True,
        check=False,
        text=True,
    )
    assert ran.returncode == 1
    assert "the check for an unused broker has stopped" in ran.stderr
    assert "Traceback" not in ran.stderr


@pytest.mark.parametrize("answer", [b"", b"+O", b"+OK\r\n", b"+OK\r\n$99\r\nconnected_cl"])
def test_complains_of_no_broker_that_ends_while_it_is_asked(answer, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        rendezvous = {"port": server.getsockname()[1], "password": "x"}
        (tmp_path / idle.RENDEZVOUS).write_text(json.dumps(rendezvous))
        with subprocess.Popen(
            [sys.executable, "-I", "-S", idle.__file__, str(tmp_path), "1"], stderr=subprocess.PIPE
        ) as watching:
            connection, _ = server.accept()
            with connection:
                connection.recv(1000)
                connection.sendall(answer)
            assert watching.communicate(timeout=TIMEOUT_S) == (None, b"")
    assert watching.returncode == 0
