"""Endpoints: ``tcp://host:port``, where host is a name, an IPv4 or a bracketed IPv6 address.

ZeroMQ looks names up in the one thread that serves all connections, so a name server that does
not answer would silence the branch. It is given numeric endpoints only, and names are looked up
here, again and again, since an address may change while a connection is wanted.
"""

from __future__ import annotations

import ipaddress
import logging
import re
import socket
import time
from collections.abc import Callable, Sequence

from gevent.pool import Pool
from gevent.socket import create_connection, getaddrinfo

from cyme.errors import AddressUnavailable
from cyme.greenlets.rate_limit import RateLimit
from cyme.lazy_dataclasses import dataclass

logger = logging.getLogger(__name__)

ENDPOINT_CHARS_MAX = 255
PORT_MAX = 65_535

#: Addresses that stand for all of this machine's; nobody can be told one of them.
EVERYWHERE = frozenset({"", "*", "0.0.0.0", "::"})  # noqa: S104 - compared with, not bound

_PREFIX = "tcp://"
_HOST_NAME = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]{0,251}[A-Za-z0-9_.])?", re.ASCII)

# Of the networks kept for documentation (RFC 5737, RFC 3849): no route but the default one
# leads there. Nothing is sent.
_ELSEWHERE = ((socket.AF_INET, "198.51.100.1"), (socket.AF_INET6, "2001:db8::1"))


#: A name is looked up again after so long, and forgotten when nobody wanted it for so long.
LOOK_UP_PERIOD_S = 15.0
UNUSED_S = 60.0

NAMES_MAX = 512
#: So many look-ups are under way at a time. Each takes one of gevent's ten threads, which serve the
#: files of the branch too, for as long as the name server takes.
LOOK_UPS_MAX = 4
#: Of a name with several addresses so many are tried, each for so long.
ADDRESSES_MAX = 4
TRY_S = 1.0

_WARN_PERIOD_S = 60.0


def endpoint_of(host: str, port: int) -> str:
    return f"{_PREFIX}[{host}]:{port}" if ":" in host else f"{_PREFIX}{host}:{port}"


def parsed(endpoint: str) -> tuple[str, int] | None:
    """Return host and port of an endpoint, None if it is not one that may be connected to.

    Endpoints come from other branches, and ZeroMQ knows transports besides TCP, and more in an
    address than a host.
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


def is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Tell whether an address, or the name ``localhost``, is of the loopback network."""
    return host == "localhost" or (is_address(host) and ipaddress.ip_address(host).is_loopback)


def bindable_address(host: str) -> str:
    """Return the numeric address of a host of this machine.

    Raises:
        AddressUnavailable: There is none.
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
    # A name of both kinds, as localhost often is, means what more can reach.
    return min((str(answer[4][0]) for answer in answers), key=lambda address: ":" in address)


def advertised_host(bound: str) -> str:
    """Return the host that others are told of a socket bound at ``bound``.

    Where it is bound everywhere, that is the address that the default route leaves from, or
    the machine's name if there is no such route.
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


@dataclass(slots=True)
class _Name:
    """An endpoint with a name in it; ``target`` is the numeric one, None until it is known."""

    target: str | None
    used_at: float
    looked_up_at: float


class Addresses:
    """Knows the numeric endpoints of endpoints; ``on_change`` is called when one has changed."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change
        self._names: dict[str, _Name] = {}
        self._look_ups = Pool(LOOK_UPS_MAX)
        self._warning = RateLimit(1, 1 / _WARN_PERIOD_S)

    def of(self, endpoint: str) -> str | None:
        place = parsed(endpoint)
        if place is None:
            return None
        if is_address(place[0]):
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
        """Look up again what is due; to be called every second or so."""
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
            return  # the next time
        name.looked_up_at = time.monotonic()
        self._look_ups.spawn(self._find, endpoint, name)

    def _find(self, endpoint: str, name: _Name) -> None:
        place = parsed(endpoint)
        assert place is not None, "it was parsed when it was asked for"
        host, port = place
        try:
            # Encoded here, as gevent prints what a thread raises.
            answers = getaddrinfo(host.encode("idna"), port, type=socket.SOCK_STREAM)
            found = list(dict.fromkeys(str(answer[4][0]) for answer in answers))[:ADDRESSES_MAX]
            target = endpoint_of(_answering(found, name.target, port), port)
        except (OSError, UnicodeError) as exc:
            # What was known stays: the name server may be away while the branch is not.
            if self._warning.take(time.monotonic()):
                logger.warning("the address of %s cannot be found: %s", host, exc)
            return
        if target != name.target:
            name.target = target
            self._on_change()


def _answering(found: Sequence[str], known: str | None, port: int) -> str:
    """Return which of several addresses takes connections; the first if none does.

    ``localhost`` is often both 127.0.0.1 and ::1, and a branch listens to one of them.
    """
    if len(found) == 1:
        return found[0]
    for address in sorted(found, key=lambda address: endpoint_of(address, port) != known):
        try:
            create_connection((address, port), timeout=TRY_S).close()
        except OSError:
            continue
        return address
    return found[0]
