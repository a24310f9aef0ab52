import pytest
from hypothesis import given
from hypothesis import strategies as st

from cyme.brokers.events import redis_protocol
from cyme.brokers.events.redis_protocol import Replies


def written(elements):
    parts = [b"$%d\r\n%s\r\n" % (len(each), each) for each in elements]
    return b"*%d\r\n%s" % (len(parts), b"".join(parts))


def message(data):
    return written([b"pmessage", b"/0.celeryev/*", b"/0.celeryev/task.started", data])


DATA = st.binary(max_size=50) | st.sampled_from([b"\r\n", message(b"inner")])


@given(st.lists(DATA | st.lists(DATA, max_size=5), max_size=8), st.integers(1, 200))
def test_wherever_bytes_are_cut_the_messages_are_the_same(sent, size):
    data = b"".join(written(each) if isinstance(each, list) else message(each) for each in sent)
    replies = Replies()
    found = []
    for at in range(0, len(data), size):
        found += replies.messages_in(data[at : at + size])
    assert found == [each for each in sent if isinstance(each, bytes)]


def test_numbers_and_nothing_are_elements_too():
    data = b"*4\r\n$10\r\npsubscribe\r\n:1\r\n$-1\r\n$0\r\n\r\n"
    assert Replies().messages_in(data + message(b"{}")) == [b"{}"]


@pytest.mark.parametrize(
    "data",
    [b"-ERR no\r\n", b"+OK\r\n", b"\r\n", b"*99\r\n", b"*x\r\n", b"*1\r\n+OK\r\n", b"*1\r\n$x\r\n"],
)
def test_what_is_no_reply_to_a_subscriber_is_refused(data):
    with pytest.raises(ValueError, match=r"."):
        Replies().messages_in(data)


def test_a_reply_has_an_end(monkeypatch):
    monkeypatch.setattr(redis_protocol, "REPLY_BYTES_MAX", 100)
    with pytest.raises(ValueError, match="more than 100"):
        Replies().messages_in(b"*1" + b"0" * 200)


def test_a_refusal_has_the_words_of_the_server():
    with pytest.raises(redis_protocol.ErrorReply, match=r"^NOPERM no channel$"):
        Replies().messages_in(b"-NOPERM no channel\r\n")
