"""The URLs that the alerts of a cluster are sent to."""

from __future__ import annotations

from cyme.client.calls import Calls
from cyme.client.messages import path_of
from cyme.client.replies.health import AlertTargetInfo, AlertTestInfo

_PATH = ("cluster", "alert-targets")


class AlertTargets:
    """The alert targets of a cluster. ``set`` and ``delete`` need the role admin."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def all(self) -> list[AlertTargetInfo]:
        """Return the targets. Only the ``origin`` of each URL is shown."""
        return self._calls.read_all(AlertTargetInfo, "GET", path_of(*_PATH))

    def set(self, name: str, url: str, *, format: str | None = None) -> AlertTargetInfo:  # noqa: A002 - as in the API
        """Create or change a target on all branches. Without ``format``, it keeps its own."""
        members = {"url": url, "format": format} if format else {"url": url}
        return self._calls.read(AlertTargetInfo, "PUT", path_of(*_PATH, name), members=members)

    def delete(self, name: str) -> None:
        """Delete a target on all branches."""
        self._calls.ask("DELETE", path_of(*_PATH, name))

    def test(self, name: str) -> AlertTestInfo:
        """Send a test, and return the answer of the target: ``ok``, ``status`` and ``text``."""
        return self._calls.read(
            AlertTestInfo, "POST", path_of(*_PATH, name, "test"), is_idempotent=False
        )
