"""Any verb on ``/<app>/queue/<queue>/<url>`` queues a request of that verb to that URL.

The URL reaches the worker unchanged, byte for byte. WSGI's ``PATH_INFO`` is already unquoted, which
loses information, so the URL is taken from the raw request target, ``RAW_URI``.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any
from urllib.parse import quote, unquote_to_bytes, urlsplit

import msgspec
from msgspec import Meta, field

from cyme.api.inputs import Delay, Expiry, Moment, whole
from cyme.api.operations import ApiRequest, Resource, operation
from cyme.api.parameters import Parameters, read_body
from cyme.api.replies import path_of
from cyme.errors import InvalidRequest, Remedy
from cyme.models.tasks import SendOptions, WebhookRequest

#: Maximum size of the body of a queued URL, in bytes.
QUEUED_BODY_BYTES_MAX = 8 * 1024 * 1024

_SEGMENTS_BEFORE = 4
_DAY = timedelta(days=1)

#: The characters that a URL may contain unescaped, and also those that clients leave unescaped.
_URL_SAFE = "".join(chr(code) for code in range(0x21, 0x7F) if chr(code) not in '"<>\\^`{|}#')
_URL_KEPT = _URL_SAFE + '"<>\\^`{|}'

Timeout = Annotated[
    float, Meta(gt=0, le=3600, description="a number of seconds over 0, up to 3600")
]


class SendHeaders(msgspec.Struct, kw_only=True):
    """The options of a queued URL. They are headers, because the query belongs to the target."""

    countdown: Delay | None = field(default=None, name="X-Cyme-Countdown")
    eta: Moment | None = field(default=None, name="X-Cyme-Eta")
    expires: Expiry | None = field(default=None, name="X-Cyme-Expires")
    priority: Annotated[int, whole(0, 9)] | None = field(default=None, name="X-Cyme-Priority")
    retries: Annotated[int, whole(0, 100)] | None = field(default=None, name="X-Cyme-Retries")
    timeout: Timeout | None = field(default=None, name="X-Cyme-Timeout")


_HEADERS = Parameters(SendHeaders)


class Queued(msgspec.Struct, frozen=True):
    """A URL that is queued."""

    uuid: str
    url: str
    queue: str
    method: str


class QueuedUrlsResource(Resource):
    @operation(
        "Queue a URL",
        "ANY /{app}/queue/{queue}",
        "ANY /{app}/queue/{queue}/{url:path}",
        takes=None,
        statuses=(202,),
        headers={name: f"Must be {rule.wanted}." for name, rule in _HEADERS.rules.items()},
    )
    def queue_url(self, req: ApiRequest, app: str, queue: str, url: str = "") -> Queued:
        """Queue a request of the same verb, query and body for a worker to make."""
        target = target_of(req.env, app, queue)
        given = _HEADERS.accept(
            (key.removeprefix("HTTP_").replace("_", "-").title(), value)
            for key, value in req.env.items()
            if key.startswith("HTTP_X_CYME_")
        )
        options = _send_options(given)
        # Check the queue before reading the body, which may be large.
        self._service.applications.learn_queue(app, queue)
        self._service.find.destination(app, queue)
        more = {"timeout_s": given.get("X-Cyme-Timeout"), "retries": given.get("X-Cyme-Retries")}
        request = WebhookRequest(
            method=req.method,
            url=target,
            body=read_body(req, QUEUED_BODY_BYTES_MAX),
            content_type=req.content_type,
            **{name: value for name, value in more.items() if value is not None},
        )
        task_id = self._service.tasks.send_url(app, queue, request, options, **req.call)
        req.resp.set_header("Location", path_of(app, "query", task_id, "state"))
        req.resp.set_header("X-Cyme-Task", task_id)
        return Queued(task_id, target, queue, req.method)


def target_of(env: Mapping[str, Any], app: str, queue: str) -> str:
    """Return the URL to queue through an app's queue, from the WSGI environment.

    Some clients and proxies collapse ``//`` into ``/``, and others encode the whole URL. Both forms
    are accepted, because neither is ambiguous.
    """
    path, separator, query = str(env["RAW_URI"]).partition("?")
    if not separator and env["QUERY_STRING"]:
        separator = "?"
        query = env["QUERY_STRING"]
    url = "".join(path.split("/", _SEGMENTS_BEFORE)[_SEGMENTS_BEFORE:])
    url = _with_scheme(url, f"/{app}/queue/{quote(queue, safe='')}/") + separator + query
    if not url.isascii():
        url = quote(url.encode("latin-1"), safe=_URL_KEPT)
    try:
        parts = urlsplit(url)
        host = parts.hostname
        _ = parts.port
    except ValueError:
        host = None
    if not host:
        raise InvalidRequest.of("url", "has no host, or its port is not a number up to 65535")
    return url


def _with_scheme(url: str, path: str) -> str:
    encoded = url.lower().partition("%3a")[0]
    if encoded in {"http", "https"}:
        url = quote(unquote_to_bytes(url.encode("latin-1")), safe=_URL_SAFE)
    scheme, _, rest = url.partition(":")
    if scheme.lower() not in {"http", "https"}:
        remedy = Remedy("queue-url", name=path)
        detail = f"must begin with http:// or https://, as {remedy}"
        raise InvalidRequest.of("url", detail).suggesting(remedy)
    if rest.startswith("/") and not rest.startswith("//"):
        rest = "/" + rest
    return f"{scheme}:{rest}"


def _send_options(given: Mapping[str, Any]) -> SendOptions:
    countdown_s = given.get("X-Cyme-Countdown")
    eta = given.get("X-Cyme-Eta")
    if countdown_s is not None and eta is not None:
        raise InvalidRequest.of(
            "X-Cyme-Eta", "cannot be combined with X-Cyme-Countdown; send only one of them"
        )
    expires = given.get("X-Cyme-Expires")
    return SendOptions(
        countdown_s=countdown_s,
        eta=_in_utc("X-Cyme-Eta", eta) if eta is not None else None,
        expires_s=None if isinstance(expires, datetime) else expires,
        expires_at=_in_utc("X-Cyme-Expires", expires) if isinstance(expires, datetime) else None,
        priority=given.get("X-Cyme-Priority"),
    )


def _in_utc(header: str, moment: datetime) -> datetime:
    """Convert a time to UTC. Refuse a time that would overflow in a worker's time zone."""
    try:
        in_utc = moment.astimezone(UTC)
        _ = in_utc - _DAY, in_utc + _DAY
    except OverflowError:
        raise InvalidRequest.of(header, "is too far in the future") from None
    return in_utc
