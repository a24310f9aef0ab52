"""A join that cannot succeed gives one clear message, and leaves nothing behind."""

import subprocess
import sys
import time
from dataclasses import dataclass

import pytest

from cyme.base.text.invitations import Guest, invitation_in
from cyme.values import replace
from tests.certificates import self_signed
from tests.system.computers import Computer, Office, office, token_after
from tests.waiting import eventually

pytestmark = [pytest.mark.soak, pytest.mark.slow, pytest.mark.redis, pytest.mark.timeout(240)]

WITH_WRONG_CLOCK = """
import sys, time
from cyme.branch.__main__ import main
right, ahead_s = time.time, float(sys.argv.pop(1))
time.time = lambda: right() + ahead_s
main()
"""

#: Shows the cluster's true authority, which anybody can fetch, and records all that it receives.
IMPOSTOR = """
import json, socket, ssl, sys
certificate, key, authority, received = sys.argv[1:]
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(certificate, key)
body = json.dumps({"certificate": open(authority).read()}).encode()
head = b"HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n" % len(body)
with socket.create_server(("", 8443)) as server, open(received, "ab", 0) as log:
    while True:
        try:
            with tls.wrap_socket(server.accept()[0], server_side=True) as connection:
                log.write(connection.recv(65536))
                connection.sendall(head + body)
        except OSError:
            pass
"""


@dataclass
class Scene:
    office: Office
    first: Computer
    second: Computer
    newcomer: Computer
    token: str

    def refusal(self, token=None, *options, program=("cyme-branch",)):
        admitted = self.admissions()
        done = self.newcomer.run(*program, "join", token or self.token, *options)
        assert (done.returncode > 0, done.stdout, done.stderr.count("\n")) == (True, "", 1), done
        assert (token or self.token)[-20:] not in done.stderr
        assert not list(self.newcomer.home.iterdir())
        assert not self.newcomer.pids()
        assert self.admissions() == admitted
        return done.stderr

    def admissions(self):
        return self.first.output("cyme", "events").count("admitted to the cluster")

    def token_for(self, computer):
        invitation = invitation_in(self.token, Guest.MACHINE)
        return replace(invitation, addresses=(f"{computer.host.address}:8443",)).token


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with office(tmp_path_factory.mktemp("joins")) as made:
        first, second, newcomer = (made.computer(name) for name in ("m1", "m2", "new"))
        printed = first.output("cyme-branch", "init", "-i", "m1", CYME_BROKER=made.broker)
        token = token_after("cyme-branch join", printed)
        second.output("cyme-branch", "join", token, "-i", "m2")
        scene = Scene(made, first, second, newcomer, token)
        assert scene.admissions() == 1
        yield scene


@pytest.fixture
def scene(cluster):
    yield cluster
    cluster.office.network.heal()


def test_an_expired_token(scene):
    token = scene.first.invitation("--machine", "--expires", "1s")
    time.sleep(1)
    assert "expired" in scene.refusal(token)


def test_a_token_that_another_branch_has_revoked(scene):
    token = scene.first.invitation("--machine", "cloud")
    scene.second.output("cyme", "token", "revoke", "cloud", "--yes")
    assert "revoked" in scene.refusal(token)


def test_an_altered_token_and_a_cut_one(scene):
    token = scene.token
    altered = token[:70] + ("A" if token[70] != "A" else "B") + token[71:]
    assert "cut off or altered" in scene.refusal(altered)
    assert "cut off or altered" in scene.refusal(token[:-9])


def test_the_secret_of_a_login_admits_no_machine(scene):
    login = invitation_in(scene.first.invitation("ann", "--role", "admin"), Guest.PERSON)
    assert "is for 'cyme login'" in scene.refusal(login.token)
    assert "Use a join token" in scene.refusal(replace(login, guest=Guest.MACHINE).token)


def test_a_branch_of_another_cluster_at_the_address(scene):
    stranger = scene.office.computer("stranger")
    stranger.output("cyme-branch", "init", CYME_BROKER=scene.office.broker)
    assert "is not a branch of the cluster" in scene.refusal(scene.token_for(stranger))
    stranger.kill_all()


def test_an_impostor_with_the_true_authority_gets_no_secret(scene):
    impostor = scene.office.computer("impostor")
    received = impostor.home / "received"
    files = (*self_signed(impostor.home, "DNS:cluster.cyme.internal"),)
    files += (scene.first.directory / "authority.pem", received)
    with subprocess.Popen(impostor.host.command(sys.executable, "-c", IMPOSTOR, *files)) as server:
        try:
            eventually(received.exists)
            assert "is not a branch of the cluster" in scene.refusal(scene.token_for(impostor))
        finally:
            server.kill()
    assert received.read_text().count(" HTTP/1.1") == 1
    assert received.read_text().startswith("GET /cluster/authority/ ")
    assert "cyme_" not in received.read_text()


@pytest.mark.parametrize(("name", "port"), [("m1", 8443), ("m1", 7700), ("m2", 7701)])
def test_a_closed_port_of_the_new_machine(scene, name, port):
    source = scene.first if name == "m1" else scene.second
    scene.office.network.close_port(source.host, scene.newcomer.host, port)
    message = scene.refusal()
    assert f"branch {name} cannot connect to the TCP port {port} of this machine" in message
    assert "from the cluster to this machine" in message


@pytest.mark.parametrize(("name", "port"), [("m1", 8443), ("m2", 7700), ("m1", 7701)])
def test_a_closed_port_of_the_cluster(scene, name, port):
    target = scene.first if name == "m1" else scene.second
    scene.office.network.close_port(scene.newcomer.host, target.host, port)
    message = scene.refusal()
    assert f"cannot connect to the TCP port {port} of" in message
    assert target.host.address in message
    assert "from this machine to the cluster" in message


def test_an_address_that_leads_to_another_machine(scene):
    message = scene.refusal(None, "--advertise", scene.second.host.address)
    assert "ports 7700, 7701 and 8443" in message


@pytest.mark.parametrize(("ahead_s", "words"), [(3600, "60 min ahead"), (-3600, "60 min behind")])
def test_a_clock_that_is_an_hour_wrong(scene, ahead_s, words):
    assert words in scene.refusal(program=(sys.executable, "-c", WITH_WRONG_CLOCK, ahead_s))


def test_a_branch_that_does_not_start_is_removed_again(scene):
    done = scene.newcomer.run("cyme-branch", "join", scene.token, "--id", "m2")
    assert (done.returncode, "m2" in done.stderr) == (1, True), done.stderr
    assert not scene.newcomer.files()
    assert not scene.newcomer.pids()
