"""The watcher stops the embedded broker only if nobody uses it and no message waits."""

import fcntl
import json
import shutil
from io import BytesIO
from types import SimpleNamespace

import pytest

from cyme.brokers.embedded import idle
from cyme.brokers.embedded.idle import HAS_MESSAGES, LOCK, RENDEZVOUS, Refused, Server, watch

IDLE_S = 60.0
#: The server exits by itself after so many checks, which take much longer than the limit.
CHECKS = 12


class Broker:
    """The server's end of the watcher's socket. ``on_check`` runs before each check."""

    def __init__(self, clock):
        self.clock = clock
        self.checks = 0
        self.clients = 1
        self.connections = 1
        self.has_messages = False
        self.shutdowns = []
        self.replies = {}
        self.on_check = lambda: None
        self.on_script = lambda: None
        self.answer = BytesIO()

    def sendall(self, data):
        _, _, name, *rest = data.decode().split("\r\n")
        self.answer = BytesIO(self.replies.get(name) or self.reply_to(name, rest[1::2]))

    def reply_to(self, name, arguments):
        if name == "INFO":
            info = b"# Clients\r\nconnected_clients:%d\r\n\r\ntotal_connections_received:%d\r\n"
            info %= self.clients, self.connections
            return b"$%d\r\n%s\r\n" % (len(info), info)
        if arguments[:1] == [HAS_MESSAGES]:
            self.on_script()
            return b":%d\r\n" % self.has_messages
        if name == "SHUTDOWN":
            self.shutdowns.append(arguments)
            return b""
        return b"+OK\r\n"

    def select(self, readers, _writers, _failing, seconds):
        self.clock.advance(seconds)
        self.checks += 1
        self.on_check()
        return readers if self.checks > CHECKS else [], [], []

    def makefile(self, _mode):
        return SimpleNamespace(
            readline=lambda: self.answer.readline(),  # noqa: PLW0108 - the answer is replaced
            read=lambda size: self.answer.read(size),  # noqa: PLW0108 - likewise
        )

    def close(self):
        pass

    def connect(self):
        self.connections += 1


@pytest.fixture
def broker(monkeypatch, clock):
    broker = Broker(clock)
    monkeypatch.setattr(idle, "socket", SimpleNamespace(create_connection=lambda *_: broker))
    monkeypatch.setattr(idle, "select", broker)
    monkeypatch.setattr(idle, "LOCK_POLL_S", 5.0)
    return broker


@pytest.fixture
def directory(tmp_path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop" / RENDEZVOUS).write_text(json.dumps({"port": 1, "password": "hush"}))
    return tmp_path / "shop"


def test_an_unused_broker_is_stopped_after_the_limit(broker, directory, clock):
    began = clock.monotonic()
    assert watch(directory, IDLE_S)
    assert (broker.shutdowns, clock.monotonic() - began) == ([[]], IDLE_S)


@pytest.mark.parametrize("use", ["clients", "has_messages"])
def test_a_client_or_a_message_keeps_the_broker_running(broker, directory, use):
    setattr(broker, use, getattr(broker, use) + 1)
    assert (watch(directory, IDLE_S), broker.shutdowns) == (False, [])


@pytest.mark.parametrize("moment", ["on_check", "on_script"])
def test_a_client_that_has_come_and_gone_keeps_the_broker_running(broker, directory, moment):
    setattr(broker, moment, broker.connect)
    assert (watch(directory, IDLE_S), broker.shutdowns) == (False, [])


def test_the_limit_counts_from_the_last_visit(broker, directory, clock):
    began = clock.monotonic()
    broker.on_check = lambda: broker.checks == 2 and broker.connect()
    assert watch(directory, IDLE_S)
    assert clock.monotonic() - began == 1.5 * IDLE_S


def test_a_broker_that_nobody_can_find_ends_with_its_messages(broker, directory):
    broker.has_messages = True
    broker.on_check = lambda: shutil.rmtree(directory, ignore_errors=True)
    assert (watch(directory, IDLE_S), broker.shutdowns) == (True, [["NOSAVE"]])


def test_a_branch_that_has_the_lock_keeps_the_broker_running(broker, directory):
    with (directory / LOCK).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert (watch(directory, IDLE_S), broker.shutdowns) == (False, [])


@pytest.mark.parametrize(
    ("reply", "error"), [(b"-WRONGPASS invalid\r\n", Refused), (b"$5\r\nab", ConnectionError)]
)
def test_an_error_or_half_a_reply_is_no_answer(broker, reply, error):
    broker.replies["AUTH"] = reply
    with pytest.raises(error):
        Server(1, "hush")
