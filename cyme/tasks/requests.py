"""Make a request and those that it is redirected to, and return the last response in JSON's types.

``http.client`` writes what it is given. The libraries above it normalise the percent-encoding of
the target, which is not theirs to change.
"""

from __future__ import annotations

import base64
import http.client
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from urllib.parse import unquote_to_bytes

from cyme.tasks.connections import Wire, connected
from cyme.tasks.failures import WebhookFailed, WebhookInvalid
from cyme.tasks.reach import Reach
from cyme.tasks.urls import Url
from cyme.version import __version__

REDIRECTS_MAX = 5
REDIRECTS = frozenset({301, 302, 303, 307, 308})
#: Redirects after which the body is not sent again (RFC 9110, section 15.4).
REDIRECTS_WITHOUT_BODY = frozenset({301, 302, 303})
REDIRECTED_METHODS = frozenset({"GET", "HEAD"})
METHODS_WITH_BODY = frozenset({"PATCH", "POST", "PUT"})

#: At most this many bytes of a response are kept.
RESPONSE_BYTES_VARIABLE = "CYME_WEBHOOK_RESPONSE_BYTES"
RESPONSE_BYTES_MAX = 1024 * 1024

_METHOD = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]{1,64}\Z")


@dataclass(frozen=True)
class OutgoingRequest:
    """A request as it is to go on the wire."""

    method: str
    url: Url
    body: bytes
    content_type: str | None  # None to name none

    def __post_init__(self) -> None:
        if _METHOD.match(self.method) is None:
            raise WebhookInvalid(f"{self.method!r} is not an HTTP method.")

    def headers(self) -> Iterator[tuple[str, str]]:
        yield "Host", self.url.authority
        yield "User-Agent", f"cyme/{__version__}"
        yield "Accept", "*/*"
        yield "Accept-Encoding", "identity"
        if self.url.login is not None:
            login = unquote_to_bytes(self.url.login)
            yield "Authorization", f"Basic {base64.b64encode(login).decode()}"
        if self.content_type is not None:
            yield "Content-Type", self.content_type
        if self.body or self.method in METHODS_WITH_BODY:
            yield "Content-Length", str(len(self.body))
        yield "Connection", "close"


def follow(request: OutgoingRequest, reach: Reach, deadline: float) -> dict[str, object]:
    """Make a request and those that it is redirected to, until a deadline of ``time.monotonic``.

    Returns:
        The last response.

    Raises:
        WebhookFailed: There is no answer, or there are too many redirects.
        WebhookForbidden: This worker is not allowed to reach a URL's target.
        WebhookInvalid: A URL or a header cannot be put on the wire.
    """
    for _ in range(REDIRECTS_MAX + 1):
        response, location = _ask(request, reach, deadline)
        if location is None:
            return response
        request = replace(request, url=request.url.joined(location))
        if response["status_code"] in REDIRECTS_WITHOUT_BODY:
            request = replace(request, body=b"", content_type=None)
    raise WebhookFailed(f"More than {REDIRECTS_MAX} redirects, the last to {request.url.logged}.")


def _ask(
    request: OutgoingRequest, reach: Reach, deadline: float
) -> tuple[dict[str, object], str | None]:
    """Make one request; return the response, and where it redirects to."""
    logged = request.url.logged
    try:
        with closing(connected(request.url, reach, deadline)) as sock:
            wire = Wire(sock, deadline)
            response = _send(request, wire)
            content = _content_of(response, request.method)
    except TimeoutError as exc:
        raise WebhookFailed(f"{logged} did not answer in time.") from exc
    except (OSError, http.client.HTTPException) as exc:
        reason = str(exc) or type(exc).__name__
        raise WebhookFailed(f"{logged} cannot be requested: {reason}") from exc
    except ValueError as exc:
        raise WebhookInvalid(f"{logged} cannot be requested: {exc}") from exc
    location = None
    if request.method in REDIRECTED_METHODS and response.status in REDIRECTS:
        location = response.headers.get("Location") or None
    head = {"status_code": response.status, "url": request.url.shown}
    return {**head, "headers": _headers_of(response), **content}, location


def _send(request: OutgoingRequest, wire: Wire) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection(request.url.host, request.url.port)
    connection.sock = wire  # http.client wants no more of a socket than Wire has
    connection.putrequest(
        request.method, request.url.target, skip_host=True, skip_accept_encoding=True
    )
    for name, value in request.headers():
        connection.putheader(name, value)
    connection.endheaders()
    # A target may answer, and close, before it has read a body that it does not want.
    with suppress(BrokenPipeError, ConnectionResetError):
        connection.send(request.body)
    return connection.getresponse()


def _content_of(response: http.client.HTTPResponse, method: str) -> dict[str, object]:
    """Read a response's content up to the size limit, as ``cyme.tasks.webhook`` returns it."""
    bytes_max = _response_bytes_max()
    length = response.length
    is_tunnel = method == "CONNECT" and 200 <= response.status < 300  # noqa: PLR2004 - HTTP's
    if is_tunnel and length is None and not response.chunked:
        return {"content": ""}
    data = response.read(bytes_max + 1)
    truncated = len(data) > bytes_max
    data = data[:bytes_max]
    if length is not None and len(data) < min(length, bytes_max):
        raise http.client.IncompleteRead(data, length - len(data))
    text = _text(data, response, truncated=truncated)
    content: dict[str, object] = {"content": text}
    if text is None:
        content = {"content": base64.b64encode(data).decode(), "encoding": "base64"}
    return {**content, "truncated": True} if truncated else content


def _text(data: bytes, response: http.client.HTTPResponse, *, truncated: bool) -> str | None:
    """Return content as text, or None if it is not text."""
    if response.headers.get("Content-Encoding", "identity").strip().lower() != "identity":
        return None
    charset = response.headers.get_content_charset() or "utf-8"
    try:
        try:
            text = data.decode(charset)
        except UnicodeDecodeError as exc:
            # Truncation may have split the last character.
            if not truncated or exc.start < len(data) - 8:
                raise
            text = data[: exc.start].decode(charset)
        text.encode()
    except (LookupError, ValueError):
        return None
    return text


def _headers_of(response: http.client.HTTPResponse) -> Mapping[str, str]:
    """Return headers with repeated ones in one: cookies in lines, the others with commas."""
    headers: dict[str, str] = {}
    spelled: dict[str, str] = {}
    for name, value in response.headers.items():
        name = spelled.setdefault(name.lower(), name)  # noqa: PLW2901 - as it was spelled first
        separator = "\n" if name.lower() == "set-cookie" else ", "
        headers[name] = f"{headers[name]}{separator}{value}" if name in headers else str(value)
    return headers


def _response_bytes_max() -> int:
    text = os.environ.get(RESPONSE_BYTES_VARIABLE, "")
    return int(text) if text.isdigit() else RESPONSE_BYTES_MAX
