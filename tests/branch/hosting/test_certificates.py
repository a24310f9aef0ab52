"""The cluster's authority, and the certificate that a branch gets from it."""

import socket
import ssl
import time
from contextlib import contextmanager

import pytest

from cyme.api.http.server import HttpServer, tls_context
from cyme.base.text.urls import CLUSTER_SERVER_NAME
from cyme.branch.hosting.certificates import BranchCertificate, Subject
from cyme.client.errors import ConnectionFailed
from cyme.client.pinning import PROOF_S, pinned
from cyme.hosting.cluster.authority import Authority
from cyme.hosting.cluster.keyring import CHAIN_MAX
from tests.certificates import self_signed

SECRET = b"s" * 32
AUTHORITY = Authority(SECRET, "default")
SUBJECT = Subject(AUTHORITY, ("127.0.0.1", "m1"))
DAY_S = 86_400


def application(environ, start_response):
    body = b'{"certificate": "%s"}' % AUTHORITY.certificate.replace("\n", "\\n").encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]


@contextmanager
def serving(own=None, subject=SUBJECT, **options):
    tls = BranchCertificate(lambda: subject, **options).served_beside(own)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        server = HttpServer(application, listening.getsockname(), tls=tls, listening=listening)
        port = listening.getsockname()[1]
        server.start()
        try:
            yield port
        finally:
            server.stop(1.0)


def serial_of(port, name, **trust):
    """Make a verified request, and return the serial number of the server's certificate."""
    tls = ssl.create_default_context(**(trust or {"cadata": AUTHORITY.certificate}))
    tls.verify_flags |= ssl.VERIFY_X509_STRICT * (not trust)  # the default since Python 3.13
    plain = socket.create_connection(("127.0.0.1", port), 10)
    with tls.wrap_socket(plain, server_hostname=name) as connection:
        serial = connection.getpeercert()["serialNumber"]
        connection.sendall(b"GET / HTTP/1.1\r\nHost: m1\r\n\r\n")
        assert connection.recv(12) == b"HTTP/1.1 200"
    return serial


def test_every_branch_of_every_version_computes_the_same_authority():
    assert (
        AUTHORITY.fingerprint == "f46fd23df98ef3d1c2581f637864e12370ac4e7557d5bff6f2d4a170c314224d"
    )


def test_another_secret_or_name_gives_another_authority():
    others = (Authority(b"t" * 32, "default"), Authority(SECRET, "other"))
    assert AUTHORITY.fingerprint not in {each.fingerprint for each in others}
    with serving() as port, pytest.raises(ssl.SSLCertVerificationError):
        serial_of(port, "m1", cadata=others[0].certificate)


def test_the_certificate_is_for_the_hosts_of_its_branch_only():
    with serving() as port:
        assert (
            len({serial_of(port, name) for name in ("m1", "127.0.0.1", CLUSTER_SERVER_NAME)}) == 1
        )
        with pytest.raises(ssl.SSLCertVerificationError):
            serial_of(port, "m2")


def test_the_users_own_certificate_wins_except_for_the_name_of_the_cluster(tmp_path):
    certificate, key = self_signed(tmp_path, "IP:127.0.0.1")
    with serving(tls_context(certificate, key)) as port:
        before = serial_of(port, "127.0.0.1", cafile=certificate)
        assert serial_of(port, CLUSTER_SERVER_NAME) != before
        self_signed(tmp_path, "IP:127.0.0.1")
        assert serial_of(port, "127.0.0.1", cafile=certificate) != before


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.processes
def test_certificates_renew_under_requests_without_a_failed_one():
    serials, until = set(), time.monotonic() + 9
    with serving(life_s=4.0) as port:
        while time.monotonic() < until:
            serials.add(serial_of(port, "127.0.0.1"))
    assert 3 <= len(serials) <= 5


@pytest.mark.parametrize("ahead_s", [3 * DAY_S, -40 * DAY_S])
def test_a_wrong_clock_is_named_and_its_correction_renews_the_certificate(ahead_s):
    offset = [ahead_s]
    with serving(wall=lambda: time.time() + offset[0]) as port:
        urls = [f"https://127.0.0.1:{port}"]
        with pytest.raises(ConnectionFailed, match="clocks"), pinned(urls, AUTHORITY.fingerprint):
            pass
        offset[0] = 0
        with pinned(urls, AUTHORITY.fingerprint) as branch:
            assert branch.authority == AUTHORITY.certificate


def rotated(times):
    """Return the authorities of a cluster, and the subject of a branch that has the last."""
    line, chain = [AUTHORITY], ()
    for _ in range(times):
        line.append(Authority(line[-1].next_secret(), "default"))
        chain = (line[-2].endorse(line[-1]), *chain)
    return line, Subject(line[-1], SUBJECT.hosts, chain)


@pytest.mark.parametrize("times", [1, 3, CHAIN_MAX])
def test_a_client_with_any_earlier_authority_accepts_a_branch(times):
    line, subject = rotated(times)
    with serving(subject=subject) as port:
        serials = {serial_of(port, "m1", cadata=each.certificate) for each in line}
        assert serials == {serial_of(port, "m1")}


def test_a_client_with_a_later_authority_refuses_an_old_secret_even_with_the_chain():
    line, subject = rotated(2)
    for old in line[:-1]:
        with (
            serving(subject=Subject(old, subject.hosts, subject.chain)) as port,
            pytest.raises(ssl.SSLCertVerificationError),
        ):
            serial_of(port, "m1", cadata=line[-1].certificate)


def test_silent_addresses_and_strangers_do_not_delay_a_join():
    stranger = Subject(Authority(b"t" * 32, "default"), SUBJECT.hosts)
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        serving(subject=stranger) as other,
        serving() as port,
    ):
        urls = [f"https://127.0.0.1:{each}" for each in (silent.getsockname()[1], other, port)]
        began = time.monotonic()
        with pinned(urls, AUTHORITY.fingerprint) as branch:
            assert branch.address.port == port
        assert time.monotonic() - began < PROOF_S
