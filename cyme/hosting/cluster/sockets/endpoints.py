"""Endpoints: ``tcp://host:port``, where host is a name, an IPv4 or a bracketed IPv6 address.

ZeroMQ resolves names in the one thread that serves all connections, so a silent name server would
silence the branch. ZeroMQ therefore gets only numeric endpoints. This module resolves names, and
does so repeatedly, because an address may change while it is in use.
"""

from __future__ import annotations

import logging
import re
import socket
import time
from collections.abc import Callable, Sequence

from gevent.pool import Pool
from gevent.socket import create_connection, getaddrinfo
from msgspec import Struct

from cyme.base.greenlets.rate_limit import RateLimit
from cyme.base.text.urls import is_address
from cyme.errors import AddressUnavailable

logger = logging.getLogger(__name__)

ENDPOINT_CHARS_MAX = 255
PORT_MAX = 65_535

#: The wildcard addresses. They cannot be advertised to other branches.
EVERYWHERE = frozenset({"", "*", "0.0.0.0", "::"})  # noqa: S104 - compared with, not bound

_PREFIX = "tcp://"
_HOST_NAME = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]{0,251}[A-Za-z0-9_.])?", re.ASCII)

# Addresses reserved for documentation (RFC 5737, RFC 3849), so only the default route leads there.
# No packet is sent to them.
_ELSEWHERE = ((socket.AF_INET, "198.51.100.1"), (socket.AF_INET6, "2001:db8::1"))


#: The seconds after which a name is resolved again, and after which an unused name is forgotten.
LOOK_UP_PERIOD_S = 15.0
UNUSED_S = 60.0

NAMES_MAX = 512
#: The most concurrent look-ups. Each blocks one of gevent's ten threads until the name server
#: answers, and the branch needs those threads for its files too.
LOOK_UPS_MAX = 4
#: The most addresses of one name that are tried, and the timeout of each attempt.
ADDRESSES_MAX = 4
TRY_S = 1.0

_WARN_PERIOD_S = 60.0


def endpoint_of(host: str, port: int) -> str:
    return f"{_PREFIX}[{host}]:{port}" if ":" in host else f"{_PREFIX}{host}:{port}"


def parsed(endpoint: str) -> tuple[str, int] | None:
    """Return the host and port of an endpoint; None if it is not safe to connect to.

    Endpoints come from other branches. ZeroMQ would also accept transports other than TCP, and
    addresses that contain more than a host.
    """
    if len(endpoint) > ENDPOINT_CHARS_MAX or not endpoint.startswith(_PREFIX):
        return None
    host, _, port = endpoint[len(_PREFIX) :].rpartition(":")
    if not (port.isascii() and port.isdigit() and 0 < int(port) <= PORT_MAX):
        return None
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
        return (host, int(port)) if ":" in host and is_address(host) else None
    return (host, int(port)) if _HOST_NAME.fullmatch(host) else None


def bindable_address(host: str) -> str:
    """Return the numeric address of a host of this machine.

    Raises:
        AddressUnavailable: The name does not resolve.
    """
    if host in EVERYWHERE:
        return "::" if host == "::" else "0.0.0.0"  # noqa: S104 - the user asks for it
    if is_address(host):
        return host
    try:
        answers = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as exc:
        raise AddressUnavailable(
            f"{host!r} does not resolve to an address; use a name or address of this machine."
        ) from exc
    # Prefer IPv4 if a name has both kinds, as localhost often does: more peers can reach it.
    return min((str(answer[4][0]) for answer in answers), key=lambda address: ":" in address)


def advertised_host(bound: str) -> str:
    """Return the host to advertise for a socket that is bound at ``bound``.

    For a wildcard address, that is the source address of the default route, or the machine's name
    if there is no such route.
    """
    if bound not in EVERYWHERE:
        return bound
    families: Sequence[tuple[socket.AddressFamily, str]] = _ELSEWHERE
    for family, elsewhere in families:
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((elsewhere, 9))
                return str(probe.getsockname()[0])
        except OSError:
            continue
    return socket.gethostname()


class _Name(Struct):
    """An endpoint with a host name; ``target`` is the numeric one, None until it is resolved."""

    target: str | None
    used_at: float
    looked_up_at: float


class Addresses:
    """Resolves endpoints to numeric ones, and calls ``on_change`` when a result changes."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change
        self._names: dict[str, _Name] = {}
        self._look_ups = Pool(LOOK_UPS_MAX)
        self._warning = RateLimit(1, 1 / _WARN_PERIOD_S)

    def of(self, endpoint: str) -> str | None:
        address = parsed(endpoint)
        if address is None:
            return None
        if is_address(address[0]):
            return endpoint
        now = time.monotonic()
        name = self._names.get(endpoint)
        if name is None:
            if len(self._names) >= NAMES_MAX:
                return None
            name = self._names[endpoint] = _Name(None, now, float("-inf"))
            self._look_up(endpoint, name)
        name.used_at = now
        return name.target

    def tend(self) -> None:
        """Resolve the names that are due, and forget unused ones. Call this about every second."""
        now = time.monotonic()
        for endpoint, name in list(self._names.items()):
            if now > name.used_at + UNUSED_S:
                del self._names[endpoint]
            elif now > name.looked_up_at + LOOK_UP_PERIOD_S:
                self._look_up(endpoint, name)

    def stop(self) -> None:
        self._look_ups.kill()

    def _look_up(self, endpoint: str, name: _Name) -> None:
        if self._look_ups.full():
            return  # retried by the next tend()
        name.looked_up_at = time.monotonic()
        self._look_ups.spawn(self._find, endpoint, name)

    def _find(self, endpoint: str, name: _Name) -> None:
        address = parsed(endpoint)
        assert address is not None, "it was parsed when it was asked for"
        host, port = address
        try:
            # Encode the name here, because gevent prints the exceptions of its threads.
            answers = getaddrinfo(host.encode("idna"), port, type=socket.SOCK_STREAM)
            addresses = list(dict.fromkeys(str(answer[4][0]) for answer in answers))[:ADDRESSES_MAX]
            target = endpoint_of(_answering(addresses, name.target, port), port)
        except (OSError, UnicodeError) as exc:
            # Keep the known address, because the branch may be up while the name server is down.
            if self._warning.take(time.monotonic()):
                logger.warning("the address of %s cannot be found: %s", host, exc)
            return
        if target != name.target:
            name.target = target
            self._on_change()


def _answering(addresses: Sequence[str], current_target: str | None, port: int) -> str:
    """Return the first address that accepts connections, or the first of all if none does.

    ``localhost`` is often both 127.0.0.1 and ::1, and a branch listens to one of them.
    """
    if len(addresses) == 1:
        return addresses[0]
    for address in sorted(
        addresses, key=lambda address: endpoint_of(address, port) != current_target
    ):
        try:
            create_connection((address, port), timeout=TRY_S).close()
        except OSError:
            continue
        return address
    return addresses[0]
