"""Chooses the proxy for a URL from ``HTTPS_PROXY``, ``HTTP_PROXY`` and ``NO_PROXY``.

As in curl, a variable in lower case wins, and a loopback address is no exception.
"""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address, ip_network
from urllib.parse import urlsplit


def proxy_for(url: str, variables: Mapping[str, str]) -> str:
    """Return the URL of the proxy for a target; empty for a direct connection."""

    def value(name: str) -> str:
        return variables.get(name, variables.get(name.upper(), "")).strip()

    parts = urlsplit(url)
    host = parts.hostname or ""
    port = parts.port or (443 if parts.scheme == "https" else 80)
    proxy = value(f"{parts.scheme}_proxy")
    exceptions = value("no_proxy").lower().replace(",", " ").split()
    if not proxy or any(_covers(each, host.removesuffix("."), port) for each in exceptions):
        return ""
    return proxy if "://" in proxy else f"http://{proxy}"


def _covers(entry: str, host: str, port: int) -> bool:
    """Return whether ``*``, a network, or a domain with its subdomains includes a host."""
    if entry == "*":
        return True
    if entry.count(":") == 1 or "]:" in entry:
        entry = entry.removesuffix(f":{port}")
    entry = entry.strip("[]")
    try:
        address = ip_address(host)
    except ValueError:
        return f".{host}".endswith(f".{entry.lstrip('*').strip('.')}")
    try:
        return address in ip_network(entry, strict=False)
    except ValueError:
        return False
