"""Refuses the requests that another site makes a browser send.

Three signs identify such a request: a foreign ``Host`` (DNS rebinding), fetch metadata that names
another site as the source, and an ``Origin`` or ``Referer`` that is not this server. Programs do
not send the last two.

Many proxies replace ``Host`` or drop its port, so the last sign also fits this server's own page.
Laws:

* A page with another origin than ``Host`` changes nothing, unless the browser shows that the page
  has sent the request to its own origin.
* The user of a proxy is admitted only on a page whose name is allowed. Otherwise a page under a
  rebound name could act through the proxy.
"""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NoReturn

from cyme.api.sessions import queues_url
from cyme.base.greenlets.rate_limit import RateLimit
from cyme.base.text.urls import ANY_HOST, is_address
from cyme.errors import CymeError, Forbidden, Misdirected
from cyme.models.latest import Latest

logger = logging.getLogger(__name__)

#: The loopback names, which are always allowed.
LOOPBACK_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})

_WILDCARDS = frozenset({"", ANY_HOST, "0.0.0.0", "::"})  # noqa: S104 - only compared with
_OWN_SITES = frozenset({"same-origin", "none"})
_HOST = re.compile(r"(?:\[([0-9A-Fa-f:.]+)\]|([^\[\]:@/]+))(?::[0-9]*)?")
_FILES_OF_PAGE = "/admin/static/"

#: So many refusals are remembered, and new ones are logged at this rate.
_LOGGED_MAX = 256
_LOGGED_AT_ONCE_MAX = 10
_LOGGED_PER_S = 1 / 60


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
        self._logged: Latest[str, None] = Latest(_LOGGED_MAX)
        self._rate_limit = RateLimit(_LOGGED_AT_ONCE_MAX, _LOGGED_PER_S)
        self._names = (names - _WILDCARDS) | LOOPBACK_HOSTS

    def check(self, env: Mapping[str, Any]) -> None:
        """Raise an error if another site may have caused the request."""
        self.check_host(env)
        self.check_origin(env)

    def check_host(self, env: Mapping[str, Any]) -> None:
        """Raise ``Misdirected`` unless ``Host`` is allowed. The origin is not checked."""
        host = env.get("HTTP_HOST")
        if not (self._any_name or self._is_named(host)):
            self._refuse(
                Misdirected(
                    f"This branch does not serve the host name {_shown(host)}. Use one of its own "
                    f"names. If this name is yours, {_allowing(host)}."
                )
            )

    def check_origin(self, env: Mapping[str, Any]) -> None:
        """Raise ``Forbidden`` if a page of another origin may have caused the request."""
        site = env.get("HTTP_SEC_FETCH_SITE")
        if site is not None and site.lower() not in _OWN_SITES:
            self._refuse(
                Forbidden("Another site made the browser send this request; it is refused.")
            )
        origin = _other_origin(env)
        if origin is not None and not (_is_sent_to_own_origin(env) or _is_harmless(env)):
            self._refuse(
                Forbidden(
                    f"The request comes from the origin {_shown(origin)}, not from this server's "
                    "own pages; it is refused. If that is the address of your proxy, let the proxy "
                    "pass the header Host on, with its port."
                )
            )

    def check_named(self, env: Mapping[str, Any]) -> None:
        """Check the names in the request of a caller who has shown no secret. ``*`` is no name."""
        host = env.get("HTTP_HOST")
        if not self._is_named(host):
            self._refuse(
                Misdirected(
                    f"Under the host name {_shown(host)}, this branch needs a token or a password. "
                    f"If this name is yours, {_allowing(host)}; '*' is not enough."
                )
            )
        origin = _other_origin(env)
        if origin is not None and not self._is_named(authority := _authority(origin)):
            self._refuse(
                Forbidden(
                    f"On the page at {_shown(origin)}, this branch needs a token or a password. "
                    "Set one in CYME_BASIC_AUTH. Or, if your proxy asks for a login itself, "
                    f"{_allowing(authority)}."
                )
            )

    def _is_named(self, authority: str | None) -> bool:
        if authority is None:
            return True
        name = _name_in(authority)
        is_own = name in self._names or (self._any_address and is_address(name))
        return is_own or name in self._of_cluster()

    def _refuse(self, error: CymeError) -> NoReturn:
        """Log each refusal once. A stranger chooses the names, so the rate has a limit too."""
        if error.detail not in self._logged and self._rate_limit.take(time.monotonic()):
            self._logged[error.detail] = None
            logger.warning("a request was refused: %s", error.detail)
        raise error


def host_names_in(env: Mapping[str, Any]) -> list[str]:
    """Return the names under which a request has reached this server: in ``Host``, and its page."""
    origin = _other_origin(env)
    authorities = (env.get("HTTP_HOST"), origin and _authority(origin))
    return [_name_in(each) for each in authorities if each is not None]


def _other_origin(env: Mapping[str, Any]) -> str | None:
    """Return the origin of the page that has sent a request, if it differs from ``Host``."""
    page = env.get("HTTP_ORIGIN", env.get("HTTP_REFERER"))
    host = env.get("HTTP_HOST")
    if page is None or (host is not None and _authority(page) == host.lower()):
        return None
    scheme, separator, _ = page.partition("://")
    return f"{scheme}{separator}{_authority(page)}"


def _is_sent_to_own_origin(env: Mapping[str, Any]) -> bool:
    """Without TLS there is no fetch metadata, but only CORS lets another page set a header."""
    return env.get("HTTP_SEC_FETCH_SITE") == "same-origin" or "HTTP_X_CSRF_TOKEN" in env


def _is_harmless(env: Mapping[str, Any]) -> bool:
    """Return whether a request reads a file of the page, or something that no other page sees.

    A page can read a reply from another origin only if its request has an ``Origin``.
    """
    if env.get("REQUEST_METHOD") not in {"GET", "HEAD"} or queues_url(env):
        return False
    return "HTTP_ORIGIN" not in env or str(env.get("PATH_INFO")).startswith(_FILES_OF_PAGE)


def _name_in(authority: str) -> str:
    match = _HOST.fullmatch(authority)
    return (match[1] or match[2]).rstrip(".").lower() if match else ""


def _allowing(authority: str | None) -> str:
    name = _name_in(authority or "")
    value = name if re.fullmatch(r"[\w.:-]{1,200}", name, re.ASCII) else "NAME"
    return f"allow it with --allowed-host {value} or CYME_ALLOWED_HOST={value}"


def _shown(text: str | None) -> str:
    return repr((text or "")[:200])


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
