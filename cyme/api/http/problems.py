"""Errors as HTTP answers: one table from the classes of ``cyme.errors`` to RFC 9457 problems.

A problem's ``type`` is a stable URN. Its ``title`` names the kind of error, and its ``detail``
describes this occurrence and the remedy. A traceback never reaches a client: an unexpected error is
logged under an id, and the client receives that id.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

import msgspec

from cyme import errors
from cyme.errors import Remedy

MEDIA_TYPE = "application/problem+json"
TYPE_PREFIX = "urn:cyme:problem:"

#: The challenge for a client with a missing or unknown token.
CHALLENGE = 'Bearer realm="cyme", Basic realm="cyme"'

#: The challenge for a browser. Basic would make it open its own prompt over the page.
CHALLENGE_OF_BROWSERS = 'Bearer realm="cyme"'

#: The challenge of a branch with passwords. A browser prompts only if Basic is alone in the header.
CHALLENGE_OF_USERS = 'Basic realm="cyme", charset="UTF-8"'


class Refusal(errors.CymeError):
    """An error at the HTTP level, independent of the requested resource."""

    def __init__(self, status: int, detail: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(detail)
        self.status = status
        self.headers = dict(headers or {})


class StillWaiting(errors.DeadlineExceeded):
    """The task is not done yet."""

    def __init__(self, task_id: str, state: str, waited_s: float) -> None:
        super().__init__(
            f"The task is {state} after {waited_s:g} s. Repeat the request, or add ?timeout= to "
            "wait longer."
        )
        self.task_id = task_id
        self.state = state


class ParameterProblem(msgspec.Struct, frozen=True):
    """One parameter that was not accepted."""

    parameter: str
    detail: str


class Problem(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An error in the format of RFC 9457.

    ``errors`` lists the rejected parameters, and ``remedies`` the steps that ``detail`` suggests.
    ``id`` identifies an internal error in the branch's log. ``uuid`` and ``state`` describe the
    task that the request waited for.
    """

    type: str
    title: str
    status: int
    detail: str
    errors: tuple[ParameterProblem, ...] = ()
    remedies: tuple[Remedy, ...] = ()
    id: str | None = None
    uuid: str | None = None
    state: str | None = None


#: Status, the end of the type, and title.
_Kind = tuple[int, str, str]

_KINDS: Mapping[type[errors.CymeError], _Kind] = {
    errors.InvalidRequest: (400, "invalid-request", "Invalid parameters"),
    errors.NotAuthenticated: (401, "not-authenticated", "A token is needed"),
    errors.Forbidden: (403, "forbidden", "Not permitted"),
    errors.NotFound: (404, "not-found", "Not found"),
    errors.Conflict: (409, "conflict", "Conflict with the current state"),
    errors.PreconditionFailed: (412, "precondition-failed", "The resource has changed"),
    errors.TooLarge: (413, "too-large", "A limit is exceeded"),
    errors.Misdirected: (421, "misdirected", "This host is not served here"),
    errors.CymeError: (500, "internal-error", "Internal error of the branch"),
    errors.NotSupported: (501, "not-supported", "Not supported"),
    errors.BrokerRefused: (502, "broker-refused", "The broker refused"),
    errors.ProtocolError: (502, "protocol-error", "Invalid answer from another branch"),
    errors.Unavailable: (503, "unavailable", "Temporarily unavailable"),
    errors.OwnerUnreachable: (503, "owner-unreachable", "The owner cannot be reached"),
    errors.NotOwner: (503, "owner-changing", "The owner is changing"),
    errors.BrokerUnavailable: (503, "broker-unavailable", "The broker does not answer"),
    errors.StorageUnavailable: (503, "storage-unavailable", "The database cannot be written"),
    errors.Overloaded: (503, "overloaded", "The branch is overloaded"),
    errors.WorkerStartFailed: (503, "worker-start-failed", "The worker did not start"),
    errors.DeadlineExceeded: (504, "deadline-exceeded", "The request timed out"),
    errors.StorageFull: (507, "storage-full", "There is no room left"),
}

_RETRY_AFTER_S_DEFAULT = 1.0
_RETRYABLE = frozenset({502, 503, 504, 507})


def problem_of(error: errors.CymeError) -> tuple[Problem, dict[str, str]]:
    """Return the problem that answers an error, and the headers that go with it."""
    if isinstance(error, Refusal):
        phrase = HTTPStatus(error.status).phrase
        slug = phrase.lower().replace(" ", "-").replace("'", "")
        return _problem((error.status, slug, phrase), error.detail), error.headers
    kind = next(_KINDS[cls] for cls in type(error).__mro__ if cls in _KINDS)
    more: dict[str, Any] = {}
    if isinstance(error, errors.InvalidRequest):
        more["errors"] = tuple(
            ParameterProblem(each.parameter, each.detail) for each in error.faults
        )
    elif isinstance(error, StillWaiting):
        more = {"uuid": error.task_id, "state": error.state}
    return _problem(kind, error.detail, remedies=error.remedies, **more), _headers_of(
        error, kind[0]
    )


def internal_problem(incident: str) -> Problem:
    """Return the problem for an internal error that is logged under the id ``incident``."""
    detail = f"This is an internal error of Cyme. Its log has the details under the id {incident}."
    return _problem(_KINDS[errors.CymeError], detail, id=incident)


def _problem(kind: _Kind, detail: str, **more: Any) -> Problem:
    status, slug, title = kind
    return Problem(type=TYPE_PREFIX + slug, title=title, status=status, detail=detail, **more)


def _headers_of(error: errors.CymeError, status: int) -> dict[str, str]:
    if isinstance(error, errors.NotAuthenticated):
        return {"WWW-Authenticate": CHALLENGE}
    if status not in _RETRYABLE or isinstance(error, errors.BrokerRefused):
        return {}
    retry_after_s = getattr(error, "retry_after_s", _RETRY_AFTER_S_DEFAULT)
    return {"Retry-After": str(max(1, math.ceil(retry_after_s)))}
