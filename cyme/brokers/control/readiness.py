"""Waits for an application that writes commands or reads replies, but not for a slow load."""

from __future__ import annotations

import gevent

from cyme.brokers.connection.serializers import DecoderOf, Serialize, no_decoder
from cyme.errors import AWAIT_LOAD, CymeError
from cyme.models.records import Broker


def is_ready(
    broker: Broker, serialize: Serialize, wait_s: float, decoder_of: DecoderOf = no_decoder
) -> bool:
    """Try a broker's serializer and decoder; return False if its application is still loading."""
    with gevent.Timeout(wait_s, False):
        try:
            serialize({}, broker)
            decoder_of(broker)
        except CymeError as exc:
            if not exc.suggests(AWAIT_LOAD):
                raise
        else:
            return True
    return False
