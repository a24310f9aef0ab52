"""Sockets are read and written without blocking, between two ends in this process."""

import gevent
import pytest
import zmq

from cyme.hosting.cluster.sockets.channel import MESSAGES_MAX, SocketChannel, Traffic
from cyme.hosting.cluster.sockets.curve import ZAP_ENDPOINT, Admission, Keys
from cyme.hosting.cluster.sockets.dealers import Dealer, Dealers
from cyme.hosting.cluster.sockets.endpoints import Addresses
from tests.waiting import eventually

KEYS = Keys.derived(b"a secret that is long enough for it", "shop")
PEER = "inproc://peer"


@pytest.fixture
def context():
    context = zmq.Context()
    yield context
    context.destroy(linger=0)


@pytest.fixture
def closing(context):
    """Return what closes a channel after the test."""
    channels = []

    def note(channel):
        channels.append(channel)
        return channel

    yield note
    for channel in channels:
        channel.close()
        channel.join(30.0)


@pytest.fixture
def peer(context):
    with context.socket(zmq.DEALER) as socket:
        socket.bind(PEER)
        yield socket


@pytest.fixture
def taken():
    return []


@pytest.fixture
def channel(context, closing, peer, taken):
    socket = context.socket(zmq.DEALER)
    socket.connect(PEER)
    return closing(SocketChannel(socket, taken.append, traffic=Traffic(), name="a test"))


def waiting_at(socket):
    messages = []
    while socket.getsockopt(zmq.EVENTS) & zmq.POLLIN:
        messages.append(socket.recv_multipart())
    return messages


def test_a_message_without_a_peer_is_dropped_at_once(context, closing):
    traffic = Traffic()
    lonely = closing(SocketChannel(context.socket(zmq.DEALER), print, traffic=traffic, name="a"))
    assert (lonely.send([b"hello"]), traffic.sent) == (False, 0)


def test_a_closed_channel_sends_nothing_and_may_be_closed_again(channel, peer):
    channel.close()
    channel.close()
    assert (channel.send([b"hello"]), waiting_at(peer)) == (False, [])


def test_a_message_that_arrives_just_before_a_send_is_read(channel, peer, taken):
    channel.start()
    gevent.idle()
    peer.send(b"question")
    channel.send([b"news"])
    gevent.idle()
    assert taken == [[b"question"]]


def test_a_flood_of_messages_holds_up_no_timer(context, closing, peer):
    taken, taken_at_timer = [], []

    def take(frames):
        if not taken:
            gevent.spawn_later(1e-9, lambda: taken_at_timer.append(len(taken)))
        taken.append(frames)

    socket = context.socket(zmq.DEALER)
    socket.connect(PEER)
    for _ in range(3 * MESSAGES_MAX):
        peer.send(b"flood")
    closing(SocketChannel(socket, take, traffic=Traffic(), name="a test")).start()
    eventually(lambda: taken_at_timer)
    assert taken_at_timer[0] <= MESSAGES_MAX


def test_closing_in_the_middle_of_an_oversized_message_is_no_error(channel, peer, taken, caplog):
    peer.send_multipart([b"frame"] * 10 * MESSAGES_MAX)
    channel.start()
    gevent.spawn(channel.close)
    channel.join(30.0)
    assert (taken, caplog.text) == ([], "")


def test_a_request_for_admission_with_too_few_frames_is_ignored(context, closing, caplog):
    closing(Admission(context, KEYS)).start()
    with context.socket(zmq.DEALER) as asking:
        asking.connect(ZAP_ENDPOINT)
        asking.send_multipart([b"", b"1.0", b"short"])
        asking.send_multipart([b"", b"1.0", b"whole", b"cyme", b"", b"", b"CURVE", b"a key"])
        eventually(lambda: asking.getsockopt(zmq.EVENTS) & zmq.POLLIN)
        assert [each[2:4] for each in waiting_at(asking)] == [[b"whole", b"400"]]
    assert caplog.text == ""


def test_a_dealer_keeps_its_connection_while_a_name_is_unresolved(context, closing, peer):
    dealer = closing(Dealer(context.socket(zmq.DEALER), print, Traffic()))
    dealer.aim(PEER)
    dealer.aim(None)
    dealer.send_soon([b"first"])
    dealer.send_soon([b"second"])
    assert waiting_at(peer) == [[b"first"], [b"second"]]


def test_a_message_to_an_invalid_endpoint_opens_no_connection(context, caplog):
    traffic = Traffic()
    dealers = Dealers(context, KEYS, Addresses(print), print, traffic)
    dealers.send("ipc://socket", [b"hello"])
    counts = len(dealers), traffic.dropped
    dealers.close(0.0)
    assert counts == (0, 1)
    assert "'ipc://socket' is not a valid endpoint" in caplog.text
