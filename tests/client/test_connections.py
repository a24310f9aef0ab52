import gc
import socket
import subprocess
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor

import pytest

from cyme.api.http.server import HttpServer, tls_context
from cyme.client import (
    BadReply,
    Client,
    ConnectionFailed,
    NotAuthenticated,
    Timeout,
    connections,
    errors,
)
from cyme.client.addresses import address_of
from cyme.client.tasks import queue_url
from tests.certificates import self_signed
from tests.client.server import closes, head, problem, responds, sends, serving, trickles, waits
from tests.system.branches import free_port


def test_a_read_moves_on_from_a_branch_that_stands_still(monkeypatch, caplog):
    monkeypatch.setattr(connections, "FAILOVER_AFTER_S", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as still, serving(responds(["a"])) as server:
        url = f"http://127.0.0.1:{still.getsockname()[1]}"
        with Client(url, urls=[server.url], timeout_s=20) as client:
            assert client.all() == ["a"]
            assert client.url == server.url
        assert f"{url} did not answer for 0.1 s; trying the next branch" in caplog.messages
        with Client(url, urls=[server.url], timeout_s=0.2) as client:
            with pytest.raises(Timeout, match="may still carry out the request"):
                client.add("shop")
            with pytest.raises(Timeout):
                client.calls.ask("GET", "/", timeout_s=0.2)
        with Client(url, timeout_s=0.2) as client, pytest.raises(Timeout, match="it hangs"):
            client.all()
        assert len(server.asked) == 1


def test_threads_use_connections_of_their_own():
    with serving(responds(["a"])) as server, Client(server.url) as client:
        with ThreadPoolExecutor(8) as pool:
            answers = list(pool.map(lambda _: client.all(), range(64)))
        assert answers == [["a"]] * 64
        assert 1 <= server.connections <= 64
        before = server.connections
        client.all()
        assert server.connections == before


FORKS = """
import os, sys
from cyme import Client
client = Client(sys.argv[1])
client.all()
child = os.fork()
client.all()
child and os.waitpid(child, 0)
"""


@pytest.mark.processes
def test_a_process_that_was_forked_uses_connections_of_its_own():
    with serving(responds(["a"])) as server:
        subprocess.run([sys.executable, "-c", FORKS, server.url], check=True, timeout=30)
        assert sorted(each.connection for each in server.asked) == [0, 0, 1]


def test_opens_a_new_connection_where_the_kept_one_was_closed():
    farewell = head(200, {"Content-Type": "application/json", "Content-Length": "2"}) + b"[]"
    with serving(sends(farewell)) as server, Client(server.url, retries=0) as client:
        for _ in range(3):
            assert client.all() == []
        assert server.connections == 3


def test_asks_the_next_branch_where_one_cannot_be_reached_and_remembers_it():
    dead = f"http://127.0.0.1:{free_port()}"
    with serving(responds(["a"])) as server:
        with pytest.raises(ConnectionFailed, match=f"{dead} cannot be reached.*running"):
            Client(dead, retries=0).all()
        client = Client(dead, urls=f"{server.url}/cyme/", retries=0)
        assert client.url == dead
        client.ask("POST", "/restart/")  # nobody has received it
        assert client.url == f"{server.url}/cyme"
        assert client.all() == ["a"]
        assert server.targets() == ["POST /cyme/restart/", "GET /cyme/"]


def test_fails_over_nothing_that_a_branch_may_have_done():
    with serving(closes) as first, serving(responds({"ok": "ok"})) as second:
        client = Client(first.url, urls=[second.url])
        with pytest.raises(ConnectionFailed) as caught:
            client.ask("POST", "/foo/instances/w1/restart/")
        assert caught.value.was_sent
        assert (len(first.asked), len(second.asked)) == (1, 0)


def test_shows_each_branch_its_own_token():
    with serving(closes) as first, serving(responds([])) as second:
        tokens = {first.url: "one", f"{second.url}/": "two"}
        Client(first.url, urls=[second.url], token=tokens).all()
        assert first.asked[0].headers["authorization"] == "Bearer one"
        assert second.asked[0].headers["authorization"] == "Bearer two"


@pytest.mark.parametrize(
    "part", [b"", b"HTTP/1.1 200 Said\r\nContent-Length: 100\r\n\r\n" + b"x" * 40]
)
@pytest.mark.parametrize("is_windows", [False, True])
def test_the_deadline_holds_however_slowly_bytes_come(part, is_windows, monkeypatch):
    monkeypatch.setattr("cyme.client.connections.IS_WINDOWS", is_windows)
    done = threading.Event()
    with serving(trickles(done, part, 0.05) if part else waits(done)) as server:
        begun = time.monotonic()
        with pytest.raises(Timeout, match=r"within 0.4 s") as caught:
            Client(server.url, timeout_s=0.4).all()
        assert 0.3 < time.monotonic() - begun < 10
        assert isinstance(caught.value, TimeoutError)
        done.set()


@pytest.mark.parametrize(
    "sent",
    [
        b"\x16\x03\x01\x02\x00nonsense\r\n\r\n",
        b"HTTP/1.1 abc\r\n\r\n",
        b"HTTP/1.1 200 OK\r\n" + b"X-A: b\r\n" * 200 + b"\r\n",
        b"HTTP/1.1 200 OK\r\nX-A: " + b"b" * 100_000 + b"\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
        b'HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\n{"a": 1}',
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\nhello\r\n",
    ],
)
def test_what_is_no_answer_of_a_branch_is_reported_as_that(sent):
    with serving(sends(sent)) as server, pytest.raises((BadReply, ConnectionFailed)) as caught:
        Client(server.url, retries=0).all()
    assert isinstance(caught.value, BadReply) or b"zz" in sent


def test_a_body_that_is_cut_short_is_a_broken_connection():
    cut = head(200, {"Content-Type": "application/json", "Content-Length": "100"}) + b'["a"'
    with serving(sends(cut), responds(["a"])) as server:
        with pytest.raises(ConnectionFailed, match="truncated"):
            Client(server.url, retries=0).all()
        assert Client(server.url).all() == ["a"]


def test_follows_no_redirect_and_reveals_no_token():
    moved = head(301, {"Location": "http://127.0.0.1:1/", "Content-Length": "0"})
    with serving(sends(moved)) as server:
        client = Client(server.url, token="s3cret")
        with pytest.raises(Exception, match="301") as caught:
            client.all()
        assert "s3cret" not in f"{caught.value!r} {client!r} {vars(caught.value)}"
        assert len(server.asked) == 1


def test_takes_the_environment_only_when_asked_to():
    with serving(responds([])) as server:
        environment = {
            "CYME_URL": f"http://127.0.0.1:{free_port()}, {server.url}",
            "CYME_TOKEN": "t\n",  # as a file has it
        }
        client = Client.from_environment(environment, retries=0)
        assert client.all() == []
        assert server.asked[0].headers["authorization"] == "Bearer t"
    assert Client.from_environment({}).url == "http://127.0.0.1:8000"


def test_a_token_of_the_environment_goes_to_no_url_that_nobody_has_named():
    with pytest.raises(errors.InvalidRequest, match=r"set CYME_URL=http://127\.0\.0\.1:8000"):
        Client.from_environment({"CYME_TOKEN": "secret"})


def test_an_error_reveals_nothing_of_a_url_that_was_queued():
    url = "http://me:hush@host/hush?token=hush"
    with serving(closes) as server, Client(server.url, retries=0) as client:
        with pytest.raises(ConnectionFailed) as caught:
            queue_url(client.calls, "shop", "mails", url)
        assert caught.value.request == "GET /shop/queue/mails/..."
        assert "hush" not in f"{caught.value}"
        with pytest.raises(ConnectionFailed, match="GET /queue/queues/queue/:"):
            client.ask("GET", "/queue/queues/queue/")


def test_leaves_no_socket_behind():
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", ResourceWarning)
        last = sends(head(200, {"Connection": "close"}) + b"one\n")
        with serving(responds(["a"]), problem(401), last) as server:
            port, client = server.port, Client(server.url)
            client.all()
            with pytest.raises(NotAuthenticated):
                client.all()
            assert client.ask("GET", "/").body == b"one\n"
            assert list(client.apps.of("foo").instances.of("w1").follow_log()) == ["one"]
            client.close()
            del client
            gc.collect()
    ours = f"raddr=('127.0.0.1', {port})"
    assert not [str(each.message) for each in caught if ours in str(each.message)]


def test_speaks_tls_with_whom_it_trusts(branch, tmp_path):
    certificate, key = self_signed(tmp_path)
    server = HttpServer(branch.app, ("127.0.0.1", 0), tls=tls_context(certificate, key))
    server.start()
    url = f"https://localhost:{server.address[1]}"
    try:
        with Client(url, ca=certificate) as client:
            assert client.ping()
            assert client.ping()
            with client.stream(limit=1, timeout_s=10.0) as stream:
                client.add("foo")
                assert next(stream).kind == "app.created"
        with pytest.raises(ConnectionFailed, match=r"not trusted.*ca="):
            Client(url, retries=0).ping()
        for ca, why in ((tmp_path / "none", "no such file"), (key, "no certificate")):
            with pytest.raises(ConnectionFailed, match=f"{ca} has no certificates: {why}"):
                Client(url, retries=0, ca=ca).ping()
        with pytest.raises((ConnectionFailed, BadReply)):
            Client(url.replace("https", "http"), retries=0).ping()
    finally:
        server.stop(1.0)


@pytest.mark.parametrize(
    ("given", "url"),
    [
        ("18500", "http://127.0.0.1:18500"),
        (":18500\n", "http://127.0.0.1:18500"),
        ("https://h/cyme/", "https://h/cyme"),
    ],
)
def test_a_url_of_a_branch_has_several_spellings(given, url):
    assert address_of(given).url == url


@pytest.mark.parametrize(
    "url",
    ["", "ftp://host/", "http://", "http://host:port/", "http://h/?a=1", "http://h/#x", "http://[h",
     "http://me:s3cret@host/", "gopher://me:s3cret@host/"],
)  # fmt: skip
def test_refuses_what_is_no_url_of_a_branch_and_reveals_no_password(url):
    with pytest.raises(ValueError, match="URL") as caught:
        Client(url)
    assert "s3cret" not in str(caught.value)
    with pytest.raises(ValueError, match="token"):
        Client(token="a\r\nX-Evil: 1")


def test_a_connection_in_use_is_not_pooled_after_close():
    def closes_the_client(taken, asked):
        client.close()
        return responds([])(taken, asked)

    with serving(closes_the_client, responds([])) as server, Client(server.url) as client:
        for _ in range(3):
            client.all()
        assert [each.connection for each in server.asked] == [0, 1, 1]


def test_the_module_of_errors_exports_every_error():
    classes = {name for name, each in vars(errors).items() if isinstance(each, type)}
    assert classes - {"Any", "Mapping"} <= set(errors.__all__)
