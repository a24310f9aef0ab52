"""What is asked. The routes and the screens come from the code, so a new one joins by itself."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any
from unittest.mock import MagicMock

from benchmarks.run import ROOT
from benchmarks.sizes.fleet import QUEUE, RARE
from cyme.api.flower.site import FlowerSite
from cyme.models.names import WATCHED_APP

#: A route with one of these parameters would follow or wait.
_AT_ONCE = {"follow": "follow=0", "timeout": "timeout=0.1"}
#: Each route with ``q`` also searches for one task, for nearly all, and for none.
_SEARCHES = ("q=c77@example.com", "q=parcel", "q=nowhere")

#: The queries of the routes that need one, or that do other work with one.
QUERIES = {
    "/cluster/period/": ["since=3600"],
    "/cluster/performance/task/": [f"name={RARE}"],
    "/cluster/tasks/": ["", "limit=500", "sort=-runtime_s", "state=FAILURE"],
    "/cluster/why/": ["", f"subject={QUEUE}"],
    "/{app}/verdict/": ["release=live"],
    "/{app}/wanted/": [f"queue={QUEUE}"],
    "/api/tasks": ["", "limit=100", "limit=100&search=c77@", "limit=100&sort_by=name"],
    "/api/workers": ["", "refresh=1", "status=1"],
    "/workers": ["json=1"],
}

COMMANDS = (
    *("status", "why", "review", "rank"),
    *(f"get {each}" for each in ("tasks", "failures", "workflows", "workers", "queues", "groups")),
    "describe task {task}",
    "describe queue {queue} -a {app}",
    "peek {queue} --all -a {app}",
    "get tasks --state FAILURE --since 1d -o csv",
    "retry --state FAILURE --since 1d --dry-run",
    f"cancel --name {RARE} --dry-run",
)

_DETAILS = (
    *("apps/{app}", "workers/{node}", "queues/{app}/{queue}", f"performance/{RARE}"),
    *("tasks/{app}/{task}", "tasks/{app}/{member}/workflow"),
)


def filled(template: str, **known: str) -> str:
    """Fill the places of a question. One that nothing else fits gets the name of a queue."""
    usual = {"app": WATCHED_APP, "node": "celery@live-0", "number": "1", "digest": "0" * 64}
    return template.format_map(defaultdict(lambda: QUEUE, usual | known))


def routes(description: Mapping[str, Any]) -> Iterator[str]:
    """Yield the routes of ``/openapi.json`` that only read."""
    for path, verbs in description["paths"].items():
        get = verbs.get("get")
        if get is None or get["summary"] == verbs.get("delete", {}).get("summary"):
            continue  # a route that does the same for each verb sends a task
        names = {each.get("$ref", "").rpartition(".")[2] for each in get.get("parameters", ())}
        at_once = [query for name, query in _AT_ONCE.items() if name in names]
        searches = _SEARCHES if "q" in names else ()
        # A workflow is found by any of its tasks.
        template = path.replace("workflows/{task}", "workflows/{member}")
        for query in (*QUERIES.get(path, [""]), *searches):
            yield _with_query(template, query, *at_once)


def flower_routes() -> Iterator[str]:
    """Yield the routes of Flower that only read."""
    for route in FlowerSite(MagicMock()).routes(MagicMock(), MagicMock()):
        if "get" in route.operations:
            for query in QUERIES.get(route.template, [""]):
                yield _with_query(route.template, query)


def screens() -> list[str]:
    table = (ROOT / "cyme/admin/js/screens.js").read_text()
    names = re.findall(r'^ +(?:screen|things)\("([\w-]+)"', table, re.MULTILINE)
    return [f"/admin/{each}" for each in (*names, *_DETAILS)]


def _with_query(path: str, *parts: str) -> str:
    query = "&".join(filter(None, parts))
    return f"{path}?{query}" if query else path
