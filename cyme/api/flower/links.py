"""Leads from the addresses of Flower's screens to those of the page."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote, urlencode

import falcon

from cyme.api.flower.arguments import Arguments
from cyme.api.flower.counters import EventCounters
from cyme.api.flower.metrics import FlowerCollector
from cyme.api.operations import SLASH_IN_NAME, ApiRequest, operation
from cyme.api.page.files import ROOT

_LISTS: Final = {"workers": "workers", "dashboard": "workers", "tasks": "tasks", "broker": "queues"}
#: Both lists of tasks take these from their address.
_FILTERS: Final = ("state", "worker", "name")


def redirect_of(req: ApiRequest, app: str) -> falcon.HTTPFound | None:
    """Return the redirect for a link of Flower; None for any other request.

    The target is relative, so it is right under any prefix, also one that a proxy has removed.
    """
    if req.method not in {"GET", "HEAD"}:
        return None
    match req.path.split("/")[1:]:
        case ["workers"] if Arguments(req).flag("json"):
            return None
        case [name] if name in _LISTS:
            screen = [_LISTS[name]]
        case ["worker", node]:
            screen = ["workers", node]
        case ["task", uuid]:
            screen = ["tasks", app, uuid]
        case _:
            return None
    depth = req.path.count("/") - 1 + req.env["PATH_INFO"].endswith("/")
    path = "/".join(quote(each.replace(SLASH_IN_NAME, "/"), safe="") for each in screen)
    query = _filter_of(req) if screen == ["tasks"] else ""
    return falcon.HTTPFound(f"{'../' * depth}{ROOT.lstrip('/')}/{path}/{query}")


def _filter_of(req: ApiRequest) -> str:
    given = {name: req.get_param(name) for name in _FILTERS}
    query = urlencode({name: value for name, value in given.items() if value})
    return query and f"?{query}"


class FlowerTableResource:
    """Scripts read the rows of Flower's first screen, because they need no access to its API."""

    def __init__(self, collector: FlowerCollector, counters: EventCounters) -> None:
        self._collector = collector
        self._counters = counters

    @operation("List the workers with their counts", "GET /workers", takes=None)
    def list_rows(self, req: ApiRequest) -> Mapping[str, Sequence[Mapping[str, Any]]]:
        rows: dict[str, dict[str, Any]] = {}
        for node, worker in self._collector.workers().items():
            rows[node] = {"hostname": node, "status": worker.is_online, "active": worker.active}
        totals: defaultdict[str, defaultdict[str, int]] = defaultdict(lambda: defaultdict(int))
        for (node, _), counted in self._counters.rows.items():
            total = totals[node]
            for kind, count in counted.events.items():
                total[kind] += count
        for node, row in rows.items():
            row |= {f"task-{kind}": count for kind, count in totals[node].items()}
        return {"data": list(rows.values())}
