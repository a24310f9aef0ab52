"""Recognizes a request that has come through a reverse proxy.

A proxy may run as the branch's user or as root, and its visitors must not get their rights.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from typing import Any

from cyme.api.browsers import host_names_in

#: The headers in which proxies and tunnels name a client, themselves, or the original request.
_OF_PROXY = re.compile(
    r"HTTP_(?:VIA|(?:X_)?FORWARDED.*|X_ORIGINAL_.*|X_ENVOY_.*|X_VARNISH|X_SCHEME|TAILSCALE_.*"
    r"|.*(?:REAL|CLIENT|CONNECTING)_IP)"
)


def sign_of_proxy(env: Mapping[str, Any]) -> str:
    """Return what shows that a request has come through a proxy; empty if nothing does."""
    if key := next(filter(_OF_PROXY.fullmatch, env), ""):
        header = key.removeprefix("HTTP_").replace("_", "-").title()
        return f"the header {header[:40]}"
    if not all(map(_is_loopback, host_names_in(env))):
        return "another host name than localhost"
    # nginx adds no header by default. Other clients of HTTP/1.0 do not ask for what is its default.
    if (env.get("SERVER_PROTOCOL"), env.get("HTTP_CONNECTION")) == ("HTTP/1.0", "close"):
        return "HTTP/1.0 with 'Connection: close'"
    return ""


def _is_loopback(name: str) -> bool:
    if name == "localhost":
        return True
    try:
        address = ipaddress.ip_address(name)
    except ValueError:
        return False
    return (getattr(address, "ipv4_mapped", None) or address).is_loopback
