"""Alerts on their way to real targets."""

import base64
import socket
import time
from email.utils import formatdate
from http.client import HTTPConnection

import gevent
import pytest

from cyme.watching.deliveries import http_sender
from cyme.watching.deliveries.http_sender import HttpSender, NotTaken, signature
from cyme.watching.traces.exporter import collector_outbox
from tests.alert_targets import alert_target
from tests.certificates import self_signed

SECRET = "0123456789abcdef"
BODY = b'{"kind": "branch-failed"}'


@pytest.fixture
def target():
    with alert_target() as target:
        yield target


def sender(url, secret=SECRET):
    return HttpSender(url, secret=secret and secret.encode())


def why_not(sender):
    """Return why something was not taken."""
    with pytest.raises(NotTaken) as caught:
        sender.send(BODY, delivery="d1")
    return caught.value


def test_a_target_is_notified_in_json_that_it_can_verify(target):
    sender(f"{target.url}/hook?x=1").send(BODY, delivery="d1")
    (sent,) = target.sent
    assert (sent.path, sent.body) == ("/hook?x=1", BODY)
    assert sent.headers["content-type"] == "application/json"
    assert sent.headers["x-cyme-delivery"] == "d1"
    assert sent.headers["user-agent"].startswith("cyme/")
    assert sent.is_signed_with(SECRET)
    assert not sent.is_signed_with("another")
    assert "authorization" not in sent.headers


def test_the_signature_is_the_one_that_is_documented():
    # printf '1700000000.{}' | openssl dgst -sha256 -hmac 0123456789abcdef
    assert signature(SECRET.encode(), 1_700_000_000, b"{}") == (
        "t=1700000000,v1=e4f8e2ecae2295b2ddb2f0b5584c8275e226c0ebe9b3b819e70156bb67122e3e"
    )


def test_without_a_secret_nothing_is_signed(target):
    sender(target.url, None).send(BODY, delivery="d1")
    (sent,) = target.sent
    assert sent.path == "/"
    assert "x-cyme-signature" not in sent.headers


def test_the_login_of_a_url_is_sent_as_basic_and_not_shown(target):
    url = target.url.replace("://", "://me:pass%40word@")
    me = sender(f"{url}/secret/path")
    me.send(BODY, delivery="d1")
    login = target.sent[0].headers["authorization"].removeprefix("Basic ")
    assert base64.b64decode(login) == b"me:pass@word"
    assert me.name == target.url
    assert sender("https://[::1]/x").name == "https://[::1]"


@pytest.mark.parametrize("status", [200, 202])
def test_any_success_is_one(target, status):
    target.answers = [(status, {})]
    sender(target.url).send(BODY, delivery="d1")


@pytest.mark.parametrize(
    ("status", "is_final"),
    [*((status, True) for status in (307, 400, 404, 410)), *((s, False) for s in (408, 429, 500))],
)
def test_what_may_be_taken_later_is_distinguished_from_what_never_will(target, status, is_final):
    target.answers = [(status, {"Location": f"{target.url}/elsewhere"})]
    refused = why_not(sender(target.url))
    assert refused.is_final is is_final
    assert str(status) in str(refused)
    assert len(target.sent) == 1, "nobody is led elsewhere"
    assert ("redirects are not followed" in str(refused)) is (status == 307)


def test_a_target_that_is_not_there_or_sends_nothing_may_be_there_later(monkeypatch):
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/hush"
        refused = why_not(sender(url))
        silent.listen()
        monkeypatch.setattr(http_sender, "HTTP_STEP_TIMEOUT_S", 0.1)
        late = why_not(sender(url))

    def connect(_):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(HTTPConnection, "connect", connect)  # nobody is to be asked for a name
    unknown = why_not(sender("http://nowhere.invalid/hush"))
    for came in (refused, late, unknown):
        assert not came.is_final
        assert str(came)
        assert "hush" not in str(came)
    assert "refused" in str(refused)


def test_what_answers_in_another_protocol_is_no_target():
    with socket.create_server(("127.0.0.1", 0)) as odd:

        def answer():
            with odd.accept()[0] as connection:
                connection.sendall(b"SSH-2.0-x\r\n\r\n")

        answering = gevent.spawn(answer)
        assert not why_not(sender(f"http://127.0.0.1:{odd.getsockname()[1]}/")).is_final
        answering.join(10.0)


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    """A self-signed certificate for 127.0.0.1, and its key."""
    return self_signed(tmp_path_factory.mktemp("tls"), "IP:127.0.0.1")


def test_only_a_target_that_proves_itself_is_notified(certificate, monkeypatch):
    with alert_target(certificate) as target:
        stranger = sender(target.url)
        for _ in range(2):
            assert "self-signed certificate" in str(why_not(stranger))
        assert not target.sent
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate[0]))
        sender(target.url).send(BODY, delivery="d1")
        assert target.sent[0].is_signed_with(SECRET)


@pytest.mark.parametrize("status", [400, 408, 413, 429, 500, 501, 502, 503, 504, 507])
def test_a_collector_of_traces_is_retried_as_otlp_prescribes(target, status):
    target.answers = [(status, {})]
    refused = why_not(collector_outbox(target.url)._sender)
    assert refused.is_final is (status not in (429, 502, 503, 504))


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("120", 120), (60, 60), (-60, 0), ("soon", 0), ("-1", 0), ("", 0)],
)
def test_retry_after_is_read_as_seconds_or_as_a_date(target, header, seconds):
    if isinstance(header, int):
        header = formatdate(time.time() + header, usegmt=True)
    target.answers = [(503, {"Retry-After": header})]
    assert why_not(sender(target.url)).retry_after_s == pytest.approx(seconds, rel=0.2)
