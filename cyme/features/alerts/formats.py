"""The body of an alert in the form that its target accepts.

* ``json``: the fields of the alert, and ``text``. Slack, Mattermost and Rocket.Chat show ``text``.
* ``text``: ``text`` alone, for Google Chat, which refuses fields that it does not know.
* ``teams``: the fields, and an Adaptive Card. Teams workflows accept other bodies and show nothing.
* ``discord``: ``content``.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

AUTO: Final = "auto"

#: Discord refuses messages over 2,000 characters.
_TEXT_CHARS_MAX: Final = 1_800

_SLACK_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})
_MENTION: Final = re.compile(r"(?<!\w)@(?=\w)")


def format_of(url: str, given: str = AUTO) -> str:
    """Return the format of a target. ``auto`` recognizes a chat by its URL."""
    if given != AUTO:
        return given
    parts = urlsplit(url)
    path = parts.path
    if "/webhookb2/" in path or ("/workflows/" in path and "/triggers/" in path):
        return "teams"
    if re.fullmatch(r"/api(/v\d+)?/webhooks/\d+/[^/]+/?", path):
        return "discord"
    return "text" if parts.hostname == "chat.googleapis.com" else "json"


def body_of(alert: Mapping[str, object], form: str) -> bytes:
    """Return the body for the fields of an alert."""
    subject = f"{alert['subject']} (app {alert['app']})" if alert["app"] else alert["subject"]
    title = f"[{str(alert['state']).upper()}] {alert['kind']}: {subject}"
    where = f"Cluster {alert['cluster']}, branch {alert['branch']}, since {alert['since']}"
    reason = str(alert["reason"])[: max(0, _TEXT_CHARS_MAX - len(title) - len(where))]
    lines = (title, reason, where)
    text = "\n".join(lines)
    body: Mapping[str, object]
    match form:
        case "teams":
            body = {**alert, "type": "message", "summary": title, "attachments": [_card(*lines)]}
        case "discord":
            body = {"content": text, "allowed_mentions": {"parse": []}}
        case "text":
            body = {"text": _harmless(text)}
        case _:
            body = {**alert, "text": _harmless(text)}
    return json.dumps(body).encode()


def _harmless(text: str) -> str:
    """Escape a text: a reason may quote an exception, which must not mention a whole channel."""
    return _MENTION.sub("@\N{ZERO WIDTH SPACE}", text.translate(_SLACK_ESCAPES))


def _card(title: str, reason: str, where: str) -> Mapping[str, object]:
    # Teams reads the text of a TextBlock as Markdown, but not that of a TextRun.
    runs = (
        {"text": title, "weight": "Bolder"},
        {"text": reason},
        {"text": where, "isSubtle": True},
    )
    blocks = [{"type": "RichTextBlock", "inlines": [{"type": "TextRun", **run}]} for run in runs]
    return {
        "contentType": "application/vnd.microsoft.card.adaptive",
        "content": {"type": "AdaptiveCard", "version": "1.2", "body": blocks},
    }
