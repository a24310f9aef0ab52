"""The listener reads the same messages as py-amqp would, and leaves all other frames to it."""

from contextlib import nullcontext
from struct import pack
from types import SimpleNamespace

import pytest
from amqp import Message, spec
from amqp.serialization import dumps
from hypothesis import given
from hypothesis import strategies as st

from cyme.brokers.events.amqp_protocol import Deliveries, frames_in
from tests.adapters.rabbitmq import frames_of

HEARTBEAT = pack(">BHI", 8, 0, 0) + b"\xce"


def delivery(tag, body, content_type=None, channel=1):
    method = pack(">HH", *spec.Basic.Deliver) + dumps("sLbss", ("me", tag, False, "celeryev", "k"))
    message = Message(body, content_type=content_type, application_headers={"hostname": "w1"})
    return frames_of(channel, None, method, message)


def read(*pieces):
    """Return the messages of channel 1 in some bytes, and the kinds of the other frames."""
    left, messages, others = [*pieces, b""], [], []
    sock = SimpleNamespace(recv=lambda _size: left.pop(0))
    transport = SimpleNamespace(having_timeout=lambda _: nullcontext(sock), _read_buffer=b"")
    connection = SimpleNamespace(transport=transport, on_inbound_frame=others.append, bytes_recv=0)
    deliveries = Deliveries(SimpleNamespace(channel_id=1, connection=connection), messages.append)

    def drain_all():
        while True:
            deliveries.drain_events(1.0)

    with pytest.raises(ConnectionError, match="closed"):
        drain_all()
    assert connection.bytes_recv == len(messages)
    found = [(each.delivery_tag, each.body, each.content_type) for each in messages]
    return found, [kind for kind, _, _ in others]


BODIES = st.binary(max_size=250) | st.just(pack(">HH", *spec.Basic.Deliver))
TYPES = st.sampled_from([None, "application/json"])


@given(st.lists(st.tuples(st.integers(1, 2**63), BODIES, TYPES), max_size=5), st.integers(1, 400))
def test_wherever_bytes_are_cut_the_messages_are_the_same(sent, size):
    data = b"".join(delivery(*each) for each in sent)
    assert read(*(data[at : at + size] for at in range(0, len(data), size))) == (sent, [])


def test_other_frames_go_to_py_amqp_even_inside_a_message():
    own = delivery(1, b"own")
    cut = len(own) - len(b"own") - 8
    closing = frames_of(1, None, pack(">HH", *spec.Channel.Close), None)
    data = own[:cut] + HEARTBEAT + delivery(2, b"dropped", channel=2) + own[cut:] + closing
    assert read(data) == ([(1, b"own", None)], [8, 1, 2, 3, 1])


def test_a_frame_with_a_wrong_end_is_refused():
    with pytest.raises(ValueError, match="without its end"):
        frames_in(HEARTBEAT[:-1] + b"?")
