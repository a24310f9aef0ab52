"""The middleware that applies the table to a request."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

import falcon

from cyme.api.operations import ApiRequest
from cyme.api.scopes.checks import Scoped, refusal
from cyme.api.scopes.table import OPEN, OnWatch, Open
from cyme.api.service.service import Service
from cyme.errors import Forbidden, Unavailable
from cyme.models.access import Role

_READS: Final = frozenset({"GET", "HEAD"})
_CLOSED: Final = Open(None)


class AppScopeGuard:
    def __init__(self, service: Service) -> None:
        self._service = service

    def process_resource(
        self, req: ApiRequest, resp: falcon.Response, resource: object, params: dict[str, Any]
    ) -> None:
        """Refuse a closed operation before its body is read, or else set ``req.confine``."""
        caller = getattr(req, "caller", None)  # a public route has none
        if caller is None or (app := caller.app) is None:
            return
        responder = _responder_of(req, resource)
        if params.get("app", app) != app:
            raise refusal(caller, "use another app")
        if (rule := _row_of(responder).rule) is None:
            summary = getattr(getattr(responder, "operation", None), "summary", "do this")
            raise refusal(caller, summary[0].lower() + summary[1:])

        def confine(respond: Callable[[], object], names: Mapping[str, str]) -> object:
            scoped = Scoped(self._service, req, app, names)
            for check in rule.checks:
                check(scoped)
            return rule.narrow(scoped, respond())

        req.confine = confine


class WatchUserGuard:
    """Keeps the users of a watch to the workers that it watches. An administrator is exempt.

    An operator's token may create an app and an instance, which starts a process on the watch's
    machine. A user may not.
    """

    def process_resource(
        self, req: ApiRequest, resp: falcon.Response, resource: object, params: dict[str, Any]
    ) -> None:
        caller = getattr(req, "caller", None)  # a public route has none
        if caller is None or not caller.is_user or caller.role is Role.ADMIN:
            return
        if _is_closed_change(req, resource, OnWatch.USER):
            raise Forbidden(
                f"{caller.name!r} has no token, and may only act on the tasks, queues and workers "
                "that Cyme watches. Use a token to change apps, instances and branches."
            )


class SecondWatchGuard:
    """Answers a change that a second watch would lose with 503, so that the caller repeats it."""

    def process_resource(
        self, req: ApiRequest, resp: falcon.Response, resource: object, params: dict[str, Any]
    ) -> None:
        if _is_closed_change(req, resource, OnWatch.SECOND):
            raise Unavailable(
                "This watch waits to take over from another one, and would lose this change then. "
                "Ask the other watch, or try again when it has ended."
            )


def _is_closed_change(req: ApiRequest, resource: object, needed: OnWatch) -> bool:
    responder = _responder_of(req, resource)
    if responder is None or req.method in _READS:
        return False
    return needed not in _row_of(responder).on_watch


def _responder_of(req: ApiRequest, resource: object) -> object | None:
    return getattr(resource, f"on_{req.method.lower()}", None)


def _row_of(responder: object | None) -> Open:
    return OPEN.get(getattr(responder, "__qualname__", ""), _CLOSED)
