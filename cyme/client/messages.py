"""Requests, replies and deadlines, independent of the transport."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any, Protocol
from urllib.parse import quote, urlencode

from cyme.client.errors import NotFound, Timeout

_SEGMENTS_BEFORE_URL = 4

#: The path segment that makes a write asynchronous.
ASYNC = "!"

#: The path segments after which a name may contain a slash: those for queues and tasks.
_NAMED_BY_APPLICATIONS = frozenset({"queue", "queues", "tasks"})


@dataclass(frozen=True, slots=True)
class Request:
    """A request to a branch.

    Attributes:
        headers: Header fields in addition to those that the connection needs.
        is_idempotent: Whether the request is safe to repeat.
        is_quick: Whether it is a read that a branch answers quickly. If the branch stays silent,
            the client asks another one.
    """

    method: str  # the verb
    path: str  # the path, percent-encoded, without the query
    query: str = ""  # the query, percent-encoded, without the question mark
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | None = None  # None for no body
    is_idempotent: bool = False
    is_quick: bool = False

    @property
    def target(self) -> str:
        """The path with the query."""
        return f"{self.path}?{self.query}" if self.query else self.path

    def __str__(self) -> str:
        """Return a text for errors, without the query or a queued URL, which may be secret."""
        return f"{self.method} {_without_url(self.path)}"


@dataclass(frozen=True, slots=True)
class Reply:
    """The answer of a branch."""

    status: int  # the HTTP status
    headers: Mapping[str, str]  # the header fields, their names in lower case
    body: bytes
    url: str = ""  # the branch that answered


class Deadline:
    """The time at which a wait ends."""

    def __init__(self, timeout_s: float | None) -> None:
        self.timeout_s = timeout_s
        self._at = None if timeout_s is None else time.monotonic() + timeout_s

    def left_s(self) -> float | None:
        """Return the seconds that are left, at least 0; None if there is no end."""
        return None if self._at is None else max(0.0, self._at - time.monotonic())

    def at_most_s(self, seconds: float) -> float:
        """Return ``seconds``, or what is left if that is less."""
        left_s = self.left_s()
        return seconds if left_s is None else min(seconds, left_s)

    def check(self, request: object, url: str = "") -> None:
        """Raise ``Timeout`` if there is no time left."""
        if self.left_s() == 0:
            raise Timeout(
                f"{url or 'The branch'} did not answer {request} within {self.timeout_s:g} s.",
                request=str(request),
                url=url,
            )


class Opened(Protocol):
    """An answer that is still arriving."""

    status: int  # the HTTP status
    headers: Mapping[str, str]  # the header fields, their names in lower case
    url: str  # the branch that answers

    def read(self, timeout_s: float) -> bytes:
        """Return the bytes that have arrived; at the end, return none.

        Raises:
            Timeout: Nothing arrived in time.
            ConnectionFailed: The connection broke.
        """

    def close(self) -> None:
        """Close the answer, from any thread; ``read`` stops waiting."""


class Transport(Protocol):
    """Carries requests to a branch and answers back."""

    @property
    def url(self) -> str:
        """The branch that the next request goes to."""

    def send(self, request: Request, deadline: Deadline) -> Reply:
        """Return the answer, whatever its status.

        Raises:
            ConnectionFailed: The branch cannot be reached, or the connection broke.
            Timeout: The answer did not arrive in time.
            BadReply: The answer is not HTTP.
        """

    def open(self, request: Request, deadline: Deadline) -> Opened:
        """Return the answer as soon as its headers have arrived; raises the same as ``send``."""

    def close(self) -> None:
        """Close the pooled connections."""


def _without_url(path: str) -> str:
    """Return a path without its queued URL, if it has one (``/<app>/queue/<queue>/<url>``)."""
    segments = path.split("/", _SEGMENTS_BEFORE_URL)
    queues_url = len(segments) > _SEGMENTS_BEFORE_URL and segments[2] == "queue"
    return "/".join([*segments[:_SEGMENTS_BEFORE_URL], "..."]) if queues_url else path


def path_of(*segments: str) -> str:
    """Return the path of a resource from its unquoted segments.

    Raises:
        NotFound: A segment is empty, or has a slash where names cannot have one.
    """
    for before, segment in pairwise(("", *(each for each in segments if each != ASYNC))):
        is_text = isinstance(segment, str) and segment
        if not is_text or ("/" in segment and before not in _NAMED_BY_APPLICATIONS):
            raise NotFound(
                f"{segment!r} is not valid in a path: it must be a string that is not empty and "
                "has no '/'."
            )
    return "/" + "".join(f"{quote(segment, safe='!')}/" for segment in segments)


def written_path(*segments: str, nowait: bool) -> str:
    """Return the path of a write; with ``nowait``, the path of its asynchronous form."""
    return path_of(*segments[:-1], ASYNC, segments[-1]) if nowait else path_of(*segments)


def query_of(parameters: Mapping[str, Any]) -> str:
    """Return a query of the parameters that are not None.

    True and False become words, lists are joined by commas, moments written in ISO 8601.
    """
    given = {name: as_text(value) for name, value in parameters.items() if value is not None}
    return urlencode(given, quote_via=quote)


def as_text(value: Any) -> str:
    """Return a parameter as the text of a query or a header."""
    match value:
        case bool():
            return "true" if value else "false"
        case str():
            return value
        case int() | float():
            return f"{value:.12g}" if isinstance(value, float) else str(value)
        case _ if hasattr(value, "isoformat"):
            return str(value.isoformat())
        case Iterable():
            return ",".join(as_text(each) for each in value)
        case _:
            return str(value)
