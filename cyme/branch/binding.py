"""The HTTP address of a branch: binding it safely, its URL and its host names."""

from __future__ import annotations

import ipaddress
import socket
import ssl

from cyme.errors import SettingsError
from cyme.http.server import listen, tls_context
from cyme.settings import Settings


def bind(settings: Settings) -> socket.socket | None:
    """Return the listening socket for HTTP, or None if HTTP is disabled.

    An address that other machines can reach requires TLS or ``--insecure``.
    """
    if settings.without_http:
        return None
    listening = listen((settings.address.host, settings.address.port))
    if not (is_loopback(listening) or settings.tls_cert or settings.insecure):
        listening.close()
        raise SettingsError(
            f"Other machines can reach {settings.address}. Without TLS, anyone who sees the "
            "traffic can read and use tokens and broker passwords. Give --tls-cert and --tls-key, "
            f"or serve only this machine (cyme-branch :{settings.address.port}), or accept the "
            "risk with --insecure."
        )
    return listening


def tls_of(settings: Settings) -> ssl.SSLContext | None:
    """Return the TLS context, or None if TLS is not configured."""
    if settings.tls_cert is not None:
        return tls_context(settings.tls_cert, settings.tls_key)
    if settings.tls_key is not None:
        raise SettingsError("--tls-key: it needs the certificate too; name it with --tls-cert.")
    return None


def is_loopback(listening: socket.socket) -> bool:
    """Return whether only this machine can reach a socket."""
    address = ipaddress.ip_address(listening.getsockname()[0].partition("%")[0])
    mapped = getattr(address, "ipv4_mapped", None)
    return bool((mapped or address).is_loopback)


def url_of(listening: socket.socket | None, settings: Settings) -> str | None:
    """Return the URL that clients use for a listening socket."""
    if listening is None:
        return None
    host, port = listening.getsockname()[:2]
    if ipaddress.ip_address(host).is_unspecified:
        host = socket.gethostname()
    scheme = "https" if settings.tls_cert else "http"
    return f"{scheme}://[{host}]:{port}" if ":" in host else f"{scheme}://{host}:{port}"


def machine_names() -> tuple[str, ...]:
    name = socket.gethostname()
    return (name, name.partition(".")[0])
