"""The server of HTTP: requests, replies, deadlines, limits, its life, TLS."""

import logging
import resource
import select
import socket
import ssl
import threading
from pathlib import Path

import gevent
import pytest

from cyme.api.http import server as servers
from cyme.api.http.connection import CHUNKS_MAX, Timeouts
from cyme.api.http.requests import MUST_END
from cyme.api.http.server import ConnectionLimits, HttpServer, listen, listen_at_path, tls_context
from cyme.errors import AddressUnavailable, SettingsError
from tests.api.echo import ANYWHERE, SHORT, at_work, echo, open_files, serving
from tests.api.wire import RawClient, vanish
from tests.certificates import self_signed
from tests.waiting import eventually

PUT = b"PUT /foo/ HTTP/1.1\r\nHost: localhost\r\n"
CHUNKED = PUT + b"Transfer-Encoding: chunked\r\n\r\n"
GET = b"GET / HTTP/1.1\r\nHost: x\r\n"


@pytest.fixture
def client(echoing):
    with RawClient(echoing.address) as client:
        yield client


@pytest.fixture
def api(server):
    """A client that sends bytes to the API."""
    with RawClient(server.address) as client:
        yield client


def test_serves_one_request_after_the_other_on_a_connection(client):
    for number in range(3):
        line = f"POST /{number}?a=%41 HTTP/1.1"
        reply = client.request(line, "Content-Length: 3", body=b"abc")
        assert reply.body == f"POST /{number}?a=%41 abc".encode()
        assert ("connection" in reply.headers, "date" in reply.headers) == (False, True)
    client.send(b"".join(b"\r\nGET /%d HTTP/1.1\r\nHost: x\r\n\r\n" % n for n in range(5)))
    assert [client.reply().body for _ in range(5)] == [b"GET /%d " % n for n in range(5)]
    assert client.request("GET / HTTP/1.1", "Connection: close").headers["connection"] == "close"
    assert client.is_closed()


def test_reads_a_request_however_it_is_cut(client):
    request = CHUNKED + b"3;a=b\r\nabc\r\n2\r\nde\r\n0\r\nTrailer: t\r\n\r\n"
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for start in range(0, len(request), 7):
        client.send(request[start : start + 7])
    assert client.reply().body == b"PUT /foo/ abcde"
    assert client.request("GET /y HTTP/1.1").body == b"GET /y "


def test_answers_bad_requests_with_problems(branch, server):
    for request in (
        *(b"GET /\r\n\r\n", GET + b"A: " + b"b" * 70_000, b"\x16\x03\x01\x02\x00\x01"),
        *(CHUNKED + each for each in (b"x\r\n", b"\r\n", b"-1\r\n", b"f" * 16 + b"\r\n")),
        *(CHUNKED + each + b"\r\n0\r\n\r\n" for each in (b"3\nabc", b"3\r\nabcd", b"0x3\r\nabc")),
        *(CHUNKED + each for each in (b"3;" + b"e" * 2000, b"1\r\n \r\n" * (CHUNKS_MAX + 1))),
        CHUNKED + b"0\r\n" + b"T: t\r\n" * 30 + b"\r\n",
    ):
        with RawClient(server.address) as client:
            client.send(request)
            reply = client.reply()
            assert (reply.status, reply.json["status"]) in {(400, 400), (413, 413), (431, 431)}
            assert reply.headers["content-type"] == "application/problem+json"
            assert reply.headers["connection"] == "close"
            assert client.is_closed()
    assert branch.service.apps.names() == []


