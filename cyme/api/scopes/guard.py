"""The middleware that applies the table to a request."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import falcon

from cyme.api.operations import ApiRequest
from cyme.api.scopes.checks import Scoped, refusal
from cyme.api.scopes.table import RULES
from cyme.api.service.service import Service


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
        responder = getattr(resource, f"on_{req.method.lower()}", None)
        if params.get("app", app) != app:
            raise refusal(caller, "use another app")
        if (rule := RULES.get(getattr(responder, "__qualname__", ""))) is None:
            summary = getattr(getattr(responder, "operation", None), "summary", "do this")
            raise refusal(caller, summary[0].lower() + summary[1:])

        def confine(respond: Callable[[], object], names: Mapping[str, str]) -> object:
            scoped = Scoped(self._service, req, app, names)
            for check in rule.checks:
                check(scoped)
            return rule.narrow(scoped, respond())

        req.confine = confine
