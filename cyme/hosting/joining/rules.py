"""Where the branches are for a stranger, and whether a machine may join."""

from __future__ import annotations

import hmac
import ipaddress
from collections.abc import Iterable, Mapping
from typing import Final
from urllib.parse import urlsplit

from msgspec import Struct

from cyme.base.text.urls import authority_of, is_address
from cyme.base.text.words import duration, listed
from cyme.models.branches import BranchInfo
from cyme.models.records import BranchId

#: A machine whose clock differs by more than this may not join, in seconds.
CLOCK_DIFFERENCE_S_MAX: Final = 60.0
#: The branches serve the names of this many changes of the cluster's address.
ADDRESS_CHANGES_MAX: Final = 4


class AddressChange(Struct, frozen=True, order=True):
    """A change of the cluster's lasting address. ``at`` grows, whatever the clocks do."""

    at: float
    address: str  # host and port; empty if the address was removed


class CallBack(Struct, frozen=True, kw_only=True):
    """The result of one branch's connections to a machine that wants to join."""

    closed: tuple[int, ...]  # the machine's ports that the branch did not reach
    endpoints: tuple[str, ...]  # the branch's own, which the machine must reach


def latest_changes(*lists: Iterable[AddressChange]) -> tuple[AddressChange, ...]:
    return tuple(sorted(set().union(*lists)))[-ADDRESS_CHANGES_MAX:]


def sealed(token: str, secret: bytes) -> str:
    """Return a join token that is valid only while the cluster has a secret."""
    seal = hmac.digest(secret, f"cyme join {token}".encode(errors="replace"), "sha256")
    return f"{token}.{seal[:16].hex()}"


def unsealed(text: str, secret: bytes) -> str | None:
    """Return the token in a sealed one; None if the seal is missing, or of another secret."""
    token = text.rpartition(".")[0]
    return token if text.isascii() and hmac.compare_digest(sealed(token, secret), text) else None


def api_address(info: BranchInfo) -> str | None:
    """Return the host and port of a branch's API for other machines; None unless it serves TLS."""
    url = urlsplit(info.url or "")
    if url.scheme != "https" or url.hostname is None or info.port is None:
        return None
    host = url.hostname
    advertised = urlsplit(info.address or "").hostname
    # The URL of a wildcard address has the machine's name, which others often cannot resolve.
    if not is_address(host) and advertised is not None and not _is_loopback(advertised):
        host = advertised
    return authority_of(host, info.port)


def api_addresses(infos: Iterable[BranchInfo], here: BranchId) -> list[str]:
    """Return the addresses of all APIs: this branch's, then those of live branches, then the rest.

    Another branch's address on loopback is left out, because it would name the caller's machine.
    """
    ordered = sorted(infos, key=lambda info: (info.id != here, not info.is_alive, info.id))
    addresses = ((info.id, api_address(info)) for info in ordered)
    return [
        address
        for branch, address in addresses
        if address and (branch == here or not _is_loopback(urlsplit(f"//{address}").hostname or ""))
    ]


def clock_fault(ahead_s: float, branch: BranchId) -> str | None:
    """Return why a machine may not join whose clock is that far ahead of a branch's."""
    if abs(ahead_s) <= CLOCK_DIFFERENCE_S_MAX:
        return None
    side = "ahead of" if ahead_s > 0 else "behind"
    return (
        f"The clock of this machine is {duration(abs(ahead_s))} {side} the clock of the branch "
        f"{branch}. Schedules and the order of changes depend on the clocks. Correct the wrong "
        "one (timedatectl set-ntp true), and join again."
    )


def port_fault(host: str, results: Mapping[BranchId, CallBack]) -> str | None:
    """Return why a machine may not join that some branches did not reach."""
    failed = sorted(branch for branch, result in results.items() if result.closed)
    if not failed:
        return None
    ports = sorted({port for result in results.values() for port in result.closed})
    which = f"port{'s' if len(ports) > 1 else ''} {listed([str(port) for port in ports])}"
    who = f"branch{'es' if len(failed) > 1 else ''} {listed(failed)}"
    return (
        f"The {who} cannot connect to the TCP {which} of this machine at {host} (direction: from "
        "the cluster to this machine). Allow that in the firewall, or name this machine's address "
        "with --advertise."
    )


def _is_loopback(host: str) -> bool:
    return host == "localhost" or (is_address(host) and ipaddress.ip_address(host).is_loopback)
