import secrets
import socket
import subprocess
import sys
import time
from types import SimpleNamespace

import gevent
import psutil
import pytest

from cyme.base.text.urls import is_address
from cyme.hosting.cluster.sockets import discovery, multicast
from cyme.hosting.cluster.sockets.channel import Traffic
from cyme.hosting.cluster.sockets.curve import Keys
from cyme.hosting.cluster.sockets.discovery import Beacon, Signature
from cyme.hosting.cluster.sockets.endpoints import advertised_host
from cyme.hosting.cluster.sockets.multicast import (
    DATAGRAM_BYTES_MAX,
    GROUP,
    PORT,
    Multicast,
    interfaces,
)
from tests import servers
from tests.hosting.cluster.sockets.ground import SECRET
from tests.waiting import eventually

OTHER_SECRET = b"another secret, just as long as that"
ENDPOINT = "tcp://10.0.0.1:8001"


def _signature(cluster, secret=SECRET):
    return Signature(Keys.derived(secret, cluster), cluster)


class Heard:
    """A beacon, what it found and what it counted."""

    def __init__(self, cluster, endpoint):
        self.traffic = Traffic()
        self.found = []
        self.beacon = Beacon(
            Multicast("127.0.0.1"),
            _signature(cluster),
            endpoint=endpoint,
            found=self.found.append,
            traffic=self.traffic,
        )


@pytest.fixture
def beacons(cluster):
    started = []

    def start(endpoint):
        started.append(Heard(cluster, endpoint))
        started[-1].beacon.start()
        return started[-1]

    yield start
    for heard in started:
        heard.beacon.stop()