def test_speaks_http_1_0(client):
    client.send(b"GET /x HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    assert client.reply().headers["connection"] == "keep-alive"
    client.send(b"GET /y HTTP/1.0\r\n\r\n")
    reply = client.reply()
    assert (reply.body, reply.headers["connection"]) == (b"GET /y ", "close")
    assert client.is_closed()


def test_invites_a_body_that_waits_for_it(client):
    client.send(PUT + b"Content-Length: 3\r\nExpect: 100-continue\r\n\r\n")
    assert client.read_until(b"\r\n\r\n") == b"HTTP/1.1 100 Continue"
    client.send(b"abc")
    assert client.reply().body == b"PUT /foo/ abc"


def test_does_not_read_a_body_that_it_has_no_use_for(server):
    for line, field, status in (
        ("PUT /foo/ HTTP/1.1", "Content-Length: 67108864", 413),
        ("POST /foo/queue/q/http://m/ HTTP/1.1", "Content-Length: 8000000", 404),
        ("GET /ping HTTP/1.1", "Transfer-Encoding: chunked", 200),
        ("GET /readyz HTTP/1.1", "Content-Length: 5", 200),
    ):
        with RawClient(server.address) as client:
            reply = client.request(line, field, "Expect: 100-continue")
            assert (reply.status, reply.headers["connection"]) == (status, "close")
            assert client.is_closed()


def test_a_refusal_reaches_a_client_that_still_sends(api):
    api.send(PUT + b"Content-Length: 3000000\r\n\r\n" + b"a" * 3_000_000)
    assert api.reply().status == 413
    assert api.is_closed()


def test_a_verb_that_nobody_knows_is_a_problem(api):
    reply = api.request("FROB /foo/ HTTP/1.1")
    assert (reply.status, "FROB" in reply.json["detail"]) == (501, True)
    assert api.request("GET / HTTP/1.1").status == 200


def test_an_application_that_breaks_is_answered_and_logged(caplog):
    def broken(env, start):
        raise LookupError("within")

    with serving(broken) as server, RawClient(server.address) as client:
        reply = client.request("GET / HTTP/1.1")
        assert (reply.status, b"LookupError" in reply.body) == (500, False)
        assert client.is_closed()
    assert "LookupError" in caplog.text


def test_the_access_log_has_no_query_and_no_queued_url(branch, api, caplog):
    branch.client.put("/foo/queues/q/")
    with caplog.at_level(logging.DEBUG, logger="cyme.api.http"):
        api.request("PUT /bar/?hostname=h&password=s3cret HTTP/1.1")
        for path in (
            "/foo/queue/q/http://u:s3cret@m/",
            "/foo/queu%65/q/http:/u:s3cret@m/",
            "/foo%2fqueue%2fq%2fhttp:%2f%2fu:s3cret@m/",
            "/foo/queues/q/http:/u:s3cret@m/",
            "/foo/%9b31m%0a\x9b/",
        ):
            api.request(f"GET {path} HTTP/1.1")
    assert "PUT /bar/ 201" in caplog.text
    assert caplog.text.count("GET /foo/queue/q/...") == 3
    assert "GET /foo/%9B31m%0A%9B/ 404" in caplog.text
    assert "s3cret" not in caplog.text


@pytest.mark.parametrize("begun", [b"GET / HTTP/1.1\r\n", PUT + b"Content-Length: 10\r\n\r\nabc"])
def test_a_request_that_does_not_come_is_a_timeout(branch, begun):
    with serving(branch.app, timeouts=SHORT) as server, RawClient(server.address) as client:
        client.send(begun)
        assert client.reply().status == 408
        assert client.is_closed(2.0)
    with serving(timeouts=SHORT) as server, RawClient(server.address) as client:
        client.send(b"GET / HTTP/1.1\r\nA: ")
        while not select.select([client.socket], [], [], 0.05)[0]:
            client.send(b"a")
        assert client.reply().status == 408, "it comes byte by byte"


def test_a_body_that_breaks_off_changes_nothing(branch, api):
    api.send(PUT + b"Authorization: Bearer cyme_o_operator\r\nContent-Length: 10\r\n\r\nabc")
    api.socket.shutdown(socket.SHUT_WR)
    assert api.reply().status == 400
    assert branch.service.apps.names() == []


def test_who_idles_or_takes_no_reply_is_given_up():
    def huge(env, start):
        start("200 OK", [("Content-Length", str(50_000_000))])
        return [b"x" * 50_000_000]

    with serving(huge, timeouts=SHORT) as server, RawClient(server.address) as client:
        client.send(GET + b"\r\n")
        assert client.read_head()[0] == 200
        assert eventually(lambda: server.connections == 0, timeout_s=5.0)
        with RawClient(server.address) as idle:
            assert idle.is_closed(3.0)


@pytest.mark.parametrize("limit", ["total_max", "per_address_max"])
def test_takes_a_limited_number_of_connections(limit):
    with serving(limits=ConnectionLimits(**{limit: 2})) as server, at_work(server):
        with at_work(server), RawClient(server.address) as third:
            reply = third.reply()
            assert (reply.status, "retry-after" in reply.headers) == (503, True)
        assert eventually(lambda: server.connections == 1)
        with RawClient(server.address) as idle, RawClient(server.address) as fourth:
            assert fourth.request("GET / HTTP/1.1").status == 200
            assert idle.is_closed(2.0), "the longest idle one gives way"


def test_takes_no_more_connections_than_half_of_the_files(monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (4, 4))
    with serving() as server, at_work(server), at_work(server), RawClient(server.address) as third:
        assert third.reply().status == 503


def test_few_of_those_who_are_turned_away_are_waited_for():
    limits, timeouts = ConnectionLimits(total_max=1), Timeouts(linger_s=60.0)
    with serving(limits=limits, timeouts=timeouts) as server, at_work(server):
        before = open_files()
        waiting = [socket.create_connection(server.address) for _ in range(100)]
        assert eventually(lambda: open_files() - before < 100 + 50)
        for client in waiting:
            client.close()


def test_a_flood_of_connections_is_left_to_wait_in_the_kernel(monkeypatch):
    undecided, go_on = [], threading.Event()

    def handle(self, sock, address):
        undecided.append(sock)
        go_on.wait(10)

    monkeypatch.setattr(HttpServer, "handle", handle)
    with serving(limits=ConnectionLimits(total_max=4)) as server:
        flood = [socket.create_connection(server.address) for _ in range(200)]
        assert eventually(server.pool.full)
        assert len(undecided) < 100
        go_on.set()
        assert eventually(lambda: len(undecided) == 200)
        for each in flood:
            each.close()


def test_an_address_that_cannot_be_listened_on_is_reported(echoing):
    for address, expected in (
        (echoing.address, "another port"),
        (("192.0.2.1", 0), "not an address of this machine"),
        (("no host", 0), "no host"),
    ):
        with pytest.raises(AddressUnavailable, match=expected):
            HttpServer(echo, address).start()


def test_takes_over_a_socket_that_listens_already_and_waits_for_no_acknowledgement():
    listening = listen(ANYWHERE)
    assert listening.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    with serving(listening=listening) as server, RawClient(listening.getsockname()) as client:
        assert server.address == listening.getsockname()
        assert client.request("GET /x HTTP/1.1").body == b"GET /x "


def test_requests_under_way_finish_before_it_stops():
    go_on = threading.Event()

    def slow(env, start):
        go_on.wait(10)
        return echo(env, start)

    with (
        serving(slow) as server,
        RawClient(server.address) as busy,
        RawClient(server.address) as idle,
    ):
        busy.send(GET + b"\r\n")
        eventually(lambda: server.connections == 2)
        stopping = threading.Thread(target=server.stop, args=(10.0,))
        stopping.start()
        assert idle.is_closed(5.0)
        with pytest.raises(OSError):  # noqa: PT011 - however the kernel tells it
            socket.create_connection(server.address, timeout=1.0)
        go_on.set()
        reply = busy.reply()
        assert (reply.body, reply.headers["connection"]) == (b"GET / ", "close")
        stopping.join(5.0)


def test_what_does_not_finish_is_notified_that_the_branch_stops():
    def stuck(env, start):
        threading.Event().wait(60)

    with serving(stuck) as server, RawClient(server.address) as client:
        client.send(GET + b"\r\n")
        assert eventually(lambda: server.connections == 1)
        server.stop(0.2)
        assert client.reply().status == 503


def endless(env, start):
    """Answer until it must end, without ever saying anything."""

    def go_on():
        while not env[MUST_END]():
            yield b""
            gevent.sleep(0.01)

    start("200 OK", [])
    return go_on()


def test_a_client_whose_machine_is_gone_is_noticed_while_nothing_is_sent(monkeypatch):
    monkeypatch.setattr(servers, "KEEPALIVE_IDLE_S", 1)
    with serving(endless) as server, RawClient(server.address) as client:
        client.send(GET + b"\r\n")
        client.read_until(b"\r\n\r\n")
        vanish(client.socket)
        eventually(lambda: server.connections == 0)


def test_an_answer_that_goes_on_ends_with_its_client_and_with_the_server():
    with serving(endless) as server:
        with RawClient(server.address) as client:
            client.send(GET + b"\r\n")
            assert b"200 OK" in client.read_until(b"\r\n\r\n"), "before there is a body"
        eventually(lambda: server.connections == 0)
        with RawClient(server.address) as client, gevent.Timeout(4.0):
            client.send(GET + b"\r\n")
            client.read_until(b"\r\n\r\n")
            server.stop(20.0)
            assert client.read_until(b"0\r\n\r\n") == b""


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion")
def test_speaks_tls_1_2_and_better_and_nothing_plain(certificate):
    context = ssl.create_default_context(cafile=certificate[0])
    with serving(tls=tls_context(*certificate)) as server:
        plain = socket.create_connection(server.address, timeout=5)
        secured = context.wrap_socket(plain, server_hostname="localhost")
        with RawClient(server.address, secured) as client:
            assert client.request("GET /x HTTP/1.1").body == b"GET /x "
        context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
        context.maximum_version = ssl.TLSVersion.TLSv1_1
        with (
            socket.create_connection(server.address, timeout=5) as plain,
            pytest.raises(OSError),  # noqa: PT011 - the library's word differs
        ):
            context.wrap_socket(plain, server_hostname="localhost")
        with RawClient(server.address) as client:
            client.send(GET + b"\r\n")
            assert client.is_closed(5.0)


def test_a_certificate_that_was_renewed_is_shown_at_once(tmp_path, caplog):
    def serial(server):
        context = ssl.create_default_context(cafile=cert)
        with (
            socket.create_connection(server.address, timeout=5) as plain,
            context.wrap_socket(plain, server_hostname="localhost") as secured,
        ):
            return secured.getpeercert()["serialNumber"]

    cert, key = self_signed(tmp_path)
    with serving(tls=tls_context(cert, key)) as server:
        first = serial(server)
        known = key.read_text()
        key.unlink()
        assert serial(server) == first
        key.write_text("half of it")
        assert serial(server) == serial(server) == first
        assert caplog.text.count("cannot be used") == 1
        key.write_text(known)
        self_signed(tmp_path)
        assert serial(server) != first


def test_a_certificate_that_cannot_be_used_is_reported(tmp_path):
    file = tmp_path / "none.pem"
    with pytest.raises(SettingsError, match="--tls-cert"):
        tls_context(file, None)
    file.write_text("nothing")
    with pytest.raises(SettingsError, match=r"none\.pem"):
        tls_context(file, None)


def test_a_unix_socket_is_served_and_only_that_of_an_ended_server_is_replaced(
    tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    path = Path("http.sock")
    listen_at_path(path).close()
    server = HttpServer(echo, ANYWHERE, listening=listen_at_path(path))
    server.start()
    try:
        with pytest.raises(AddressUnavailable, match="in use"):
            listen_at_path(path)
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(path))
            client.sendall(GET + b"\r\n")
            assert client.recv(12) == b"HTTP/1.1 200"
    finally:
        server.stop(1.0)
    Path("notes").write_text("kept")
    with pytest.raises(AddressUnavailable):
        listen_at_path(Path("notes"))
    assert Path("notes").read_text() == "kept"
