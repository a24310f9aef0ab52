"""Scaling by waiting time: the policies of an app and its groups, and the workers that it needs."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import TypedDict, Unpack

from cyme.client.calls import Calls
from cyme.client.errors import NotFound
from cyme.client.messages import path_of
from cyme.client.replies.apps import ScalingInfo, WantedInfo


class ScalingChanges(TypedDict, total=False):
    """The parameters of a scaling policy. A duration is in seconds, or a text such as ``5m``."""

    wait_under: float | str | None
    min: int | None
    max: int | None
    max_concurrency: int | None
    calm: float | str | None
    until: float | str | datetime | None


class GroupScaling:
    """The scaling of the workers of an app that consume from exactly some queues."""

    def __init__(self, calls: Calls, app: str, queues: str | Iterable[str]) -> None:
        self._calls = calls
        self._app = app
        names = queues if isinstance(queues, str) else ",".join(queues)
        self._path = path_of(app, "scaling", "queues", names)

    def get(self) -> ScalingInfo | None:
        """Return the policy, or None if the group has none."""
        return _policy(self._calls, self._app, self._path)

    def set(self, **changes: Unpack[ScalingChanges]) -> ScalingInfo:
        """Set or change the policy, and return it. It needs ``max`` if the app has no policy.

        A parameter that is left out keeps its value, and None takes that of the app.
        """
        return self._calls.read(ScalingInfo, "PUT", self._path, members=changes)

    def delete(self) -> None:
        """Leave the group to the app's policy. Without one, its instances become ordinary ones."""
        self._calls.ask("DELETE", self._path)

    def __repr__(self) -> str:
        return f"<GroupScaling {self._path}>"


class Scaling:
    """The scaling of one app."""

    def __init__(self, calls: Calls, app: str) -> None:
        self._calls = calls
        self._app = app

    def get(self) -> ScalingInfo | None:
        """Return the policy, or None if the app has none."""
        return _policy(self._calls, self._app, path_of(self._app, "scaling"))

    def set(self, **changes: Unpack[ScalingChanges]) -> ScalingInfo:
        """Set or change the policy, and return it. A first policy needs ``max``.

        A parameter that is left out keeps its value, and None resets it. With ``until``, a moment
        or a duration from now, the earlier policy returns at that time.
        """
        return self._calls.read(ScalingInfo, "PUT", path_of(self._app, "scaling"), members=changes)

    def delete(self, *, keep_groups: bool = False) -> None:
        """End the scaling. The instances that the scaler added stay, as ordinary instances.

        With ``keep_groups``, the groups that have their own policy continue to scale.
        """
        query = {"keep_groups": keep_groups or None}
        self._calls.ask("DELETE", path_of(self._app, "scaling"), query=query)

    def group(self, queues: str | Iterable[str]) -> GroupScaling:
        """Return the scaling of the workers that consume from exactly these queues."""
        return GroupScaling(self._calls, self._app, queues)

    def groups(self) -> list[ScalingInfo]:
        """Return the policies of the app's groups."""
        return self._calls.read_all(
            ScalingInfo, "GET", "/cluster/scaling/queues/", query={"app": self._app}
        )

    def pause(self, until: float | str | datetime | None = None) -> None:
        """Retire the scaler's instances, and add none until ``resume`` or ``until``."""
        self._calls.ask("POST", path_of(self._app, "scaling", "pause"), query={"until": until})

    def resume(self) -> None:
        """End a pause of the scaling."""
        self._calls.ask("POST", path_of(self._app, "scaling", "resume"))

    def wanted(
        self,
        *,
        queue: str | None = None,
        group: str | None = None,
        wait_under: float | str | None = None,
    ) -> WantedInfo:
        """Return how many workers are ``wanted``, and the figures behind that number.

        ``queue`` or ``group`` narrows it to some workers. ``wait_under`` applies only if the app
        has no policy.
        """
        query = {"queue": queue, "group": group, "wait_under": wait_under}
        return self._calls.read(WantedInfo, "GET", path_of(self._app, "wanted"), query=query)

    def __repr__(self) -> str:
        return f"<Scaling of {path_of(self._app)}>"


def _policy(calls: Calls, app: str, path: str) -> ScalingInfo | None:
    try:
        return calls.read(ScalingInfo, "GET", path)
    except NotFound:
        calls.ask("GET", path_of(app))  # raises if it is the app that is missing
        return None
