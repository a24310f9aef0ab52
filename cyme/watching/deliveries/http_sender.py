"""Sends requests to the HTTP targets that the operator configured.

If a secret is set, the body is signed: ``X-Cyme-Signature: t=<unix>,v1=<hex>`` is the HMAC-SHA256
of the time, a dot and the body. The time is that of the attempt, so that a receiver can refuse
replayed requests.

Redirects are not followed, because only the operator may choose the target.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import http.client
import re
import ssl
import time
from collections.abc import Container
from contextlib import suppress
from datetime import UTC
from email.utils import parsedate_to_datetime
from functools import cached_property
from typing import NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from cyme.base.text.masking import SECRET_CHARS_MIN, masked_text
from cyme.version import __version__

#: Timeout in seconds for connecting, for sending, and for each read of the answer.
HTTP_STEP_TIMEOUT_S = 10.0

#: Maximum number of bytes that are read from an answer.
_ANSWER_BYTES_MAX = 4_096
_EXCERPT_CHARS_MAX = 300

#: Classes of status codes, by their first digit.
_SUCCESS = 2
_REDIRECTION = 3

#: The answers after which an alert is sent again: timeout, too early, too many requests, any 5xx.
RETRIED = frozenset({408, 425, 429, *range(500, 600)})
#: The only answers that OTLP/HTTP allows a client to retry.
OTLP_RETRIED = frozenset({429, 502, 503, 504})


class NotTaken(Exception):
    """A target did not accept a request. The message gives the reason, without any secret.

    Attributes:
        is_final: Whether the failure is permanent, so that the request is not retried.
        retry_after_s: The delay that the target asks for (``Retry-After``), or 0.
    """

    def __init__(self, reason: str, *, is_final: bool = False, retry_after_s: float = 0.0) -> None:
        super().__init__(reason)
        self.is_final = is_final
        self.retry_after_s = retry_after_s


class Answer(NamedTuple):
    """The answer of a target; ``text`` is the beginning of its body, without secrets."""

    status: int
    retry_after: str
    text: str

    @property
    def is_accepted(self) -> bool:
        return self.status // 100 == _SUCCESS


class HttpSender:
    """Sends to one target.

    Args:
        url: An http or https URL. A user and password in it are sent as Basic authentication.
        secret: The signing key. None omits the signature.
        retried: The status codes after which another attempt may succeed.
        proxy: The URL of an HTTP proxy, if any. It gets only the host and port of an https URL.
    """

    def __init__(
        self,
        url: str,
        *,
        secret: bytes | None,
        retried: Container[int] = RETRIED,
        proxy: str = "",
        method: str = "POST",
    ) -> None:
        self._method = method
        self._proxy_url = proxy
        self._retried = retried
        self._parts = urlsplit(url)
        self._secret = secret

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        """The context that verifies targets. It is cached because it is slow to create."""
        return ssl.create_default_context()

    @cached_property
    def _proxy(self) -> SplitResult | None:
        """A proxy that cannot be used fails the delivery, and is not bypassed."""
        if not self._proxy_url:
            return None
        with suppress(ValueError):
            parts = urlsplit(self._proxy_url)
            if parts.scheme == "http" and parts.hostname and parts.port != 0:
                return parts
        raise NotTaken(
            f"{self._parts.scheme.upper()}_PROXY is not of the form http://host:port", is_final=True
        )

    @property
    def _through(self) -> str:
        return f" (through the proxy {_authority(self._proxy)})" if self._proxy else ""

    @property
    def name(self) -> str:
        """The target's name for logs. It omits the path, which may be a secret."""
        return f"{self._parts.scheme}://{_authority(self._parts)}"

    def send(self, body: bytes, *, delivery: str) -> None:
        """Try once to deliver JSON.

        Args:
            delivery: The id of the delivery, which is the same at every attempt.
        """
        answer = self.post(body, delivery=delivery)
        status = answer.status
        if status // 100 == _REDIRECTION:
            raise NotTaken(f"it answers {status}, and redirects are not followed", is_final=True)
        if not answer.is_accepted:
            raise NotTaken(
                f"it answers {status}{self._through}",
                is_final=status not in self._retried,
                retry_after_s=_seconds_in(answer.retry_after),
            )

    def post(self, body: bytes, *, delivery: str) -> Answer:
        """Send JSON once and return the answer; raises ``NotTaken`` if none comes."""
        try:
            return self._post(body, delivery)
        except (OSError, http.client.HTTPException, ValueError) as exc:
            raise NotTaken(f"{type(exc).__name__}: {_why(exc)}{self._through}") from None

    def _excerpt(self, body: bytes) -> str:
        """Return the beginning of a body. Error pages often repeat the URL, which is a secret."""
        parts = self._parts
        pieces = re.split("[/&=]", f"{parts.path}/{parts.query}/{parts.password or ''}")
        secrets = {form for each in pieces for form in (each, unquote(each))}
        text = masked_text(
            body.decode(errors="replace"),
            {each for each in secrets if len(each) >= SECRET_CHARS_MIN},
        )
        return " ".join(text.split())[:_EXCERPT_CHARS_MAX]

    def _post(self, body: bytes, delivery: str) -> Answer:
        connection = self._connection()
        try:
            path = self._parts.path or "/"
            target = f"{path}?{self._parts.query}" if self._parts.query else path
            headers = self._headers(body, delivery)
            if self._proxy and self._parts.scheme == "http":
                target = f"{self.name}{target}"
                headers |= _login("Proxy-Authorization", self._proxy)
            connection.request(self._method, target, body=body, headers=headers)
            answer = connection.getresponse()
            text = self._excerpt(answer.read(_ANSWER_BYTES_MAX))
            return Answer(answer.status, answer.getheader("Retry-After", "").strip(), text)
        finally:
            connection.close()

    def _connection(self) -> http.client.HTTPConnection:
        parts = self._parts
        proxy = self._proxy
        host, port = _address(proxy or parts)
        if parts.scheme != "https":
            return http.client.HTTPConnection(host, port, timeout=HTTP_STEP_TIMEOUT_S)
        connection = http.client.HTTPSConnection(
            host, port, timeout=HTTP_STEP_TIMEOUT_S, context=self._tls
        )
        if proxy:
            connection.set_tunnel(*_address(parts), _login("Proxy-Authorization", proxy))
        return connection

    def _headers(self, body: bytes, delivery: str) -> dict[str, str]:
        headers = {
            "Content-Type": "application/json",
            "User-Agent": f"cyme/{__version__}",
            "X-Cyme-Delivery": delivery,
        }
        if self._secret is not None:
            headers["X-Cyme-Signature"] = signature(self._secret, int(time.time()), body)
        return headers | _login("Authorization", self._parts)


