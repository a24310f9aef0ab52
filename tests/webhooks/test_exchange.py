"""One request and its answer, over sockets that only pretend."""

import base64
import io
import socket
import threading
from types import SimpleNamespace

import pytest
from celery import Celery

from cyme import tasks
from cyme.tasks import WebhookFailed, WebhookForbidden, WebhookInvalid, connections, results
from tests.additions.worker import Clock
from tests.doubles import double
from tests.programs.processes import nothing
from tests.tasks.targets import redirect, response

PUBLIC = "93.184.216.34"
URL = "http://ann:secret@shop.example/pay?token=secret"


class Network:
    """Takes the place of the module ``socket``. Each connection gets the next answer."""

    SOCK_STREAM = socket.SOCK_STREAM

    def __init__(self):
        self.clock = Clock()
        self.addresses = [PUBLIC]
        self.answers = [response(b"hello")]
        self.closed = []
        self.byte_s = 0
        self.lookups = 0
        self.tried = []
        self.sent = b""

    def getaddrinfo(self, _host, port, **_):
        self.lookups += 1
        if not self.addresses:
            raise socket.gaierror("unknown")
        return [(socket.AF_INET, 0, 0, "", (each, port)) for each in self.addresses]

    def socket(self, *_):
        return self

    def connect(self, to):
        self.tried.append(to[0])
        if to[0] in self.closed:
            raise ConnectionRefusedError("refused")
        self._answer = io.BytesIO(self.answers.pop(0))

    def send(self, data):
        self.sent += data
        return len(data)

    def recv_into(self, buffer):
        self.clock.sleep(self.byte_s)
        return self._answer.readinto(buffer[:1])

    def settimeout(self, _seconds):
        """No step waits."""

    def close(self):
        """Nothing is open."""


def thread(target, **_):
    return double(threading.Thread, start=target)


@pytest.fixture(autouse=True)
def network(monkeypatch):
    network = Network()
    monkeypatch.delenv("CYME_WEBHOOK_ALLOW", raising=False)
    monkeypatch.delenv(results.VARIABLE, raising=False)
    monkeypatch.setattr(connections, "socket", network)
    monkeypatch.setattr(connections, "threading", SimpleNamespace(Thread=thread))
    for module in (connections, tasks):
        monkeypatch.setattr(module, "time", network.clock)
    return network


def ask(method="GET", **arguments):
    return tasks.webhook(method=method, url=URL, **arguments)


def test_a_request_is_sent_as_it_was_queued_and_its_result_has_no_login(network):
    result = ask("POST", body=base64.b64encode(b"\xff\x00").decode())
    assert network.sent.startswith(b"POST /pay?token=secret HTTP/1.1\r\n")
    assert network.sent.endswith(b"\r\n\r\n\xff\x00")
    assert (result["url"], result["content"]) == ("http://shop.example/pay?token=secret", "hello")


def test_a_method_cannot_add_to_the_request(network):
    with pytest.raises(WebhookInvalid, match="is not an HTTP method"):
        ask("GET /admin")
    assert network.tried == []


def test_permitted_addresses_are_tried_in_turn_after_one_lookup(network):
    network.addresses = ["10.0.0.1", "93.184.216.1", PUBLIC]
    network.closed = ["93.184.216.1"]
    assert ask()["status_code"] == 200
    assert (network.lookups, network.tried) == (1, ["93.184.216.1", PUBLIC])


def test_a_name_with_only_forbidden_addresses_is_refused(network):
    network.addresses = ["10.0.0.1"]
    with pytest.raises(WebhookForbidden, match=r"^http://shop.example/pay resolves to 10.0.0.1,"):
        ask()


def test_a_redirect_is_a_new_request_and_takes_no_login_elsewhere(network):
    network.answers.insert(0, redirect("http://other.example/"))
    assert ask()["url"] == "http://other.example/"
    assert network.lookups == 2
    assert network.sent.count(b"Authorization") == 1


@pytest.mark.parametrize(
    ("state", "why"),
    [
        ({"addresses": []}, "The host shop.example cannot be looked up: unknown"),
        ({"closed": [PUBLIC]}, "http://shop.example/pay cannot be requested: refused"),
        ({"byte_s": 10}, "http://shop.example/pay did not answer in time."),
        (
            {"answers": [response(b"hello")[:-2]]},
            (
                "http://shop.example/pay cannot be requested: "
                "IncompleteRead(3 bytes read, 2 more expected)"
            ),
        ),
    ],
)
def test_a_failure_has_its_reason_and_neither_login_nor_query(network, state, why):
    vars(network).update(state)
    with pytest.raises(WebhookFailed) as raised:
        ask()
    assert str(raised.value) == why


def test_a_lookup_without_an_answer_times_out(monkeypatch):
    monkeypatch.setattr(connections.threading, "Thread", lambda **_: double(threading.Thread))
    with pytest.raises(WebhookFailed, match=r"The lookup of the host shop\.example timed out"):
        ask()


def test_a_tunnel_is_not_read(network):
    network.answers = [b"HTTP/1.1 200 OK\r\n\r\nendless"]
    assert ask("CONNECT")["content"] == ""


@pytest.mark.parametrize(
    ("content", "headers"), [(b"packed", ["Content-Encoding: gzip"]), (b"ab\xff", [])]
)
def test_content_that_is_no_text_comes_in_base64(network, content, headers):
    network.answers = [response(content, headers=headers)]
    assert base64.b64decode(ask()["content"]) == content


def test_without_a_backend_of_the_branch_the_result_goes_to_that_of_the_application():
    assert tasks.webhook.backend is tasks.webhook.app.backend


def test_a_reply_on_its_way_to_the_branch_is_persistent(monkeypatch):
    monkeypatch.setattr(results, "_own", threading.local())
    monkeypatch.setenv(results.VARIABLE, "rpc://")
    app = Celery(broker="memory://", set_as_current=False)
    task = app.task(name="ask", base=results.WebhookTask, shared=False)(nothing)
    assert task.backend.persistent


def test_a_result_on_the_brokers_redis_expires_whatever_the_application_sets(monkeypatch):
    monkeypatch.setattr(results, "_own", threading.local())
    monkeypatch.setenv(results.VARIABLE, "redis://127.0.0.1:1")
    app = Celery(broker="redis://127.0.0.1:1", set_as_current=False)
    app.conf.result_expires = None
    task = app.task(name="ask", base=results.WebhookTask, shared=False)(nothing)
    assert task.backend.expires == results.AGE_S_MAX
