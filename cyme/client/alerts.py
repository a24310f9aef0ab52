"""The URLs that the alerts of a cluster are sent to."""

from __future__ import annotations

from cyme.client.calls import Calls
from cyme.client.info import Info
from cyme.client.messages import path_of

_PATH = ("cluster", "alert-targets")


class AlertTargets:
    """The alert targets of a cluster. ``set`` and ``delete`` need the role admin."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def all(self) -> list[Info]:
        """Return the targets. Only the ``origin`` of each URL is shown."""
        return self._calls.infos("GET", path_of(*_PATH))

    def set(self, name: str, url: str, *, format: str = "auto") -> Info:  # noqa: A002 - as in the API
        """Create or replace a target on all branches."""
        return self._calls.info(
            "PUT", path_of(*_PATH, name), members={"url": url, "format": format}
        )

    def delete(self, name: str) -> None:
        """Delete a target on all branches."""
        self._calls.ask("DELETE", path_of(*_PATH, name))

    def test(self, name: str) -> Info:
        """Send a test, and return the answer of the target: ``ok``, ``status`` and ``text``."""
        return self._calls.info("POST", path_of(*_PATH, name, "test"), is_idempotent=False)