@pytest.fixture
def speaker():
    """Return what sends datagrams to the group on the loopback interface."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        interface = socket.inet_aton("127.0.0.1")
        udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, interface)

        def speak(datagram):
            udp.sendto(datagram, (GROUP, PORT))

        yield speak


def test_a_beacon_reveals_the_endpoint_to_who_has_the_secret():
    beacon = _signature("c").beacon(ENDPOINT)
    other = _signature("c")
    assert other.is_of_cluster(beacon)
    assert other.endpoint(beacon) == ENDPOINT
    assert len(beacon) <= DATAGRAM_BYTES_MAX
    assert SECRET not in beacon


def test_another_cluster_is_passed_over_and_another_secret_is_not_believed():
    signature = _signature("c")
    assert not signature.is_of_cluster(_signature("d").beacon(ENDPOINT))
    forged = _signature("c", OTHER_SECRET).beacon(ENDPOINT)
    assert signature.is_of_cluster(forged)
    assert signature.endpoint(forged) is None


@pytest.mark.parametrize("address", [b"", b"ipc:///tmp/x", b"tcp://10.0.0.1:0", b"tcp://\xff:1"])
def test_what_is_no_endpoint_is_not_believed_though_it_is_signed(address):
    signature = _signature("c")
    payload = signature._head + secrets.token_bytes(8) + bytes([len(address)]) + address
    assert signature.endpoint(payload + signature._code(payload)) is None


def test_no_changed_bit_and_no_cut_is_believed():
    beacon, signature = _signature("c").beacon(ENDPOINT), _signature("c")
    for bit in range(len(beacon) * 8):
        changed = bytearray(beacon)
        changed[bit // 8] ^= 1 << bit % 8
        datagram = bytes(changed)
        assert not signature.is_of_cluster(datagram) or signature.endpoint(datagram) is None
    for length in range(len(beacon)):
        cut = beacon[:length]
        assert not signature.is_of_cluster(cut) or signature.endpoint(cut) is None


def test_branches_find_each_other(branches):
    one, other = branches(beacon=True), branches(beacon=True)
    eventually(lambda: other.links.calls_at in one.inlet.found)
    eventually(lambda: one.links.calls_at in other.inlet.found)
    assert one.links.calls_at not in one.inlet.found


def test_a_branch_on_all_addresses_and_one_on_the_network_find_each_other(branches):
    address = advertised_host("0.0.0.0")
    if not is_address(address):
        pytest.skip("this machine has no network")
    everywhere = branches("0.0.0.0", beacon=True)
    on_network = branches(address, beacon=True)
    on_loopback = branches("127.0.0.1", beacon=True)
    eventually(lambda: on_network.links.calls_at in everywhere.inlet.found)
    eventually(lambda: everywhere.links.calls_at in on_network.inlet.found)
    eventually(lambda: on_loopback.links.calls_at in everywhere.inlet.found)
    assert on_loopback.links.calls_at not in on_network.inlet.found


def test_other_clusters_and_other_secrets_never_meet(branches, caplog):
    one = branches(beacon=True)
    stranger = branches(beacon=True, secret=OTHER_SECRET)
    elsewhere = branches(beacon=True, cluster="another")
    eventually(lambda: one.links.traffic.beacons_refused >= 2)
    eventually(lambda: stranger.links.traffic.beacons_refused >= 2)
    assert one.links.traffic.beacons_heard == 0
    assert elsewhere.links.traffic.beacons_refused == 0
    assert not one.inlet.found + stranger.inlet.found + elsewhere.inlet.found
    # Each says it once, however many it hears.
    assert caplog.text.count("but another secret") == 2


def test_a_crowd_speaks_more_seldom():
    heard = Heard("c", ENDPOINT)
    alone_s = heard.beacon._period_s()
    for number in range(10 * discovery.CROWD):
        heard.beacon._note(f"tcp://10.0.0.1:{number + 1}", time.monotonic())
    assert heard.beacon._period_s() == pytest.approx(10 * alone_s)


def test_there_is_a_most_to_the_endpoints_that_are_remembered():
    heard = Heard("c", ENDPOINT)
    for number in range(discovery.HEARD_MAX + 10):
        heard.beacon._note(f"tcp://10.0.0.1:{number + 1}", time.monotonic())
    assert len(heard.found) == discovery.HEARD_MAX


def test_without_multicast_the_branch_goes_on_and_reports_it_once(branches, monkeypatch, caplog):
    monkeypatch.setattr(discovery, "BEACON_PERIOD_S", 0.05)
    with monkeypatch.context() as patched:
        patched.setattr(multicast, "interfaces", lambda _: set())
        one, other = branches(beacon=True), branches(beacon=True)
        gevent.sleep(discovery.FIRST_S[-1] + 0.3)
        one.links.send(other.links.calls_at, [b"ping", b"1"])
        eventually(lambda: [b"pong", b"1"] in one.inlet.messages)
        # One line a branch.
        eventually(lambda: caplog.text.count("name one of them with --join") == 2)
    assert not one.inlet.found


def test_a_network_that_comes_later_is_used(beacons, monkeypatch, caplog):
    caplog.set_level("INFO")
    monkeypatch.setattr(discovery, "BEACON_PERIOD_S", 0.05)
    monkeypatch.setattr(discovery, "REFRESH_PERIOD_S", 0.1)
    with monkeypatch.context() as patched:
        patched.setattr(multicast, "interfaces", lambda _: set())
        one, other = beacons("tcp://10.0.0.1:1"), beacons("tcp://10.0.0.2:1")
        eventually(lambda: "--join" in caplog.text)
    eventually(lambda: "works" in caplog.text.replace("does not work", ""))
    eventually(lambda: one.found == ["tcp://10.0.0.2:1"])
    eventually(lambda: other.found == ["tcp://10.0.0.1:1"])


def test_loopback_is_an_interface_of_its_own():
    for host in ("127.0.0.1", "127.0.0.5", "::1"):
        assert {each.address for each in interfaces(host)} == {"127.0.0.1"}
    assert "127.0.0.1" in {each.address for each in interfaces("0.0.0.0")}
    assert {each.family for each in interfaces("0.0.0.0")} == {socket.AF_INET}
    assert interfaces("192.0.2.77") == set()


#: As on a machine with many containers; Linux lets one socket join on twenty interfaces.
ON_25_NETWORKS = """
for number in $(seq 25); do
    ip link add "br$number" type bridge || exit
    ip address add "10.9.$number.1/24" dev "br$number" && ip link set "br$number" up || exit
done
exec "$0" -c '
from cyme.hosting.cluster.sockets.multicast import Multicast
multicast = Multicast("0.0.0.0")
print(len(multicast.refresh()), multicast.send(b"x"))'
"""


def test_a_branch_speaks_and_listens_on_all_networks_of_its_machine():
    program = ["unshare", "--net", "sh", "-c", ON_25_NETWORKS, sys.executable]
    done = subprocess.run(program, capture_output=True, text=True, check=False, timeout=60)
    if done.returncode and not servers.is_required("namespaces"):
        pytest.skip(f"no network namespace can be made here: {done.stderr}")
    assert done.stdout.split() == ["25", "25"], done.stderr


def test_an_interface_that_has_gone_meanwhile_is_left_out(monkeypatch):
    cards = {
        "gone": [SimpleNamespace(family=socket.AF_INET6, address="fe80::1%gone")],
        "lo": [SimpleNamespace(family=socket.AF_INET, address="127.0.0.1")],
    }
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: cards)
    assert {each.address for each in interfaces("::")} == {"127.0.0.1"}
