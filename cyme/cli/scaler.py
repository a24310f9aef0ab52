"""Keeps the scaler from undoing a command that stops or deletes instances."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.cli.scaling import pause_text, policies_of
from cyme.client.errors import ClientError
from cyme.client.replies.apps import ScalingInfo
from cyme.client.replies.workers import InstanceInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


def is_added(row: InstanceInfo) -> bool:
    return bool(row.scaling and row.scaling.is_added)


def is_retiring(row: InstanceInfo) -> bool:
    return bool(row.scaling and row.scaling.is_retiring)


def scaled_apps(session: CommandSession, app: str | None) -> dict[str, list[ScalingInfo]]:
    """Return the policies of each app that has some. ``app`` is None for all apps."""
    policies_by_app: dict[str, list[ScalingInfo]] = {}
    for each in policies_of(session, app):
        policies_by_app.setdefault(each.app, []).append(each)
    return policies_by_app


def pause(session: CommandSession, app: str, for_s: float | None) -> None:
    session.client.apps.of(app).scaling.pause(for_s)
    session.info(pause_text(policies_of(session, app)))


def resume(session: CommandSession, app: str) -> None:
    session.client.apps.of(app).scaling.resume()
    session.info(f"The scaling of {app} continues.")


def note_replacements(session: CommandSession, rows: Sequence[InstanceInfo]) -> None:
    """Name the apps in which the scaler may replace some stopped or deleted instances."""
    for app, policies in _of(session, (each.app for each in rows)).items():
        if not pause_text(policies):
            session.info(
                f"The scaler may add other workers to {app}; 'cyme scale {app} --pause' prevents "
                "that."
            )


def note_pauses(session: CommandSession, apps: Iterable[str]) -> None:
    """Name the apps of some started instances whose scaling stays paused."""
    for policies in _of(session, apps).values():
        if paused := pause_text(policies):
            session.info(paused)


def _of(session: CommandSession, apps: Iterable[str]) -> dict[str, list[ScalingInfo]]:
    names = set(apps)
    with suppress(ClientError):  # a note is not worth a failure of the command
        policies_by_app = scaled_apps(session, None) if names else {}
        return {app: policies for app, policies in policies_by_app.items() if app in names}
    return {}
