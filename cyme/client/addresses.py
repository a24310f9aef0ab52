"""The URLs of branches."""

from __future__ import annotations

from dataclasses import dataclass
from urllib.parse import urlsplit

DEFAULT_URL = "http://127.0.0.1:8000"

#: Hosts whose traffic does not leave the machine.
LOOPBACK = frozenset({"localhost", "127.0.0.1", "::1"})

_PORTS = {"http": 80, "https": 443}


@dataclass(frozen=True, slots=True)
class BranchAddress:
    """The address of a branch."""

    url: str  # the URL without a trailing slash; it contains no secret
    is_secure: bool  # whether it uses TLS
    host: str  # a name or an IP address, without brackets
    port: int
    prefix: str  # the path that a proxy puts before the branch's own, without a trailing slash
    via: str | None = None  # the one address of the host to connect to; by default any


def address_of(url: str) -> BranchAddress:
    """Parse the URL of a branch: ``http://host:port`` or ``https://...``.

    The scheme defaults to http, and the port to that of the scheme. ``:port`` and ``port`` mean
    this machine.
    """
    text = url.strip()
    if text.startswith(":") or text.isdecimal():
        text = f"127.0.0.1:{text.removeprefix(':')}"
    if "://" not in text:
        text = f"http://{text}"
    try:
        parts = urlsplit(text)
        host = parts.hostname
        port = parts.port
    except ValueError:
        host = port = None
        parts = urlsplit("")
    scheme = parts.scheme.lower()
    if scheme not in _PORTS or not host or not text.isascii() or not text.isprintable():
        raise ValueError(f"{_shown(url)!r} is not a branch URL such as {DEFAULT_URL}.")
    if "@" in parts.netloc:
        raise ValueError(
            "A branch URL must not contain a user or password; use token= or 'cyme login'."
        )
    if parts.query or parts.fragment:
        raise ValueError(f"The URL {_shown(url)!r} has a query or a fragment; leave it out.")
    prefix = parts.path.rstrip("/")
    return BranchAddress(
        url=f"{scheme}://{parts.netloc}{prefix}",
        is_secure=scheme == "https",
        host=host,
        port=port or _PORTS[scheme],
        prefix=prefix,
    )


def _shown(url: str) -> str:
    """Return a URL that is safe to show: without the credentials before an ``@``."""
    scheme, separator, rest = url.rpartition("://")
    return f"{scheme}{separator}{rest.rpartition('@')[2]}"


def may_be_token(text: str) -> bool:
    """Return whether a text has only characters that a token can have."""
    return bool(text) and text.isascii() and text.isprintable() and " " not in text
