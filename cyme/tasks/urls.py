"""Parses a URL without changing it, so that it is sent as it was queued."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from urllib.parse import quote, urljoin, urlsplit

from cyme.tasks.failures import WebhookForbidden, WebhookInvalid

DEFAULT_PORTS = {"http": 80, "https": 443}

_URL = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*)://([^/?#\\]+)((?:[/?][^#]*)?)(?:#.*)?\Z")
_NOT_IN_URL = re.compile(r"[^!-~]")
#: The characters that may appear unquoted in a URL.
_URL_SAFE = "".join(chr(code) for code in range(0x21, 0x7F))


@dataclass(frozen=True)
class Url:
    """The parts of a URL, unchanged."""

    scheme: str
    host: str  # name or address, without brackets
    port: int
    authority: str  # host and port as they were written, for the header ``Host``
    target: str  # path and query, as they go on the wire
    login: str | None  # user and password as they were written

    @classmethod
    def read(cls, text: str) -> Url:
        """Parse a URL.

        Raises:
            WebhookForbidden: The scheme is neither http nor https.
            WebhookInvalid: It is no URL.
        """
        match = _URL.match(text)
        if _NOT_IN_URL.search(text) or match is None:
            raise WebhookInvalid(
                "The URL must be scheme://host/path?query in ASCII; percent-encode the rest."
            )
        scheme, netloc, target = match.groups()
        scheme = scheme.lower()
        if scheme not in DEFAULT_PORTS:
            raise WebhookForbidden(f"The scheme {scheme!r} is not supported; use http or https.")
        login, at, authority = netloc.rpartition("@")
        try:
            parts = urlsplit(f"//{authority}")
            host = parts.hostname
            port = parts.port
        except ValueError as exc:
            raise WebhookInvalid(f"The host of the URL cannot be read: {exc}") from exc
        if not host:
            raise WebhookInvalid("The URL names no host.")
        return cls(
            scheme=scheme,
            host=host,
            port=DEFAULT_PORTS[scheme] if port is None else port,
            authority=authority,
            target=target if target.startswith("/") else f"/{target}",
            login=login if at else None,
        )

    @property
    def shown(self) -> str:
        """The URL without user and password."""
        return f"{self.scheme}://{self.authority}{self.target}"

    @property
    def logged(self) -> str:
        """The URL for errors and logs, which also omits the query: it may contain a token."""
        return self.shown.partition("?")[0]

    @property
    def origin(self) -> tuple[str, str, int]:
        """The scheme, host and port. A redirect keeps the login only if these match."""
        return self.scheme, self.host.lower(), self.port

    def joined(self, location: str) -> Url:
        """Return where a redirect leads to; the login goes along within one origin."""
        quoted = quote(location, safe=_URL_SAFE, encoding="latin-1")
        url = Url.read(urljoin(self.shown, quoted))
        return replace(url, login=url.login or (self.login if url.origin == self.origin else None))
