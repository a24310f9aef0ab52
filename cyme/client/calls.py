"""Makes requests with a deadline, retries them if that is safe, and parses the answers."""

from __future__ import annotations

import json
import logging
import math
import time
from collections.abc import Callable, Mapping
from typing import Any

from cyme.client.errors import (
    BadReply,
    ClientError,
    ConnectionFailed,
    NotFound,
    Unavailable,
    error_of,
)
from cyme.client.info import Info, InfoT, plain
from cyme.client.messages import Deadline, Opened, Reply, Request, Transport, query_of
from cyme.errors import AWAIT_LOAD, REPEAT

logger = logging.getLogger(__name__)

DEFAULT_REQUEST_TIMEOUT_S = 30.0
RETRIES = 2

#: A page that lacks a slow branch is asked for again this many times.
PAGE_REPEATS = 3
#: A branch gives up on an application that has not loaded after this many seconds.
LOAD_TIMEOUT_S = 600.0
#: The pause between two requests that wait for a load, in seconds. The branch waits for it too.
LOAD_PAUSE_S = 0.1

#: The first retry delay in seconds, if the branch names none. It doubles with each attempt.
PAUSE_S_FIRST = 0.1
PAUSE_S_MAX = 5.0

_READS = frozenset({"GET", "HEAD"})
_IDEMPOTENT = frozenset({"GET", "HEAD", "PUT", "DELETE", "OPTIONS"})
_OK_MIN = 200
_OK_END = 300


class Calls:
    """Makes requests to a cluster through a transport.

    Args:
        transport: Carries the requests.
        retries: How many times to retry a call that is safe to repeat.
        retry_after_s_max: If a branch asks for a longer wait than this, the call raises its error.
        load_timeout_s: For this long, a call begins anew if its application is still loading.
        on_loading: Called once when a call waits for that.
        on_partial: Called with the branches that an answer lacks, because they were too slow.
    """

    def __init__(
        self,
        transport: Transport,
        *,
        timeout_s: float = DEFAULT_REQUEST_TIMEOUT_S,
        retries: int = RETRIES,
        retry_after_s_max: float = math.inf,
        load_timeout_s: float = 0.0,
        on_loading: Callable[[], None] = lambda: None,
        on_partial: Callable[[list[str]], None] | None = None,
    ) -> None:
        self._on_partial = on_partial
        self.transport = transport
        self.timeout_s = timeout_s
        self._retries = retries
        self._retry_after_s_max = retry_after_s_max
        self._load_timeout_s = load_timeout_s
        self._on_loading = on_loading

    def ask(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, Any] | None = None,
        members: Mapping[str, Any] | None = None,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float | None = None,
        is_idempotent: bool | None = None,
    ) -> Reply:
        """Make a request and return the answer; raise an error unless it is successful.

        Args:
            query: Parameters for the query; None is left out.
            members: Parameters for a JSON body.
            body: A raw body, instead of ``members``.
            is_idempotent: Whether the request may be retried; None decides by the verb. A
                conditional write may not be retried, because its condition would fail the second
                time.
        """
        fields = dict(headers or {})
        if members is not None:
            body = _body_of(members)
            fields["Content-Type"] = "application/json"
        if is_idempotent is None:
            is_idempotent = method in _IDEMPOTENT and not _is_conditional(fields)
        # A caller that sets its own timeout expects a slow answer.
        is_quick = method in _READS and timeout_s is None
        request = Request(
            method, path, query_of(query or {}), fields, body, is_idempotent, is_quick
        )
        return self._reported(self._until_loaded(request, timeout_s or self.timeout_s))

    def page(self, path: str, query: Mapping[str, Any], slow: set[str] | None = None) -> Reply:
        """Get a page of a list, and ask again while it lacks a branch that was too slow.

        Args:
            slow: The branches that earlier pages have lacked in spite of that. It is updated.
        """
        slow = set() if slow is None else slow
        request = Request("GET", path, query_of(query), {}, is_idempotent=True, is_quick=True)
        reply = self._until_loaded(request, self.timeout_s)
        for _ in range(PAGE_REPEATS):
            if slow.issuperset(_missing_in(reply)):
                break
            reply = self._until_loaded(request, self.timeout_s)
        slow.update(_missing_in(reply))
        return self._reported(reply)

    def check_whole(self, slow: set[str]) -> None:
        """Raise ``Unavailable`` if a list lacks branches, and no ``on_partial`` has learnt it."""
        if slow and self._on_partial is None:
            names = ", ".join(sorted(slow))
            raise Unavailable(f"The list is not whole, because {names} did not answer in time.")

    def _reported(self, reply: Reply) -> Reply:
        if self._on_partial is not None and (missing := _missing_in(reply)):
            self._on_partial(missing)
        return reply

    def value(self, method: str, path: str, **options: Any) -> Any:
        """Make a request like ``ask``, and return the parsed JSON of the answer."""
        return value_of(self.ask(method, path, **options))

    def info(self, method: str, path: str, **options: Any) -> Info:
        """Make a request like ``ask``, and return the JSON object of the answer."""
        return Info(object_of(self.ask(method, path, **options)))

    def infos(self, method: str, path: str, **options: Any) -> list[Info]:
        """Make a request like ``ask``, and return the answer's list of JSON objects."""
        return [Info(each) for each in list_of(self.ask(method, path, **options))]

    def read(self, shape: type[InfoT], method: str, path: str, **options: Any) -> InfoT:
        """Do the same as ``info``, with a class that declares the fields."""
        return shape(object_of(self.ask(method, path, **options)))

    def read_all(self, shape: type[InfoT], method: str, path: str, **options: Any) -> list[InfoT]:
        """Do the same as ``infos``, with a class that declares the fields."""
        return [shape(each) for each in list_of(self.ask(method, path, **options))]

    def open(
        self,
        path: str,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float | None = None,
    ) -> Opened:
        """Make a GET request whose answer is streamed."""
        request = Request(
            "GET", path, query_of(query or {}), headers or {}, is_idempotent=True, is_quick=True
        )
        deadline = Deadline(timeout_s or self.timeout_s)
        opened = self.transport.open(request, deadline)
        if _OK_MIN <= opened.status < _OK_END:
            return opened
        try:
            body = _rest_of(opened, deadline)
        finally:
            opened.close()
        raise error_of(opened.status, opened.headers, body, request=str(request), url=opened.url)

    def _until_loaded(self, request: Request, timeout_s: float) -> Reply:
        until = time.monotonic() + self._load_timeout_s
        is_first = True
        while True:
            try:
                return self._until_answered(request, Deadline(timeout_s))
            except ClientError as exc:
                if not exc.suggests(AWAIT_LOAD) or time.monotonic() >= until:
                    raise
            if is_first:
                self._on_loading()
            is_first = False
            time.sleep(LOAD_PAUSE_S)

    def _until_answered(self, request: Request, deadline: Deadline) -> Reply:
        pause_s = PAUSE_S_FIRST
        was_sent = False
        for attempt in range(self._retries + 1):
            try:
                return self._once(request, deadline)
            except (ConnectionFailed, Unavailable) as exc:
                if isinstance(exc, ConnectionFailed):
                    may_repeat = request.is_idempotent or not exc.was_sent
                    was_sent = was_sent or exc.was_sent
                    wait_s = pause_s
                else:
                    wait_s = math.inf if exc.retry_after_s is None else exc.retry_after_s
                    is_safe = request.is_idempotent or exc.suggests(REPEAT)
                    may_repeat = is_safe and wait_s <= self._retry_after_s_max
                    # The deadline could end before the load, and the request still take effect.
                    may_repeat &= not exc.suggests(AWAIT_LOAD)
                left_s = math.inf if deadline.timeout_s is None else deadline.left_s() or 0.0
                if not may_repeat or attempt == self._retries or wait_s >= left_s:
                    raise
            except NotFound:
                if request.method == "DELETE" and was_sent:
                    # An earlier attempt deleted it; only its answer was lost.
                    return Reply(200, {}, b'{"ok": "ok"}', self.transport.url)
                raise
            logger.info("%s: retrying in %.1f s", request, wait_s)
            time.sleep(wait_s)
            pause_s = min(pause_s * 2, PAUSE_S_MAX)
        raise AssertionError("the last attempt returns or raises")

    def _once(self, request: Request, deadline: Deadline) -> Reply:
        begun = time.monotonic()
        try:
            reply = self.transport.send(request, deadline)
        except ClientError as exc:
            logger.info("%s: %s", request, exc.detail)
            raise
        took_s = time.monotonic() - begun
        logger.debug("%s: %d from %s after %.3f s", request, reply.status, reply.url, took_s)
        if _OK_MIN <= reply.status < _OK_END:
            return reply
        raise error_of(reply.status, reply.headers, reply.body, request=str(request), url=reply.url)


