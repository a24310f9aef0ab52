"""Refuses the requests that would harm the workers of ``cyme watch``, or would not reach them.

The watched app has the workers' queues, and need not have their code or declarations. An instance
of it would discard their tasks. A queued URL would declare a queue in the wrong way.
"""

from __future__ import annotations

from typing import Any

import falcon

from cyme.api.operations import ApiRequest
from cyme.base.text.words import listed
from cyme.errors import Conflict
from cyme.models.releases import PLATFORM_ADVICE
from cyme.watching.watch.loop import Watching

#: These create nothing, except that any method queues a URL.
_HARMLESS = frozenset({"GET", "HEAD", "DELETE"})
_CHANGEABLE = frozenset({"", "limits", "query", "queues", "schedules", "tasks"})


class WatchedAppGuard:
    """Middleware that lets a caller change only what the watched app can have."""

    def __init__(self, watching: Watching) -> None:
        self._watching = watching

    def process_resource(
        self, req: ApiRequest, resp: falcon.Response, resource: object, params: dict[str, Any]
    ) -> None:
        app = params.get("app")
        if app is None or not self._watching.only_watches(app):
            return
        template = req.uri_template or ""
        segments = [each for each in template.split("/") if each != "!"]
        noun = next(iter(segments[2:]), "")
        if noun in {"releases", "rollback"} and req.method not in _HARMLESS:
            raise Conflict(
                f"Cyme only watches the workers of {app!r}. {PLATFORM_ADVICE} 'cyme wait release "
                f"NAME -a {app}' judges a rollout of attached workers."
            )
        if noun == "limits" and req.method not in _HARMLESS and not template.endswith("/resume"):
            self._watching.check_can_limit(app)
        if app != self._watching.app and noun == "scaling" and req.method not in _HARMLESS:
            raise Conflict(
                f"Cyme only watches the workers of {app!r}, and lacks their code. So the instances "
                "of a scaling policy would discard their tasks. Let the platform scale by "
                f"GET /{app}/wanted, or give the app its celery_app first."
            )
        if app != self._watching.app:
            return  # a caller may move an announced app to instances, step by step
        if noun == "queue" or not (req.method in _HARMLESS or noun in _CHANGEABLE):
            workers = listed(self._watching.nodes(app)) or "the workers"
            raise Conflict(
                f"Cyme only watches {workers}. So the app "
                f"{app!r} cannot run instances or queued URLs. "
                "Create an app with celery_app for that, or use 'cyme adopt'."
            )
