"""Refuses the changes that a second watch would lose when it takes over from the first.

Only the operations that are listed here are open, so a new one is closed until it is added.
"""

from __future__ import annotations

from typing import Any, Final

import falcon

from cyme.api.operations import ApiRequest
from cyme.errors import Unavailable

_READS: Final = frozenset({"GET", "HEAD"})

#: The beginnings of the qualified names of the responders that are open.
_OPEN: Final = (
    # The second watch passes these changes on itself.
    "TokensResource.",
    # The broker has a copy of these.
    "LimitsResource.",
    "QueuesResource.pause_queue",
    "QueuesResource.resume_queue",
    "SchedulesResource.pause",
    "SchedulesResource.resume",
    # These act on tasks and workers.
    "Flower",
    "QueuesResource.purge_queue",
    "RunningWorkersResource.control_watched",
    "SchedulesResource.run_now",
    "TaskActionsResource.",
    "WorkflowsResource.",
    # These store nothing.
    "AlertTargetsResource.test_alert_target",
    "ComparisonsResource.",
    "DryRunsResource.",
    "LoginResource.",
    "OutcomesResource.",
    "WaitingTasksResource.",
)


class SecondWatchGuard:
    """Middleware that answers any other change with 503, so that the caller can repeat it."""

    def process_resource(
        self, req: ApiRequest, resp: falcon.Response, resource: object, params: dict[str, Any]
    ) -> None:
        responder = getattr(resource, f"on_{req.method.lower()}", None)
        if responder is None or req.method in _READS:
            return
        if not responder.__qualname__.startswith(_OPEN):
            raise Unavailable(
                "This watch waits to take over from another one, and would lose this change then. "
                "Ask the other watch, or try again when it has ended."
            )
