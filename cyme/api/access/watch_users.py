"""Keeps the users of a watch to the workers that it watches.

An operator's token may create an app and an instance, which starts a process on the watch's
machine. A user may only make the changes that are listed here, so a new route is closed until it is
added. An administrator is exempt.
"""

from __future__ import annotations

from typing import Any

import falcon

from cyme.api.operations import ASYNC_SEGMENT, ApiRequest
from cyme.errors import Forbidden
from cyme.models.access import Role

_READS = frozenset({"GET", "HEAD"})

#: The beginnings of the routes through which a user may make changes.
_OPEN = (
    *("/{app}/groups", "/{app}/limits", "/{app}/queues", "/{app}/schedules", "/{app}/tasks"),
    *("/cluster/tasks", "/cluster/workflows", "/cluster/unmanaged-workers", "/cluster/mutes"),
    *("/cluster/alert-targets", "/cluster/trial", "/cluster/comparison"),
    "/{app}/query",  # the reveal of a result
    "/api/",  # the routes of ``cyme flower``
)


class WatchUserGuard:
    """Middleware that refuses a user's other changes."""

    def process_resource(
        self, req: ApiRequest, resp: falcon.Response, resource: object, params: dict[str, Any]
    ) -> None:
        caller = getattr(req, "caller", None)  # a public route has none
        if caller is None or not caller.is_user or caller.role is Role.ADMIN:
            return
        template = (req.uri_template or "").replace(f"/{ASYNC_SEGMENT}", "")
        if req.method not in _READS and not template.startswith(_OPEN):
            raise Forbidden(
                f"{caller.name!r} has no token, and may only act on the tasks, queues and workers "
                "that Cyme watches. Use a token to change apps, instances and branches."
            )
