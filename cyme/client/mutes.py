"""Findings and alerts that an operator accepts for a time."""

from __future__ import annotations

from cyme.client.calls import Calls
from cyme.client.messages import path_of
from cyme.client.replies.health import MuteInfo, NewMuteInfo

_PATH = ("cluster", "mutes")


class Mutes:
    """The mutes of a cluster. ``add`` and ``delete`` need the role operator."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def all(self) -> list[MuteInfo]:
        """Return the mutes that have not ended."""
        return self._calls.read_all(MuteInfo, "GET", path_of(*_PATH))

    def add(
        self,
        cause: str,
        subject: str = "",
        *,
        app: str | None = None,
        for_s: float = 3600.0,
        note: str = "",
    ) -> NewMuteInfo:
        """Mute a cause or a kind of alert. Without a subject or an app, it covers all of them."""
        texts = {"subject": subject, "app": app, "note": note}
        given = {name: text for name, text in texts.items() if text}  # the API refuses empty ones
        return self._calls.read(
            NewMuteInfo, "POST", path_of(*_PATH), members={"cause": cause, "until": for_s, **given}
        )

    def delete(self, mute_id: str) -> None:
        """End the mute that has this ``id``."""
        self._calls.ask("DELETE", path_of(*_PATH, mute_id))