def _missing_in(reply: Reply) -> list[str]:
    missing = reply.headers.get("cyme-missing-branches")
    return missing.split(", ") if missing else []


def value_of(reply: Reply) -> Any:
    """Return the parsed JSON of an answer."""
    try:
        return json.loads(reply.body)
    except (ValueError, RecursionError) as exc:
        raise _no_branch(reply, "something that is not JSON") from exc


def object_of(reply: Reply) -> Mapping[str, Any]:
    """Return the JSON object that a branch answered with."""
    value = value_of(reply)
    if not isinstance(value, dict):
        raise _no_branch(reply, "something that is not a JSON object")
    return value


def list_of(reply: Reply) -> list[Any]:
    """Return the JSON list that a branch answered with."""
    value = value_of(reply)
    if not isinstance(value, list):
        raise _no_branch(reply, "something that is not a JSON list")
    return value


def _no_branch(reply: Reply, description: str) -> BadReply:
    detail = f"{reply.url} answered with {description}. Is it the URL of Cyme?"
    return BadReply(detail, status=reply.status, url=reply.url)


def _body_of(members: Mapping[str, Any]) -> bytes:
    # Only ``until`` may be a datetime. A task would receive one in its arguments as a string.
    body = plain(members)
    if hasattr(body.get("until"), "isoformat"):
        body["until"] = body["until"].isoformat()
    return json.dumps(body).encode()


def _is_conditional(headers: Mapping[str, str]) -> bool:
    return any(name.lower() in {"if-match", "if-none-match"} for name in headers)


def _rest_of(opened: Opened, deadline: Deadline) -> bytes:
    """Return the body of an error answer, or as much of it as arrives."""
    parts = []
    try:
        while part := opened.read(deadline.at_most_s(deadline.timeout_s or 0.0)):
            parts.append(part)
    except ClientError:
        pass
    return b"".join(parts)
