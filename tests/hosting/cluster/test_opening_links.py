"""The sockets of one branch on the loopback interface, without a peer."""

import pytest
import zmq

from cyme.errors import AddressUnavailable
from cyme.hosting.cluster.interfaces import Inlet
from cyme.hosting.cluster.sockets import links as sockets
from cyme.hosting.cluster.sockets.channel import FRAMES_MAX
from cyme.hosting.cluster.sockets.endpoints import PORT_MAX
from cyme.hosting.cluster.sockets.links import ZmqLinks
from tests.doubles import double, recorder

SECRET = b"a secret that is long enough for it"


@pytest.fixture
def start():
    started = []

    def start(port=0, **options):
        links = ZmqLinks("127.0.0.1", port, secret=SECRET, cluster="shop", beacon=False, **options)
        started.append(links)
        links.start(double(Inlet))
        return links

    yield start
    for links in started:
        links.stop(0.0)


@pytest.fixture
def connect(monkeypatch):
    connect = recorder(sockets.connect, wraps=sockets.connect)
    monkeypatch.setattr(sockets, "connect", connect)
    return connect


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"port": PORT_MAX}, "65535 is the last port"),
        ({"advertise": "two words"}, "cannot connect to 'two words'"),
    ],
)
def test_an_address_that_others_could_not_use_is_refused(start, options, words):
    with pytest.raises(AddressUnavailable, match=words):
        start(**options)


def test_opening_again_keeps_the_endpoints(start):
    links = start()
    before = links.calls_at, links.heartbeats_at
    links.open()
    assert (links.calls_at, links.heartbeats_at) == before


def test_only_a_message_within_the_limits_is_published(start):
    links = start()
    links.publish([b"frame"] * FRAMES_MAX)
    assert (links.traffic.sent, links.traffic.dropped) == (1, 0)
    links.publish([b"frame"] * (FRAMES_MAX + 1))
    assert (links.traffic.sent, links.traffic.dropped) == (1, 1)


def test_a_change_of_the_secret_fails_if_a_port_stays_taken(start, monkeypatch):
    links = start()
    taken = recorder(sockets.Bound, side_effect=[AddressUnavailable("It is in use.")])
    monkeypatch.setattr(sockets, "Bound", taken)
    monkeypatch.setattr(sockets, "REBIND_TIMEOUT_S", 0.0)
    with pytest.raises(AddressUnavailable, match="in use"):
        links.change_secret(SECRET[::-1])


def test_a_secret_is_tried_only_at_the_valid_endpoints_of_others(start, monkeypatch):
    is_served = recorder(sockets.is_served, return_value=True)
    monkeypatch.setattr(sockets, "is_served", is_served)
    links = start()
    assert links.finds_secret(SECRET, [links.calls_at, "ipc://socket", "tcp://127.0.0.2:7"], 1.0)
    assert is_served.call_args.args[1] == ["tcp://127.0.0.2:7"]


def test_an_invalid_endpoint_does_not_keep_a_branch_from_listening_to_others(start, connect):
    links = start()
    links.listen(["ipc://socket", links.heartbeats_at])
    assert [each.args[1] for each in connect.call_args_list] == [links.heartbeats_at]


def test_a_connection_that_zeromq_has_given_up_is_opened_again(start, connect):
    links = start()
    links.listen([links.heartbeats_at])
    links._bound.listener._on_event(zmq.EVENT_DISCONNECTED, links.heartbeats_at)
    links.listen([links.heartbeats_at])
    assert [each.args[1] for each in connect.call_args_list] == [links.heartbeats_at] * 2
