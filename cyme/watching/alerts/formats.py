"""The body of an alert in the form that its target accepts.

* ``json``: the fields of the alert, and ``text``. Slack, Mattermost and Rocket.Chat show ``text``.
* ``text``: ``text`` alone, for Google Chat, which refuses fields that it does not know.
* ``teams``: the fields, and an Adaptive Card. Teams workflows accept other bodies and show nothing.
* ``discord``: ``content``.
* ``pagerduty``: an event that triggers or resolves an incident.

A subject or a reason may quote a task, and anybody may have written that text. It must not mention,
link, format or begin a line. The chats have no escape in common, but all show inline code as it is.
So each word that could be markup becomes code. The fields of the alert stay unchanged.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

from cyme.watching.alerts import pagerduty

AUTO: Final = "auto"
PAGERDUTY: Final = "pagerduty"

#: Discord refuses messages over 2,000 characters.
_SUBJECT_CHARS_MAX: Final = 300
_REASON_CHARS_MAX: Final = 1_100

_SLACK_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})

#: An at sign in the middle of a word, as in the node name w1@b1, mentions nobody.
_AT: Final = r"(?<![A-Za-z0-9])@|@(?=\S*\.\w)"
#: These patterns take milliseconds to compile, so ``re`` does that when an alert needs them.
_MARKUP: Final = rf"""(?xi){_AT}
    | [*~|`\\$\#] | (?<![^\W_])_ | _(?![^\W_])  # styles, tables, formulas, channels, tags
    | \][(\[:] | :// | www\. | \.\w+/ | mailto:  # links and images
    | :[\w+-]*[a-z+][\w+-]*:                     # emoji
    """
#: These begin a list, a quotation or a rule, or underline a heading.
_BLOCK: Final = r">|([-+=:]+|\d+[.)])$"
#: Slack finds mentions and addresses also in code, and Teams evaluates {{DATE()}} in any text.
_JOINT: Final = rf"(?i){_AT}|:(?=//)|www(?=\.)|\](?=\()|\{{(?=\{{)"


def format_of(url: str, given: str = AUTO) -> str:
    """Return the format of a target. ``auto`` recognizes a chat by its URL."""
    if given != AUTO:
        return given
    parts = urlsplit(url)
    path = parts.path
    if parts.hostname in pagerduty.HOSTS:
        return PAGERDUTY
    if "/webhookb2/" in path or ("/workflows/" in path and "/triggers/" in path):
        return "teams"
    if re.fullmatch(r"/api(/v\d+)?/webhooks/\d+/[^/]+/?", path):
        return "discord"
    return "text" if parts.hostname == "chat.googleapis.com" else "json"


def body_of(alert: Mapping[str, object], form: str, target_url: str = "") -> bytes:
    """Return the body for the fields of an alert."""
    subject = f"{alert['subject']} (app {alert['app']})" if alert["app"] else alert["subject"]
    if form == PAGERDUTY:
        return json.dumps(pagerduty.event_of(alert, str(subject), target_url)).encode()
    title = f"[{str(alert['state']).upper()}] {alert['kind']}: "
    title += _quoted(str(subject), form, _SUBJECT_CHARS_MAX)
    where = f"From {alert['cluster']} on {alert['branch']}, since {alert['since']}"
    lines = (title, _quoted(str(alert["reason"]), form, _REASON_CHARS_MAX), where)
    text = "\n".join(lines)
    if link := str(alert.get("url") or ""):
        text += f"\n{_link(link, form)}"
    body: Mapping[str, object]
    match form:
        case "teams":
            card = _card(*lines, link)
            body = {**alert, "type": "message", "summary": title, "attachments": [card]}
        case "discord":
            body = {"content": text, "allowed_mentions": {"parse": []}}
        case "text":
            body = {"text": text}
        case _:
            body = {**alert, "text": text}
    return json.dumps(body).encode()


def _link(url: str, form: str) -> str:
    """Return a URL as a chat turns it into a link. Its names are percent-encoded already."""
    if form == "discord":
        return f"<{url}>"  # without a preview
    return url.translate(_SLACK_ESCAPES) if form == "json" else url


def _quoted(text: str, form: str, chars_max: int) -> str:
    """Return a text as one line without markup. It is cut before a word is escaped."""
    line = ""
    for whole in "".join(each if each.isprintable() else " " for each in text).split():
        word = whole[:chars_max]
        room = chars_max - len(line)
        while word and len(shown := _word(word, form, is_first=not line)) > room:
            word = word[: len(word) * 3 // 4]
        line += f"{shown} " if word else ""
        if word != whole:
            return f"{line}\N{HORIZONTAL ELLIPSIS}"
    return line.rstrip()


def _word(word: str, form: str, *, is_first: bool) -> str:
    shown = re.sub(_JOINT, "\\g<0>\N{ZERO WIDTH SPACE}", word)
    if form == "teams":
        return shown
    # Discord has no entities. It reads <...> as a mention, a command or a time.
    is_tag = form == "discord" and "<" in word
    if is_tag or re.search(_MARKUP, word) or (is_first and re.match(_BLOCK, word)):
        shown = "`{}`".format(shown.replace("`", "'"))
    return shown if form == "discord" else shown.translate(_SLACK_ESCAPES)


def _card(title: str, reason: str, where: str, link: str) -> Mapping[str, object]:
    # Teams reads the text of a TextBlock as Markdown, but not that of a TextRun.
    runs = (
        {"text": title, "weight": "Bolder"},
        {"text": reason},
        {"text": where, "isSubtle": True},
    )
    blocks = [{"type": "RichTextBlock", "inlines": [{"type": "TextRun", **run}]} for run in runs]
    card: dict[str, object] = {"type": "AdaptiveCard", "version": "1.2", "body": blocks}
    if link:
        card["actions"] = [{"type": "Action.OpenUrl", "title": "Open in Cyme", "url": link}]
    return {"contentType": "application/vnd.microsoft.card.adaptive", "content": card}
