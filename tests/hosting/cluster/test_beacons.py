"""A branch believes only the signed beacons of its cluster, on a network in memory."""

import hmac
import socket

import gevent
import pytest
from gevent.queue import Queue

from cyme.hosting.cluster.sockets import discovery, multicast
from cyme.hosting.cluster.sockets.channel import Traffic
from cyme.hosting.cluster.sockets.curve import Keys
from cyme.hosting.cluster.sockets.discovery import FOUND_PERIOD_S, Beacon, Signature
from cyme.hosting.cluster.sockets.multicast import GROUP, PORT, Interface, Multicast, interfaces
from tests.doubles import double
from tests.support import FakeClock

KEYS = Keys.derived(b"a secret that is long enough for it", "shop")
OTHER_KEYS = Keys.derived(b"another secret, just as long as that", "shop")
PEER = "tcp://127.0.0.2:7700"


class Listener:
    """A beacon with one interface. A test delivers the datagrams."""

    def __init__(self):
        self.clock = FakeClock()
        self.traffic = Traffic()
        self.found = []
        self._arriving = Queue()
        udp = double(socket.socket, fileno=lambda: 3, recvfrom=lambda _: self._arriving.get())
        new = [udp]
        self.network = double(Multicast, refresh=lambda: [new.pop()] if new else [])
        self.network.send.return_value = 1
        self.beacon = Beacon(
            self.network,
            Signature(KEYS, "shop"),
            endpoint="tcp://127.0.0.1:7700",
            found=self.found.append,
            traffic=self.traffic,
        )

    def announce(self):
        self.beacon._announce()

    def hear(self, datagram):
        self._arriving.put((datagram, ("127.0.0.2", PORT)))
        gevent.idle()


@pytest.fixture
def listener(monkeypatch):
    listener = Listener()
    monkeypatch.setattr(discovery, "time", listener.clock)
    listener.announce()
    yield listener
    listener.beacon.stop()


def beacon_of(endpoint=PEER, keys=KEYS, cluster="shop"):
    return Signature(keys, cluster).beacon(endpoint)


def test_an_endpoint_is_reported_once_in_a_period(listener):
    listener.hear(beacon_of())
    listener.hear(beacon_of())
    assert listener.found == [PEER]
    listener.clock.advance(FOUND_PERIOD_S)
    listener.hear(beacon_of())
    assert listener.found == [PEER, PEER]


def test_a_beacon_with_another_secret_is_counted_and_not_believed(listener, caplog):
    listener.hear(beacon_of(keys=OTHER_KEYS))
    assert (listener.found, listener.traffic.beacons_refused) == ([], 1)
    assert "from 127.0.0.2 has this cluster's name but another secret" in caplog.text


def test_a_beacon_of_another_cluster_is_passed_over(listener):
    listener.hear(beacon_of(keys=OTHER_KEYS, cluster="blog"))
    assert (listener.found, listener.traffic) == ([], Traffic())


@pytest.mark.parametrize("ending", [b"0", b"\xff"])
def test_a_signed_beacon_of_the_wrong_length_has_no_endpoint(ending):
    payload = beacon_of("tcp://127.0.0.2:77")[:-32] + ending
    signed = payload + hmac.digest(KEYS.beacon, payload, "sha256")
    assert Signature(KEYS, "shop").endpoint(signed) is None


def test_a_silent_endpoint_makes_room_for_a_new_one(listener, monkeypatch):
    monkeypatch.setattr(discovery, "HEARD_MAX", 1)
    listener.hear(beacon_of())
    listener.clock.advance(discovery.FORGET_PERIODS * discovery.BEACON_PERIOD_S + 1)
    listener.announce()
    listener.hear(beacon_of("tcp://127.0.0.3:7700"))
    assert listener.found == [PEER, "tcp://127.0.0.3:7700"]


def test_a_network_without_multicast_is_reported_once(listener, caplog):
    listener.network.send.return_value = 0
    listener.announce()
    listener.announce()
    assert caplog.text.count("UDP multicast does not work here") == 1


@pytest.mark.parametrize("bound", ["127.0.0.5", "::1"])
def test_a_branch_on_any_loopback_address_uses_the_loopback_interface(bound):
    assert interfaces(bound) == {Interface(socket.AF_INET, "127.0.0.1")}


def test_a_datagram_on_an_ipv4_interface_goes_to_the_ipv4_group(monkeypatch):
    sent = []
    udp = double(socket.socket, sendto=lambda *arguments: sent.append(arguments))
    monkeypatch.setattr(multicast, "_opened", lambda _interface: udp)
    network = Multicast("127.0.0.1")
    network.refresh()
    assert network.send(b"hello") == 1
    assert sent == [(b"hello", (GROUP, PORT))]
