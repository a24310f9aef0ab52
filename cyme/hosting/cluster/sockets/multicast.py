"""UDP multicast on the interfaces of a bound address."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence
from contextlib import suppress

import psutil
from gevent import socket as green
from msgspec import Struct

from cyme.base.text.urls import is_loopback
from cyme.hosting.cluster.sockets.endpoints import EVERYWHERE
from cyme.worker_protocol import linux

#: Groups in the organization-local range (RFC 2365) and the link-local range (RFC 4291).
GROUP = "239.255.99.121"
GROUP_IPV6 = "ff02::6379:6d65"
PORT = 9921

DATAGRAM_BYTES_MAX = 512
INTERFACES_MAX = 64

#: Datagrams never leave the link.
_HOPS = 1


class Interface(Struct, frozen=True):
    """An interface for multicast. IPv4 identifies it by its address, and IPv6 by its index.

    An interface that was recreated has another index.
    """

    family: socket.AddressFamily
    address: str
    index: int = 0


def interfaces(bound: str) -> set[Interface]:
    """Return the interfaces to use for a bound address, which is numeric or a wildcard."""
    if is_loopback(bound):
        # IPv6 has no multicast on the loopback interface.
        return {Interface(socket.AF_INET, "127.0.0.1")}
    usable = set()
    for name, entries in psutil.net_if_addrs().items():
        for entry in entries:
            address = entry.address.partition("%")[0]
            if (entry.family == socket.AF_INET and bound in {address, *EVERYWHERE}) or (
                entry.family == socket.AF_INET6 and bound in {address, "::"} and address != "::1"
            ):
                with suppress(OSError):  # interfaces of containers come and go
                    usable.add(Interface(entry.family, address, socket.if_nametoindex(name)))
    return set(sorted(usable, key=lambda interface: interface.address)[:INTERFACES_MAX])


class Multicast:
    """Sends and receives the datagrams of a group, on the interfaces where a branch is bound.

    Each interface has its own socket. Linux lets one socket join on only twenty interfaces
    (``net.ipv4.igmp_max_memberships``), and a machine with containers may have more.
    """

    def __init__(self, bound: str) -> None:
        self._bound = bound
        self._sockets: dict[Interface, socket.socket] = {}

    def refresh(self) -> Sequence[socket.socket]:
        """Open sockets on new interfaces and return them; close those of vanished interfaces."""
        present = interfaces(self._bound)
        for interface in self._sockets.keys() - present:
            self._sockets.pop(interface).close()
        new = present - self._sockets.keys()
        for interface in new:
            with suppress(OSError):  # retried by the next refresh
                self._sockets[interface] = _opened(interface)
        return [self._sockets[interface] for interface in new & self._sockets.keys()]

    def send(self, datagram: bytes) -> int:
        """Send a datagram on all interfaces; return on how many that succeeded."""
        sent = 0
        for interface, udp in self._sockets.items():
            with suppress(OSError):
                udp.sendto(datagram, _group(interface))
                sent += 1
        return sent

    def close(self) -> None:
        for udp in self._sockets.values():
            udp.close()
        self._sockets.clear()


def _group(interface: Interface) -> tuple[str, int] | tuple[str, int, int, int]:
    if interface.family == socket.AF_INET:
        return GROUP, PORT
    return GROUP_IPV6, PORT, 0, interface.index


def _opened(interface: Interface) -> socket.socket:
    """Return a socket on the port of the group, which many processes share."""
    udp: socket.socket = green.socket(interface.family, socket.SOCK_DGRAM)
    try:
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if linux.HAS_PROC:
            linux.receive_own_groups_only(udp)
        if interface.family == socket.AF_INET:
            packed = socket.inet_aton(interface.address)
            udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, _HOPS)
            udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, packed)
            group = socket.inet_aton(GROUP) + packed
            udp.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group)
            udp.bind((GROUP, PORT))
        else:
            udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, _HOPS)
            udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, interface.index)
            group = socket.inet_pton(interface.family, GROUP_IPV6) + struct.pack(
                "@I", interface.index
            )
            udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group)
            udp.bind(("::", PORT))
    except OSError:
        udp.close()
        raise
    return udp
