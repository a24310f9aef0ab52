"""A worker on RabbitMQ reads several frames at once."""

import pytest
from amqp.exceptions import UnexpectedFrame
from amqp.transport import TCPTransport

from cyme.inside.worker.read_ahead import take_frame


def test_only_a_whole_frame_leaves_the_buffer():
    frame, transport = b"\3\0\2\0\0\0\4body\xce", TCPTransport("127.0.0.1")
    transport._quick_recv = None
    for size in range(len(frame)):
        transport._read_buffer = frame + frame[:size]
        assert [take_frame(transport), take_frame(transport)] == [(3, 2, b"body"), None]
        assert transport._read_buffer == frame[:size]
    transport._read_buffer = frame[:-1] + b"?"
    with pytest.raises(UnexpectedFrame):
        take_frame(transport)
