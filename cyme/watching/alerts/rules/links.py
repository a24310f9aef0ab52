"""The screen of the page that an alert links to.

An alert without a screen of its own links to the Overview, which has its cause and its remedy.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final
from urllib.parse import quote, urlencode

from cyme.models.alerts import Alert
from cyme.models.catalogue import Screen, alert_kind
from cyme.watching.diagnosis.rules.findings import Finding

#: Chats limit the length of a message, so a longer link leads to the Overview instead.
LINK_CHARS_MAX: Final = 250


def link_to(alert: Alert, findings: Iterable[Finding], overview: str) -> str:
    """Return the address of an alert's screen. ``findings`` show what its subject is."""
    link = overview + _screen(alert, list(findings))
    return link if len(link) <= LINK_CHARS_MAX else overview


def _screen(alert: Alert, findings: list[Finding]) -> str:
    screen = alert_kind(alert.kind).screen
    if screen == "instance":
        return _path("instances", alert.subject)
    if screen in {"branches", "alerts"}:
        return screen
    if alert.app is None:
        return ""
    return _screen_in_app(screen, alert.subject, alert.app, findings)


def _screen_in_app(screen: Screen, subject: str, app: str, findings: list[Finding]) -> str:
    if screen == "app":
        return _path("apps", app)
    if screen == "schedule":
        is_about_all = subject == app
        return "schedules" if is_about_all else _path("schedules", app, subject)
    if screen in {"tasks", "failures"} and any(each.name == subject for each in findings):
        filters = {"app": app, "name": subject}
        if screen == "failures":
            filters["state"] = "FAILURE"
        return f"tasks?{urlencode(filters)}"
    if screen == "queue" or any(each.queue == subject for each in findings):
        return _path("queues", app, subject)
    return ""


def _path(*segments: str) -> str:
    return "/".join(quote(each, safe="") for each in segments)
