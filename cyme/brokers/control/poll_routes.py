"""Remembers how a poll reaches the workers of this branch alone.

``cyme.inside.worker.direct_polls`` has the reason. Laws:

* a poll is a broadcast unless each of its workers has named a route in its last answer, so a route
  that has gone stale costs one answer;
* a poll of another branch's workers is always a broadcast, since their silence allows a takeover.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from cyme.brokers.answers import route_in

#: So many routes fit into the header of a message. Those of the workers polled last are kept.
ROUTES_MAX: Final = 400


class PollRoutes:
    def __init__(self, branch: str) -> None:
        self._branch = branch
        self._routes: dict[str, str] = {}

    def take(self, nodes: Collection[str]) -> frozenset[str]:
        """Return the routes for one poll of some workers; none if it must be a broadcast."""
        routes = frozenset(self._routes.pop(node, "") for node in nodes)
        return frozenset() if "" in routes else routes

    def learn(self, answers: Mapping[str, object]) -> None:
        for node, answer in answers.items():
            if node.rpartition("@")[2] == self._branch:
                self._routes[node] = route_in(answer)
        for node in list(self._routes)[:-ROUTES_MAX]:
            del self._routes[node]
