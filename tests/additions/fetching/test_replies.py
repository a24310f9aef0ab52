"""Redis's replies and notifications are read whole, however the network splits them."""

import time

import pytest

from cyme.inside.worker.fetching.replies import Push, Refused, Replies

STREAM = (
    b">2\r\n$10\r\ninvalidate\r\n_\r\n"
    b"*4\r\n:1\r\n$4\r\na\r\nb\r\n:-2\r\n$0\r\n\r\n"
    b"%1\r\n+id\r\n*0\r\n"
    b">2\r\n$10\r\ninvalidate\r\n*1\r\n$2\r\n\xc3\xa4\r\n"
)


def read(stream, size):
    replies = Replies()
    pieces = (stream[at : at + size] for at in range(0, len(stream), size))
    return [each for piece in pieces for each in replies.feed(piece)]


@pytest.mark.parametrize("size", [1, 2, 7, len(STREAM)])
def test_replies_are_whole(size):
    assert read(STREAM, size) == [
        Push(["invalidate", None]),
        [1, "a\r\nb", -2, ""],
        ["id", []],
        Push(["invalidate", ["ä"]]),
    ]


def test_an_error_is_a_reply():
    (reply,) = read(b"-NOPERM no\r\n", 3)
    assert (type(reply), str(reply)) == (Refused, "NOPERM no")


def test_a_large_reply_in_small_pieces_is_read_once():
    text = b"$4000000\r\n" + b"x" * 4_000_000 + b"\r\n"
    before = time.process_time()
    (reply,) = read(b"*4\r\n" + 4 * text, 512)
    assert list(map(len, reply)) == [4_000_000] * 4
    assert time.process_time() - before < 10  # parsing anew for each piece would copy 190 GB
