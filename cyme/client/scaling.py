"""Scaling by waiting time: the policy of an app, and the number of workers that it needs."""

from __future__ import annotations

from datetime import datetime
from typing import TypedDict, Unpack

from cyme.client.calls import Calls
from cyme.client.errors import NotFound
from cyme.client.info import Info
from cyme.client.messages import path_of


class ScalingChanges(TypedDict, total=False):
    """The parameters of a scaling policy. A duration is in seconds, or a text such as ``5m``."""

    wait_under: float | str | None
    min: int | None
    max: int | None
    max_concurrency: int | None
    calm: float | str | None
    until: float | str | datetime | None


class Scaling:
    """The scaling of one app."""

    def __init__(self, calls: Calls, app: str) -> None:
        self._calls = calls
        self._app = app

    def get(self) -> Info | None:
        """Return the policy, or None if the app has none."""
        try:
            return self._calls.info("GET", path_of(self._app, "scaling"))
        except NotFound:
            self._calls.ask("GET", path_of(self._app))  # raises if it is the app that is missing
            return None

    def set(self, **changes: Unpack[ScalingChanges]) -> Info:
        """Set or change the policy, and return it. A first policy needs ``max``.

        A parameter that is left out keeps its value, and None resets it. With ``until``, a moment
        or a duration from now, the earlier policy returns at that time.
        """
        return self._calls.info("PUT", path_of(self._app, "scaling"), members=changes)

    def delete(self) -> None:
        """End the scaling. The instances that the scaler added stay, as ordinary instances."""
        self._calls.ask("DELETE", path_of(self._app, "scaling"))

    def wanted(self, *, queue: str | None = None, wait_under: float | str | None = None) -> Info:
        """Return how many workers are ``wanted``, and the figures behind that number.

        ``wait_under`` applies only if the app has no policy.
        """
        query = {"queue": queue, "wait_under": wait_under}
        return self._calls.info("GET", path_of(self._app, "wanted"), query=query)

    def __repr__(self) -> str:
        return f"<Scaling of {path_of(self._app)}>"
