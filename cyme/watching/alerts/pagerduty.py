"""An alert as an event of PagerDuty's Events API v2.

PagerDuty expects the integration key in the body. A target has it in its URL, which Cyme keeps
secret. The key of an alert is the event's ``dedup_key``, so its end resolves the incident.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import parse_qs, urlsplit

HOSTS: Final = frozenset({"events.pagerduty.com", "events.eu.pagerduty.com"})

#: PagerDuty refuses a longer summary.
_SUMMARY_CHARS_MAX: Final = 1_024


def routing_key_in(url: str) -> str:
    """Return the integration key of a target; empty if its URL has none."""
    parts = urlsplit(url)
    if keys := parse_qs(parts.query).get("routing_key"):
        return keys[0]
    in_path = re.fullmatch(r"/integration/([^/]+)/enqueue/?", parts.path)
    return in_path[1] if in_path else ""


def event_of(alert: Mapping[str, object], subject: str, url: str) -> Mapping[str, object]:
    """Return the event for the fields of an alert. PagerDuty shows all text as it is."""
    identity = {"routing_key": routing_key_in(url), "dedup_key": alert["key"]}
    if alert["state"] == "resolved":
        return {**identity, "event_action": "resolve"}
    summary = f"{alert['kind']}: {subject}: {alert['reason']}"
    payload = {
        "summary": " ".join(summary.split())[:_SUMMARY_CHARS_MAX],
        "source": alert["branch"],
        "severity": "info" if alert["state"] == "test" else "error",
        "timestamp": alert["since"],
        "component": alert["subject"],
        "group": alert["app"] or alert["cluster"],
        "class": alert["kind"],
        "custom_details": alert,
    }
    links = [{"href": alert["url"], "text": "Open in Cyme"}] if alert.get("url") else []
    return {**identity, "event_action": "trigger", "payload": payload, "links": links}
