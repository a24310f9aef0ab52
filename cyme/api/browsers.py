"""Refuses every request that another site makes a browser send.

Reads are refused too, because a GET can queue a URL. Three signs identify such a request: a foreign
``Host`` (DNS rebinding), an ``Origin`` or ``Referer`` that is not this server, and fetch metadata
that names another site as the source. Programs do not send the last two.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from cyme.errors import Forbidden, Misdirected
from cyme.text.urls import is_address

#: The loopback names, which are always allowed.
LOOPBACK_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})

_WILDCARDS = frozenset({"", "*", "0.0.0.0", "::"})  # noqa: S104 - compared with, not bound to
_OWN_SITES = frozenset({"same-origin", "none"})
_HOST = re.compile(r"(?:\[([0-9A-Fa-f:.]+)\]|([^\[\]:@/]+))(?::[0-9]*)?")


class BrowserGuard:
    """Detects requests that another site made a browser send.

    The server accepts ``allowed_hosts``, the cluster's names and the loopback names. A wildcard
    address allows every IP address, because DNS rebinding needs a name.
    """

    def __init__(
        self, allowed_hosts: Iterable[str], of_cluster: Callable[[], Iterable[str]] = tuple
    ) -> None:
        names = {host.strip("[]").rstrip(".").lower() for host in allowed_hosts}
        self._of_cluster = of_cluster
        self._any_address = bool(names & _WILDCARDS)
        self._names = (names - _WILDCARDS) | LOOPBACK_HOSTS

    def check(self, env: Mapping[str, Any]) -> None:
        """Raise an error if another site may have caused the request."""
        self.check_host(env)
        host = env.get("HTTP_HOST")
        site = env.get("HTTP_SEC_FETCH_SITE")
        if site is not None and site.lower() not in _OWN_SITES:
            raise Forbidden("Another site made the browser send this request; it is refused.")
        origin = env.get("HTTP_ORIGIN", env.get("HTTP_REFERER"))
        if origin is not None and (host is None or _authority(origin) != host.lower()):
            raise Forbidden(
                f"The request comes from the origin {origin[:200]!r}, not from this server's own "
                "pages; it is refused."
            )

    def check_host(self, env: Mapping[str, Any]) -> None:
        """Raise ``Misdirected`` unless ``Host`` names this server. The origin is not checked."""
        host = env.get("HTTP_HOST")
        if host is None:
            return
        match = _HOST.fullmatch(host)
        name = (match[1] or match[2]).rstrip(".").lower() if match else ""
        is_own = name in self._names or (self._any_address and is_address(name))
        if not is_own and name not in self._of_cluster():
            raise Misdirected(
                f"This branch does not serve the host name {host[:200]!r}. Use one of its own "
                "names, or allow this one (cyme-branch --allowed-host)."
            )


def is_browser(env: Mapping[str, Any]) -> bool:
    """Return whether a request comes from a browser, or from the page in a browser.

    Browsers omit their fetch metadata without TLS, so the page's own headers count too.
    """
    return (
        "HTTP_SEC_FETCH_MODE" in env
        or "HTTP_X_CSRF_TOKEN" in env
        or str(env.get("HTTP_ACCEPT", "")).startswith("text/event-stream")
    )


def _authority(url: str) -> str:
    """Return host and port of the page that an ``Origin`` or a ``Referer`` names."""
    return url.partition("://")[2].partition("/")[0].lower()
