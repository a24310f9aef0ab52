"""Connections to a broker: opened and left in bounded time, never shared.

Laws:

* a connection uses the transport options, TLS and login method of the application, since on Redis
  these decide the names of all keys; Cyme's own names and timeouts are laid over them;
* on Redis any consumer redelivers the unacknowledged messages of all others. Cyme does not, unless
  it acknowledges messages itself: a redelivered task runs twice.
"""

from __future__ import annotations

import logging
from ast import literal_eval
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import gevent
from kombu import Connection
from kombu.transport import virtual

from cyme.brokers.urls import settled
from cyme.models.records import Broker

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 4.0
#: What Redis may take for one command.
REDIS_TIMEOUT_S = 2.0
#: What an orderly leave may take; the broker may have stopped to listen.
LEAVE_S = 0.5
#: What leaving may take when a call has failed, and the broker may never answer.
DROP_S = 0.25

AMQP_SCHEMES = frozenset({"amqp", "amqps", "pyamqp"})
REDIS_SCHEMES = frozenset({"redis", "rediss", "sentinel"})


def connection_to(
    broker: Broker,
    name: str,
    *,
    heartbeat_s: int = 0,
    confirms: bool = False,
    acknowledges: bool = False,
) -> Connection:
    """Return a connection that is not open yet.

    Args:
        name: What it is called on the broker, by which operators can tell whose it is.
        heartbeat_s: How often either side gives a sign of life, in seconds, where the protocol
            has that and somebody calls ``heartbeat_check`` every few seconds; 0 for never.
        confirms: Whether publishing waits until a broker that speaks AMQP has the message.
        acknowledges: Whether messages are consumed that must come again if they get lost here.
    """
    broker = settled(broker)
    hosts = broker.url.count(";") + 1
    options = dict(literal_eval(broker.options.transport) or {})
    if broker.scheme in AMQP_SCHEMES:
        properties = {**options.get("client_properties", {}), "connection_name": name}
        options |= {"client_properties": properties, "confirm_publish": confirms}
    elif broker.scheme in REDIS_SCHEMES:
        options |= {
            "socket_timeout": REDIS_TIMEOUT_S,
            "socket_connect_timeout": REDIS_TIMEOUT_S / hosts,
            "client_name": name,
            **({} if acknowledges else {"ack_emulation": False}),
        }
    connection = Connection(
        broker.url,
        connect_timeout=CONNECT_TIMEOUT_S / hosts,
        heartbeat=heartbeat_s,
        ssl=literal_eval(broker.options.ssl),
        login_method=broker.options.login_method,
        transport_options=options,
    )
    if isinstance(connection.transport, virtual.Transport):
        # By default all connections of a process share what they declared, for ever.
        connection.transport.state = virtual.BrokerState()
    return connection


def connect(connection: Connection) -> None:
    """Connect, without the pause of seconds that kombu makes between two attempts.

    Each host of a list is tried once, and a single one twice.
    """
    connection.ensure_connection(
        max_retries=max(1, len(connection.alt) - 1),
        interval_start=0,
        interval_step=0,
        interval_max=0,
    )


def open_channel(connection: Connection) -> Any:
    """Connect if that is not done yet, and open a channel; the caller bounds the time."""
    connect(connection)
    return connection.channel()


def take_in(connection: Connection) -> None:
    """Take in what a broker has said meanwhile; raises if it has ended the connection."""
    with suppress(TimeoutError):
        while True:
            connection.drain_events(timeout=0.001)


def leave(
    connection: Connection, timeout_s: float, farewell: Callable[[], object] | None = None
) -> None:
    """Take leave of a broker; one that does not listen any more is left without a word.

    Args:
        timeout_s: What an orderly leave may take, with the farewell that comes before.
    """

    def orderly() -> None:
        if farewell is not None:
            farewell()
        connection.release()

    for step, limit_s in ((orderly, timeout_s), (connection.collect, DROP_S)):
        with gevent.Timeout(limit_s, False):
            try:
                step()
            except Exception:
                # It is over for us, whatever the broker says to that.
                logger.debug("closing a broker connection failed", exc_info=True)
            else:
                return
