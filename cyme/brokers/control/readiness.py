"""Waits for an application that has to serialize commands, but not for a slow load."""

from __future__ import annotations

import gevent

from cyme.brokers.connection.serializers import Serialize
from cyme.errors import AWAIT_LOAD, CymeError
from cyme.models.records import Broker


def is_ready(broker: Broker, serialize: Serialize, wait_s: float) -> bool:
    """Try the serializer of a broker; return False if its application is still loading."""
    with gevent.Timeout(wait_s, False):
        try:
            serialize({}, broker)
        except CymeError as exc:
            if not exc.suggests(AWAIT_LOAD):
                raise
        else:
            return True
    return False
