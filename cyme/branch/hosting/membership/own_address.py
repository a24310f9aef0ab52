"""Chooses the address that a branch advertises, at each of its starts.

``init`` and ``join`` of Cyme 0.4 wrote the machine's address as ``advertise``, and so did a user
behind NAT. The machine's own address is one that it was seen to have, or one in its network. Only
such an address is replaced.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Collection, Iterable
from contextlib import suppress
from ipaddress import IPv4Interface, IPv6Interface, ip_address

from cyme.base.text.urls import is_address
from cyme.branch.hosting.membership.address_file import read_hosts, write_hosts
from cyme.branch.hosting.setup.addresses import machine_addresses, machine_interfaces
from cyme.branch.settings import Loaded
from cyme.hosting.cluster.sockets.endpoints import EVERYWHERE
from cyme.values import replace

logger = logging.getLogger(__name__)

#: A branch that starts at boot waits this long for the machine to get an address, in seconds.
NETWORK_TIMEOUT_S = 30.0
_NETWORK_POLL_S = 0.5

_HEADING_OF_0_4 = b"# cyme-branch --help lists all settings. Restart the branch after a change."


def with_current_address(loaded: Loaded, *, wait_s: float = 0.0) -> Loaded:
    """Return the settings, with the address that the machine has now as ``advertise``."""
    settings = loaded.settings
    frozen = _frozen(loaded)
    usual = frozen if settings.advertise else settings.usual_address
    if usual is None or settings.bind.host not in EVERYWHERE:
        return loaded
    deadline = time.monotonic() + wait_s
    while not (_has(usual) or nearest(usual, machine_addresses())) and time.monotonic() < deadline:
        time.sleep(_NETWORK_POLL_S)
    host = usual if _has(usual) else nearest(usual, machine_addresses()) or usual
    if frozen and not was_own(frozen, read_hosts(settings.instance_dir).own, machine_interfaces()):
        return loaded
    if host != usual:
        logger.info("this machine no longer has the address %s, and uses %s", usual, host)
    return replace(loaded, settings=replace(settings, advertise=host))


def note_own_address(loaded: Loaded) -> None:
    """Remember that the address which Cyme 0.4 has written is the machine's own."""
    if (frozen := _frozen(loaded)) and _has(frozen):
        directory = loaded.settings.instance_dir
        write_hosts(directory, replace(read_hosts(directory), own=frozen))


def nearest(usual: str, addresses: Iterable[str]) -> str | None:
    """Return the address that has the longest prefix in common with the usual one."""
    wanted = ip_address(usual)
    alike = [each for each in addresses if ip_address(each).version == wanted.version]
    return min(alike, key=lambda each: int(ip_address(each)) ^ int(wanted), default=None)


def was_own(address: str, seen: str, interfaces: Collection[IPv4Interface | IPv6Interface]) -> bool:
    return address == seen or any(ip_address(address) in each.network for each in interfaces)


def _has(address: str) -> bool:
    parsed = ip_address(address)
    return parsed.is_loopback or any(each.ip == parsed for each in machine_interfaces())


def _frozen(loaded: Loaded) -> str | None:
    """Return the advertised IP address in a settings file that Cyme 0.4 has written."""
    written = str(loaded.written.get("advertise", ""))
    if loaded.file is None or loaded.sources.get("advertise") != f"advertise in {loaded.file}":
        return None
    with suppress(OSError):
        if is_address(written) and loaded.file.is_file():
            return written if loaded.file.read_bytes().startswith(_HEADING_OF_0_4) else None
    return None
