import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.brokers.events import redis_protocol
from cyme.brokers.events.redis_protocol import Replies


def written(elements):
    parts = [b"$%d\r\n%s\r\n" % (len(each), each) for each in elements]
    return b"*%d\r\n%s" % (len(parts), b"".join(parts))


@given(st.lists(st.lists(st.binary(max_size=50), max_size=5), max_size=8), st.integers(1, 20))
def test_wherever_bytes_are_cut_the_replies_are_the_same(replies_sent, size):
    data = b"".join(map(written, replies_sent))
    cutter = Replies()
    found = []
    for at in range(0, len(data), size):
        found += cutter.take(data[at : at + size])
    assert found == replies_sent


def test_numbers_and_nothing_are_elements_too():
    data = b"*4\r\n$10\r\npsubscribe\r\n:1\r\n$-1\r\n$0\r\n\r\n"
    assert Replies().take(data) == [[b"psubscribe", b"1", b"", b""]]


@pytest.mark.parametrize(
    "data",
    [b"-ERR no\r\n", b"+OK\r\n", b"\r\n", b"*99\r\n", b"*x\r\n", b"*1\r\n+OK\r\n", b"*1\r\n$x\r\n"],
)
def test_what_is_no_reply_to_a_subscriber_is_refused(data):
    with pytest.raises(ValueError, match=r"."):
        Replies().take(data)


def test_a_reply_has_an_end(monkeypatch):
    monkeypatch.setattr(redis_protocol, "REPLY_BYTES_MAX", 100)
    with pytest.raises(ValueError, match="more than 100"):
        Replies().take(b"*1" + b"0" * 200)


def test_a_refusal_has_the_words_of_the_server():
    with pytest.raises(redis_protocol.ErrorReply, match=r"^NOPERM no channel$"):
        Replies().take(b"-NOPERM no channel\r\n")
