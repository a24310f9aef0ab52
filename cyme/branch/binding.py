"""The HTTP address of a branch: binding it safely, its URL and its host names."""

from __future__ import annotations

import ipaddress
import socket
import ssl

from cyme.api.http.server import listen, listen_at_path, tls_context
from cyme.base.text import urls
from cyme.branch.settings import Settings
from cyme.errors import SettingsError


def bind(settings: Settings) -> socket.socket | None:
    """Return the listening socket for HTTP, or None if HTTP is disabled.

    An address that other machines can reach requires TLS or ``--insecure``.
    """
    if settings.without_http:
        return None
    if settings.unix_socket is not None:
        return listen_at_path(settings.unix_socket)
    listening = listen((settings.address.host, settings.address.port))
    if not (is_loopback(listening) or settings.serves_tls or settings.insecure):
        listening.close()
        raise SettingsError(
            f"Other machines can reach {settings.address}. Without TLS, anyone who sees the "
            "traffic can read and use tokens and broker passwords. Give --auto-tls, or "
            "--tls-cert and --tls-key, or serve only this machine (cyme-branch "
            f":{settings.address.port}), or accept the risk with --insecure."
        )
    return listening


def tls_of(settings: Settings) -> ssl.SSLContext | None:
    """Return the TLS context of the user's own certificate, or None if there is none."""
    if settings.unix_socket is not None and (settings.tls_cert or settings.auto_tls):
        raise SettingsError("--unix-socket serves no TLS. Let the proxy in front of it do that.")
    if settings.tls_cert is not None:
        return tls_context(settings.tls_cert, settings.tls_key)
    if settings.tls_key is not None:
        raise SettingsError("--tls-key: it needs the certificate too; name it with --tls-cert.")
    return None


def on_network(listening: socket.socket | None) -> socket.socket | None:
    """Return a socket if it has a host and a port."""
    return None if listening is None or listening.family == socket.AF_UNIX else listening


def is_loopback(listening: socket.socket) -> bool:
    """Return whether only this machine can reach a socket. A proxy is behind a Unix socket."""
    if on_network(listening) is None:
        return False
    address = ipaddress.ip_address(listening.getsockname()[0].partition("%")[0])
    mapped = getattr(address, "ipv4_mapped", None)
    return bool((mapped or address).is_loopback)


def url_of(listening: socket.socket | None, settings: Settings) -> str | None:
    """Return the URL that clients use for a listening socket."""
    if listening is None:
        return None
    host, port = listening.getsockname()[:2]
    if ipaddress.ip_address(host).is_unspecified:
        # The user's own certificate is more likely to have the machine's name.
        certified_name = settings.advertise if settings.has_automatic_certificate else None
        host = certified_name or socket.gethostname()
    scheme = "https" if settings.serves_tls else "http"
    return f"{scheme}://{urls.authority_of(host, port)}{settings.url_prefix}"


def machine_names() -> tuple[str, ...]:
    name = socket.gethostname()
    return (name, name.partition(".")[0])


def host_names(settings: Settings) -> tuple[str, ...]:
    """Return the names and addresses that clients may use for a branch."""
    advertised = () if settings.advertise is None else (settings.advertise,)
    return (*settings.allowed_hosts, settings.address.host, *advertised, *machine_names())


def is_exposed(settings: Settings) -> bool:
    """Return whether other machines can reach the cluster's sockets."""
    return not urls.is_loopback(settings.bind.host)
