"""The screen of the page that an alert links to.

An alert without a screen of its own links to the Overview, which has its cause and its remedy.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final
from urllib.parse import quote, urlencode

from cyme.models.alerts import Alert, AlertKind
from cyme.watching.diagnosis.rules.findings import Finding

#: Chats limit the length of a message, so a longer link leads to the Overview instead.
LINK_CHARS_MAX: Final = 250

_OF_INSTANCES: Final = {AlertKind.INSTANCE_DISABLED, AlertKind.INSTANCE_UNRESPONSIVE}
_OF_QUEUES: Final = {AlertKind.QUEUE_UNCONSUMED, AlertKind.QUEUE_DEEP}
_OF_TASKS: Final = {AlertKind.TASKS_FAILING, AlertKind.TASKS_NOT_RUN}
_OF_APPS: Final = {AlertKind.APP_NOT_LOADING, AlertKind.RELEASE_FAILED, AlertKind.SCALING_LIMITED}
_OF_SCHEDULES: Final = {
    AlertKind.SCHEDULE_NOT_SENT,
    AlertKind.SCHEDULE_LATE,
    AlertKind.SCHEDULE_FAILING,
}
_OF_BRANCHES: Final = {
    AlertKind.BRANCH_CUT_OFF,
    AlertKind.PARTITION,
    AlertKind.BRANCH_FAILED,
    AlertKind.BRANCH_NOT_JOINED,
}


def link_to(alert: Alert, findings: Iterable[Finding], overview: str) -> str:
    """Return the address of an alert's screen. ``findings`` show what its subject is."""
    link = overview + _screen(alert, list(findings))
    return link if len(link) <= LINK_CHARS_MAX else overview


def _screen(alert: Alert, findings: list[Finding]) -> str:
    if alert.kind in _OF_INSTANCES:
        return _path("instances", alert.subject)
    if alert.kind in _OF_BRANCHES:
        return "branches"
    if alert.kind is AlertKind.ALERT_UNDELIVERED:
        return "alerts"
    if alert.app is None:
        return ""
    return _screen_in_app(alert, alert.app, findings)


def _screen_in_app(alert: Alert, app: str, findings: list[Finding]) -> str:
    subject = alert.subject
    if alert.kind in _OF_APPS:
        return _path("apps", app)
    if alert.kind in _OF_SCHEDULES:
        is_about_all = subject == app
        return "schedules" if is_about_all else _path("schedules", app, subject)
    if alert.kind in _OF_TASKS and any(each.name == subject for each in findings):
        filters = {"app": app, "name": subject}
        if alert.kind is AlertKind.TASKS_FAILING:
            filters["state"] = "FAILURE"
        return f"tasks?{urlencode(filters)}"
    if alert.kind in _OF_QUEUES or any(each.queue == subject for each in findings):
        return _path("queues", app, subject)
    return ""


def _path(*segments: str) -> str:
    return "/".join(quote(each, safe="") for each in segments)
