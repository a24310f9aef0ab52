"""The time and the memory that the tasks of each name take."""

from __future__ import annotations

from cyme.client.calls import Calls
from cyme.client.messages import path_of
from cyme.client.replies.performance import NamePerformanceInfo, RankingInfo, RegressionsInfo

_PATH = ("cluster", "performance")


class Performance:
    """The figures of task names. ``hours`` is 1, 24 or 168. A figure that is unknown is None."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def ranking(
        self, *, by: str = "time", hours: int = 24, app: str | None = None, limit: int = 50
    ) -> RankingInfo:
        """Return the ``names`` in the order of ``time``, ``cpu``, ``memory`` or ``change``."""
        query = {"by": by, "hours": hours, "app": app, "limit": limit}
        return self._calls.read(RankingInfo, "GET", path_of(*_PATH), query=query)

    def regressions(self, *, app: str | None = None) -> RegressionsInfo:
        """Return the ``regressions``: tasks that the present releases made slower or larger."""
        return self._calls.read(
            RegressionsInfo, "GET", path_of(*_PATH, "regressions"), query={"app": app}
        )

    def task(
        self, name: str, *, hours: int = 24, app: str | None = None, unmanaged: bool = False
    ) -> NamePerformanceInfo:
        """Return the figures of one name, with its steps, its histograms and its releases.

        Args:
            app: By default, the app that ran the name for the longest.
            unmanaged: Take the runs on workers that belong to no app.
        """
        query = {"name": name, "hours": hours, "app": app, "unmanaged": unmanaged or None}
        return self._calls.read(NamePerformanceInfo, "GET", path_of(*_PATH, "task"), query=query)