def _address(parts: SplitResult) -> tuple[str, int]:
    usual = http.client.HTTPS_PORT if parts.scheme == "https" else http.client.HTTP_PORT
    return parts.hostname or "", parts.port or usual


def _login(header: str, parts: SplitResult) -> dict[str, str]:
    """Return a header with the user and password of a URL, if it has any."""
    if parts.username is None:
        return {}
    login = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
    return {header: f"Basic {base64.b64encode(login.encode()).decode('ascii')}"}


def signature(secret: bytes, moment: int, body: bytes) -> str:
    """Return the signature of a body. ``moment`` is the attempt's time in seconds since 1970."""
    signed = hmac.new(secret, b"%d." % moment + body, hashlib.sha256).hexdigest()
    return f"t={moment},v1={signed}"


def _seconds_in(retry_after: str) -> float:
    """Read ``Retry-After``, which is a number of seconds or a date; 0 for anything else."""
    try:
        if retry_after.isdecimal():
            return float(retry_after)
        moment = parsedate_to_datetime(retry_after)
        return max(0.0, moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() - time.time())
    except (OverflowError, ValueError):
        return 0.0


def _authority(parts: SplitResult) -> str:
    host = parts.hostname or "?"
    host = f"[{host}]" if ":" in host else host
    return host if parts.port is None else f"{host}:{parts.port}"


def _why(error: Exception) -> str:
    """Return the message of an error, without any text that may be part of the URL."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return error.verify_message
    return (error.strerror or str(error) or "no answer") if isinstance(error, OSError) else "bad"
