"""Broker connections. They open and close in bounded time, and are never shared.

Laws:

* a connection uses the application's transport options, TLS and login method, because on Redis
  these decide the names of all keys; Cyme's own names and timeouts override them;
* on Redis, any consumer redelivers the unacknowledged messages of all others. Cyme turns that off
  unless it acknowledges messages itself, because a redelivered task runs twice;
* every refused login is noted, whichever part connects: open connections outlive a revoked
  password, so the polls of workers may never see the refusal.
"""

from __future__ import annotations

import logging
from ast import literal_eval
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import gevent
from kombu import Connection
from kombu.transport import virtual

from cyme.brokers.connection.calls import is_login_refused, unavailable
from cyme.brokers.connection.latency import latency_of
from cyme.brokers.connection.redis_channels import for_hosted_servers
from cyme.brokers.connection.redis_layouts import Layouts, layouts_of
from cyme.brokers.urls import settled, with_absolute_paths
from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.latest import Latest
from cyme.models.records import Broker
from cyme.worker_protocol.redis import with_sentinel_timeouts

logger = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 4.0
#: The timeout of one Redis command.
REDIS_TIMEOUT_S = 2.0
#: The timeout of a graceful close. The broker may have stopped responding.
CLOSE_TIMEOUT_S = 0.5
#: The timeout of closing after a failed call, when the broker may never answer.
DROP_S = 0.25

REFUSED_MAX = 256
_refused: Latest[str, None] = Latest(REFUSED_MAX)


def note_if_refused(url: str, failure: Exception | str) -> None:
    if is_login_refused(failure):
        _refused[url] = None


def take_refused_logins() -> list[str]:
    """Return the URLs whose login a broker has refused to this process since the last call."""
    urls = list(_refused)
    _refused.clear()
    return urls


class _Connection(Connection):  # type: ignore[misc] # kombu has no types
    """Kombu makes a new transport for each host of a list, so its changes belong here."""

    given_url = ""
    layouts: Layouts | None = None

    def create_transport(self) -> Any:
        transport = super().create_transport()
        if transport.driver_type == "redis":
            transport.Channel = for_hosted_servers(transport.Channel)
        return transport

    def _establish_connection(self) -> Any:
        try:
            return super()._establish_connection()
        except Exception as exc:
            note_if_refused(self.given_url, exc)
            raise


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
        name: The connection's name on the broker, by which operators recognize its owner.
        heartbeat_s: The heartbeat interval in seconds, or 0 for none. It applies if the protocol
            has heartbeats and the caller calls ``heartbeat_check`` every few seconds.
        confirms: Whether publishing waits until a broker that speaks AMQP has the message.
        acknowledges: Whether the caller consumes messages that must be redelivered if it loses
            them.
    """
    given_url = broker.url
    broker = settled(with_absolute_paths(broker))
    hosts = broker.url.count(";") + 1
    options = dict(literal_eval(broker.options.transport) or {})
    allowance_s = latency_of(broker).allowance_s
    if broker.kind is RABBITMQ:
        properties = {**options.get("client_properties", {}), "connection_name": name}
        options |= {"client_properties": properties, "confirm_publish": confirms}
    elif broker.kind is REDIS:
        options |= {
            "socket_timeout": REDIS_TIMEOUT_S + allowance_s,
            "socket_connect_timeout": REDIS_TIMEOUT_S / hosts,
            "client_name": name,
            **({} if acknowledges else {"ack_emulation": False}),
        }
        options = with_sentinel_timeouts(options)
    try:
        connection = _Connection(
            broker.url,
            connect_timeout=(CONNECT_TIMEOUT_S + allowance_s) / hosts,
            heartbeat=heartbeat_s,
            ssl=literal_eval(broker.options.ssl),
            login_method=broker.options.login_method,
            transport_options=options,
        )
    except ImportError as exc:  # kombu needs a library for this kind of broker
        raise unavailable(broker.url, exc) from exc
    connection.given_url = given_url
    connection.layouts = layouts_of(broker)
    if isinstance(connection.transport, virtual.Transport):
        # By default, all connections of a process share their declarations forever.
        connection.transport.state = virtual.BrokerState()
    return connection


@contextmanager
def temporary_connection(broker: Broker, name: str) -> Iterator[Connection]:
    """Yield a connection that is not open yet, and close it at the end of the block."""
    connection = connection_to(broker, name)
    try:
        yield connection
    finally:
        leave(connection, CLOSE_TIMEOUT_S)


def connect(connection: Connection) -> None:
    """Connect without kombu's pause of several seconds between attempts.

    Each host of a list is tried once. A single host is tried twice.
    """
    connection.ensure_connection(
        max_retries=max(1, len(connection.alt) - 1),
        interval_start=0,
        interval_step=0,
        interval_max=0,
    )


def open_channel(connection: Connection) -> Any:
    """Connect if necessary, and open a channel. The caller bounds the time."""
    connect(connection)
    return connection.channel()


def take_in(connection: Connection) -> None:
    """Process pending input from the broker. Raises if the broker has closed the connection."""
    with suppress(TimeoutError):
        while True:
            connection.drain_events(timeout=0.001)


def leave(
    connection: Connection, timeout_s: float, farewell: Callable[[], object] | None = None
) -> None:
    """Close a connection gracefully, or just drop it if the broker does not respond.

    Args:
        timeout_s: The time limit of the graceful close, including ``farewell``, which runs first.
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
                # The connection is no longer needed, so the error does not matter.
                logger.debug("closing a broker connection failed", exc_info=True)
            else:
                return
