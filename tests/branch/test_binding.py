import socket
from contextlib import closing
from pathlib import Path

import pytest

from cyme.api.http import server
from cyme.branch import binding
from cyme.branch.binding import bind, is_loopback, tls_of, url_of
from cyme.branch.settings import Address, Settings
from cyme.errors import AddressUnavailable, SettingsError


def bound(host, *, insecure=False):
    listening = bind(Settings(address=Address(host, 0), insecure=insecure))
    assert listening is not None
    return listening


@pytest.mark.parametrize("host", ["127.0.0.1", "127.8.9.10", "localhost", "::1"])
def test_loopback_is_bound_without_a_word(host):
    with closing(bound(host)) as listening:
        assert is_loopback(listening)
        with closing(socket.create_connection(listening.getsockname()[:2], timeout=5)):
            pass


@pytest.mark.parametrize("host", ["0.0.0.0", "::"])
def test_other_addresses_take_a_word(host):
    with pytest.raises(SettingsError, match="Other machines can reach") as caught:
        bound(host)
    assert "--tls-cert" in caught.value.detail
    assert "--insecure" in caught.value.detail
    with closing(bound(host, insecure=True)) as listening:
        assert not is_loopback(listening)
        url = url_of(listening, Settings(tls_cert=Path("cert.pem")))
        assert url.startswith(f"https://{socket.gethostname()}:")


@pytest.mark.parametrize(
    ("host", "words"),
    [
        ("192.0.2.1", "192.0.2.1:8000 is not an address of this machine"),
        ("host.invalid", "'host.invalid' does not resolve"),
    ],
)
def test_an_address_that_is_not_this_machine_s_is_refused(host, words):
    with pytest.raises(AddressUnavailable, match=words) as caught:
        bind(Settings(address=Address(host, 8000), insecure=True))
    assert caught.value.exit_code == 5


def test_a_key_without_its_certificate_is_refused():
    with pytest.raises(SettingsError, match="--tls-key: it needs the certificate too"):
        tls_of(Settings(tls_key=Path("key.pem")))


def test_nothing_is_bound_without_http():
    assert bind(Settings(without_http=True)) is None


@pytest.mark.parametrize(("host", "expected"), [("::1", "[::1]"), ("127.0.0.1", "127.0.0.1")])
def test_a_url_has_brackets_where_they_are_needed(host, expected):
    with closing(bound(host)) as listening:
        port = listening.getsockname()[1]
        assert url_of(listening, Settings()) == f"http://{expected}:{port}"
    assert url_of(None, Settings()) is None


def test_all_addresses_of_ipv6_are_those_of_ipv4_on_a_machine_without_it(monkeypatch):
    monkeypatch.setattr(server, "_has_ipv6", lambda: False)
    with server.listen(("::", 0)) as listening:
        assert listening.getsockname()[0] == "0.0.0.0"


def test_a_unix_socket_replaces_the_port_and_does_not_count_as_local(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    with binding.bind(Settings(unix_socket=Path("api"), address=Address("127.0.0.1", 0))) as bound:
        assert (bound.family, binding.is_loopback(bound)) == (socket.AF_UNIX, False)


def test_a_unix_socket_serves_no_tls():
    with pytest.raises(SettingsError, match="--unix-socket serves no TLS"):
        binding.tls_of(Settings(unix_socket=Path("api"), auto_tls=True))


def test_a_certificate_that_cannot_be_read_never_means_plain_http(tmp_path):
    with pytest.raises(SettingsError, match=r"The TLS certificate .* cannot be used"):
        binding.tls_of(Settings(tls_cert=tmp_path / "missing.pem"))
