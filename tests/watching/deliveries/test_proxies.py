"""Alerts follow the proxy variables. The proxy and all targets that are asked are on loopback."""

import base64
import os
import select
import socket
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from types import SimpleNamespace

import pytest

from cyme.branch.alerting import sender_of
from cyme.watching.deliveries.http_sender import NotTaken
from cyme.watching.deliveries.proxies import proxy_for
from tests.alert_targets import alert_target
from tests.certificates import self_signed

LOGIN = "Basic " + base64.b64encode(b"me:hush@hush").decode()
WAIT_S = 5


@pytest.fixture(autouse=True)
def no_variables(monkeypatch):
    for name in [each for each in os.environ if each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@pytest.fixture
def tunnel():
    """Yield a proxy that connects those who log in to a port of this machine."""
    asked = []

    class Handler(BaseHTTPRequestHandler):
        def do_CONNECT(self):
            asked.append(self.path)
            is_known = self.headers["Proxy-Authorization"] == LOGIN
            self.send_response(200 if is_known else 407)
            self.end_headers()
            if is_known:
                port = int(self.path.rpartition(":")[2])
                with socket.create_connection(("127.0.0.1", port), WAIT_S) as far:
                    relay(self.connection, far)

        def log_message(self, *_):
            """Log nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        yield SimpleNamespace(address=f"127.0.0.1:{server.server_port}", asked=asked)
        server.shutdown()
        thread.join(WAIT_S)


def relay(near, far):
    with suppress(OSError):
        while ready := select.select([near, far], [], [], WAIT_S)[0]:
            if not (data := ready[0].recv(65_536)):
                return
            (far if ready[0] is near else near).sendall(data)


def send(url):
    sender_of(url, secret=None).send(b"{}", delivery="d1")


def test_https_goes_through_a_tunnel_and_is_still_verified(tunnel, tmp_path, monkeypatch):
    certificate = self_signed(tmp_path, "IP:127.0.0.1")
    monkeypatch.setenv("HTTPS_PROXY", f"http://me:hush%40hush@{tunnel.address}")
    with alert_target(certificate) as chat:
        with pytest.raises(NotTaken, match="self-signed"):
            send(chat.url)
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate[0]))
        send(f"{chat.url}/secret")
    assert tunnel.asked == [chat.url.removeprefix("https://")] * 2
    (sent,) = chat.sent
    assert (sent.path, "proxy-authorization" in sent.headers) == ("/secret", False)


def test_a_refusal_names_the_proxy_without_its_password(tunnel, monkeypatch):
    monkeypatch.setenv("HTTPS_PROXY", f"me:hush@{tunnel.address}")
    with alert_target() as chat, pytest.raises(NotTaken, match="407") as caught:
        send(chat.url.replace("http", "https"))
    assert str(caught.value).endswith(f"(through the proxy {tunnel.address})")
    assert "hush" not in str(caught.value)


def test_http_is_sent_to_the_proxy_unless_the_target_is_an_exception(monkeypatch):
    with alert_target() as proxy, alert_target() as chat:
        monkeypatch.setenv("HTTP_PROXY", proxy.url.replace("://", "://me:hush%40hush@"))
        send(chat.url.replace("://", "://you:pw@") + "/hook?x=1")
        monkeypatch.setenv("NO_PROXY", "chat.test, 127.0.0.1")
        send(f"{chat.url}/direct")
    (relayed,), (direct,) = proxy.sent, chat.sent
    assert (relayed.path, relayed.headers["proxy-authorization"]) == (f"{chat.url}/hook?x=1", LOGIN)
    assert relayed.headers["host"] == chat.url.removeprefix("http://")
    assert (direct.path, "proxy-authorization" in direct.headers) == ("/direct", False)


@pytest.mark.parametrize("proxy", ["socks5://127.0.0.1:24999", "http://127.0.0.1:hush", "http://["])
def test_a_proxy_that_cannot_be_used_is_not_bypassed(proxy, monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", proxy)
    with alert_target() as chat, pytest.raises(NotTaken, match=r"^HTTP_PROXY is not of the form"):
        send(chat.url)
    assert chat.sent == []


@pytest.mark.parametrize(
    ("exceptions", "host", "is_direct"),
    [
        ("*", "chat.test", True),
        ("a.test,CHAT.test", "hooks.chat.test", True),
        (".chat.test", "chat.test.", True),
        ("*.chat.test", "hooks.chat.test", True),
        ("chat.test", "mychat.test", False),
        ("chat.test:443", "chat.test", True),
        ("chat.test:443", "chat.test:8443", False),
        ("127.0.0.0/8", "127.1.2.3", True),
        ("0.1", "127.0.0.1", False),
        ("::1", "[::1]", True),
        ("[::1]:443", "[::1]", True),
        ("", "localhost", False),
    ],
)
def test_the_exceptions_name_domains_ports_and_networks(exceptions, host, is_direct):
    found = proxy_for(f"https://{host}/x", {"HTTPS_PROXY": "p:1", "NO_PROXY": exceptions})
    assert found == ("" if is_direct else "http://p:1")


def test_each_scheme_has_its_variable_and_lower_case_wins():
    assert proxy_for("http://chat.test", {"HTTPS_PROXY": "p:1"}) == ""
    assert proxy_for("https://chat.test", {"HTTPS_PROXY": "p:1", "https_proxy": "q"}) == "http://q"
