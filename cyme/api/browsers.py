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
from cyme.text.urls import ANY_HOST, is_address

#: The loopback names, which are always allowed.
LOOPBACK_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})

_WILDCARDS = frozenset({"", ANY_HOST, "0.0.0.0", "::"})  # noqa: S104 - only compared with
_OWN_SITES = frozenset({"same-origin", "none"})
_HOST = re.compile(r"(?:\[([0-9A-Fa-f:.]+)\]|([^\[\]:@/]+))(?::[0-9]*)?")


class BrowserGuard:
    """Detects requests that another site made a browser send.

    The server accepts ``allowed_hosts``, the cluster's names and the loopback names. A wildcard
    address allows every IP address, because DNS rebinding needs a name. ``*`` also allows every
    name, but a page under a rebound name must get no more than a viewer: see ``check_named``.
    """

    def __init__(
        self, allowed_hosts: Iterable[str], of_cluster: Callable[[], Iterable[str]] = tuple
    ) -> None:
        names = {host.strip("[]").rstrip(".").lower() for host in allowed_hosts}
        self._of_cluster = of_cluster
        self._any_address = bool(names & _WILDCARDS)
        self._any_name = ANY_HOST in names
        self._names = (names - _WILDCARDS) | LOOPBACK_HOSTS

    def check(self, env: Mapping[str, Any]) -> None:
        """Raise an error if another site may have caused the request."""
        self.check_host(env)
        # Where the name does not matter, a proxy may replace ``Host``, and the browser knows best.
        if not (self._any_name and env.get("HTTP_SEC_FETCH_SITE") == "same-origin"):
            check_origin(env)

    def check_host(self, env: Mapping[str, Any]) -> None:
        """Raise ``Misdirected`` unless ``Host`` is allowed. The origin is not checked."""
        if not (self._any_name or self._is_named(env)):
            raise Misdirected(
                f"This branch does not serve the host name {env['HTTP_HOST'][:200]!r}. Use one of "
                "its own names, or allow this one (cyme-branch --allowed-host)."
            )

    def check_named(self, env: Mapping[str, Any]) -> None:
        """Check a request as if ``*`` were not allowed, for a caller who has shown no secret."""
        if not self._any_name:
            return
        if not self._is_named(env):
            raise Misdirected(
                f"Under the host name {env['HTTP_HOST'][:200]!r}, this branch needs a token or a "
                "password. '*' is not enough here; allow the name itself (--allowed-host)."
            )
        check_origin(env)

    def _is_named(self, env: Mapping[str, Any]) -> bool:
        host = env.get("HTTP_HOST")
        if host is None:
            return True
        match = _HOST.fullmatch(host)
        name = (match[1] or match[2]).rstrip(".").lower() if match else ""
        is_own = name in self._names or (self._any_address and is_address(name))
        return is_own or name in self._of_cluster()


def check_origin(env: Mapping[str, Any]) -> None:
    """Raise ``Forbidden`` if a page of another origin has caused the request."""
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
