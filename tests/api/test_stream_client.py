"""One client's end of a stream, over a pair of sockets."""

import socket

import gevent
import pytest

from cyme.api.http import stream_client
from cyme.api.http.stream_client import STALLED_S_MAX, StreamClient
from cyme.api.streaming.frames import dropped_frame
from tests.support import FakeClock
from tests.waiting import eventually


class Pair:
    """A client, and what writes to it."""

    def __init__(self):
        self.socket, ours = socket.socketpair()
        self.socket.settimeout(5.0)
        self.gone = []
        self.ours = StreamClient(ours, lambda: self.gone.append(1), dropped_frame)

    def fill(self):
        """Write frames until some have to wait; return them."""
        frames = b""
        while not self.ours._waiting:
            self.ours.push(b"x" * 1000)
            frames += b"x" * 1000
        return frames

    def takes(self, expected):
        received = b""
        while len(received) < len(expected):
            received += self.socket.recv(65536)
        return received == expected


@pytest.fixture
def pair(monkeypatch):
    monkeypatch.setattr(stream_client, "KERNEL_BYTES", 8192)
    monkeypatch.setattr(stream_client, "WAITING_BYTES_MAX", 4000)
    pair = Pair()
    yield pair
    pair.ours.close()
    pair.socket.close()


def test_what_waits_is_sent_when_there_is_room_and_then_there_is_room_again(pair):
    for _ in range(3):
        sent = pair.fill()
        pair.ours.push(b"y" * 2000)
        pair.ours.push(b"z" * 2000, 7)
        assert pair.takes(sent + b"y" * 2000 + dropped_frame(7))
    pair.ours.lose(3)
    assert pair.takes(dropped_frame(3))
    sent = pair.fill()
    pair.ours.lose(4)
    assert pair.takes(sent + dropped_frame(4)), "it is told behind what waits"


def test_a_client_that_takes_something_now_and_then_is_not_let_go(pair, monkeypatch):
    clock = FakeClock()
    monkeypatch.setattr(stream_client, "time", clock)
    for _ in range(5):
        pair.fill()
        clock.advance(0.75 * STALLED_S_MAX)
        pair.socket.recv(65536)
        eventually(lambda: not pair.ours._waiting)
        assert pair.ours.is_open
    pair.fill()
    clock.advance(1.25 * STALLED_S_MAX)
    pair.ours.push(b"x" * 1000)
    assert (pair.ours.is_open, pair.gone) == (False, [1])


def test_a_client_that_lost_too_much_is_let_go(pair, monkeypatch):
    monkeypatch.setattr(stream_client, "DROPPED_MAX", 20)
    pair.fill()
    for count in (20, 1):
        pair.ours.push(b"x" * 4000, count)
        assert pair.ours.is_open
    pair.ours.push(b"x")
    assert (pair.ours.is_open, pair.gone) == (False, [1])


def test_who_goes_is_noticed_once_and_nothing_is_written_any_more(pair):
    pair.fill()
    pair.socket.close()
    eventually(lambda: pair.gone)
    pair.ours.push(b"x")
    pair.ours.close()
    assert pair.gone == [1], "who closes it here is not called"


def test_a_closed_stream_holds_no_frames_and_can_be_closed_again(pair):
    pair.ours.close()
    pair.ours.push(b"late")
    pair.ours.close()
    assert (pair.socket.recv(100), pair.gone, len(pair.ours._waiting)) == (b"", [], 0)


def test_a_write_lets_no_other_greenlet_run(pair):
    ran = []
    other = gevent.spawn(ran.append, 1)
    pair.fill()
    assert ran == []
    other.join()
