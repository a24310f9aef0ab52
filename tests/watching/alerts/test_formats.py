"""The bodies of alerts, as chats accept them."""

import json

import pytest

from cyme.watching.alerts.formats import body_of, format_of
from cyme.watching.alerts.rules.links import LINK_CHARS_MAX

ALERT = {
    "id": "2", "key": "1",
    "kind": "queue-deep", "state": "firing", "subject": "orders", "app": "shop",
    "reason": "12000 messages wait", "since": "2026-11-21T15:59:01Z", "branch": "b1",
    "cluster": "default",
}  # fmt: skip


def body(form, **changes):
    return json.loads(body_of(ALERT | changes, form))


@pytest.mark.parametrize(
    ("url", "form"),
    [
        ("https://hooks.slack.com/services/T0/B0/x", "json"),
        ("https://hooks.slack.com/workflows/T0/A0/1/x", "json"),
        ("https://chat.example/hooks/abc", "json"),
        ("https://x.webhook.office.com/webhookb2/a@b/IncomingWebhook/c/d", "teams"),
        ("https://x.logic.azure.com:443/workflows/1/triggers/manual/paths/invoke?sig=s", "teams"),
        ("https://x.powerplatform.com/powerautomate/direct/workflows/1/triggers/manual", "teams"),
        ("https://discord.com/api/webhooks/1/token", "discord"),
        ("https://discord.com/api/webhooks/1/token/slack", "json"),
        ("https://chat.googleapis.com/v1/spaces/A/messages?key=k", "text"),
        ("https://events.pagerduty.com/v2/enqueue?routing_key=k", "pagerduty"),
        ("https://events.eu.pagerduty.com/integration/k/enqueue", "pagerduty"),
    ],
)
def test_a_chat_is_recognized_by_its_url(url, form):
    assert (format_of(url), format_of(url, "text")) == (form, "text")


def test_json_keeps_its_fields_and_adds_a_text():
    assert body("json") == ALERT | {
        "text": "[FIRING] queue-deep: orders (app shop)\n12000 messages wait\n"
        "From default on b1, since 2026-11-21T15:59:01Z"
    }
    assert list(body("text")) == ["text"]


def test_teams_gets_an_adaptive_card():
    message = body("teams")
    (attachment,) = message["attachments"]
    assert (message["type"], attachment["content"]["type"]) == ("message", "AdaptiveCard")
    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
    assert "12000 messages wait" in json.dumps(attachment)


LINK = "https://ops.example/admin/tasks?app=shop&name=mail"


@pytest.mark.parametrize(
    ("form", "field", "line"),
    [
        ("json", "text", "https://ops.example/admin/tasks?app=shop&amp;name=mail"),
        ("text", "text", LINK),
        ("discord", "content", f"<{LINK}>"),
    ],
)
def test_a_message_ends_with_the_link(form, field, line):
    assert body(form, url=LINK)[field].splitlines()[-1] == line


def test_a_card_has_a_button_for_the_link():
    (attachment,) = body("teams", url=LINK)["attachments"]
    assert [each["url"] for each in attachment["content"]["actions"]] == [LINK]


@pytest.mark.parametrize("path", ["v2/enqueue?routing_key=KEY", "integration/KEY/enqueue"])
def test_pagerduty_opens_an_incident_and_resolves_the_same_one(path):
    def event(**changes):
        target = f"https://events.pagerduty.com/{path}"
        return json.loads(body_of(ALERT | changes, "pagerduty", target))

    identity = {"routing_key": "KEY", "dedup_key": "1"}
    trigger = event(url=LINK)
    assert trigger.items() >= (identity | {"event_action": "trigger"}).items()
    assert trigger["payload"]["summary"] == "queue-deep: orders (app shop): 12000 messages wait"
    assert (trigger["payload"]["source"], trigger["payload"]["severity"]) == ("b1", "error")
    assert [each["href"] for each in trigger["links"]] == [LINK]
    assert len(event(reason="long " * 1_000)["payload"]["summary"]) == 1_024
    assert event(state="resolved") == identity | {"event_action": "resolve"}


GAP = "\N{ZERO WIDTH SPACE}"
MARKDOWN = ("json", "text", "discord")


def shown(form, reason):
    _, line, _ = body(form, reason=reason)["content" if form == "discord" else "text"].split("\n")
    return line


@pytest.mark.parametrize("form", MARKDOWN)
@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        ("@all", f"`@{GAP}all`"),
        ("_@all_", f"`_@{GAP}all_`"),
        ("é@here", f"`é@{GAP}here`"),
        ("boss@x.test", f"`boss@{GAP}x.test`"),
        ("[log in](https://x.test)", f"[log `in]{GAP}(https:{GAP}//x.test)`"),
        ("![](//x.test/a.png)", f"`![]{GAP}(//x.test/a.png)`"),
        ("[a][b] [b]: x", "`[a][b]` `[b]:` x"),
        ("WWW.x.test x.test/pay", f"`WWW{GAP}.x.test` `x.test/pay`"),
        ("*a* ~~b~~ ||c|| __init__", "`*a*` `~~b~~` `||c||` `__init__`"),
        ("~town #tag $x$ :fire: \\", "`~town` `#tag` `$x$` `:fire:` `\\`"),
        ("``` `*a*", "`'''` `'*a*`"),
        ("# big", "`#` big"),
        ("===", "`===`"),
        ("1. a - b", "`1.` a - b"),
        ("a\n[RESOLVED]\u2028b\u202ec\ud800", "a [RESOLVED] b c"),
    ],
)
def test_a_reason_is_shown_as_text(form, reason, expected):
    assert shown(form, reason) == expected


@pytest.mark.parametrize("form", MARKDOWN)
def test_an_ordinary_reason_is_unchanged(form):
    reason = "3 of shop.send_mail failed on w1@b1 at 10:15:02: OSError('[Errno 111] refused')"
    assert shown(form, reason) == reason


def test_the_tags_of_each_chat_are_escaped():
    assert shown("json", "<!channel> &") == "&lt;!channel&gt; &amp;"
    assert shown("text", "<users/all>") == "&lt;users/all&gt;"
    assert shown("discord", "> <t:1> <@1>") == f"`>` `<t:1>` `<@{GAP}1>`"
    assert body("discord")["allowed_mentions"] == {"parse": []}


def test_teams_gets_plain_runs_without_functions():
    card = body("teams", reason="{{DATE(x)}} *a*")["attachments"][0]["content"]
    run = {"type": "TextRun", "text": "{" + GAP + "{DATE(x)}} *a*"}
    assert card["body"][1]["inlines"] == [run]


def test_a_subject_is_text_too_and_the_fields_are_unchanged():
    message = body("json", subject="_@all_", reason="*a*")
    assert message["text"].startswith(f"[FIRING] queue-deep: `_@{GAP}all_` (app shop)\n")
    assert (message["subject"], message["reason"]) == ("_@all_", "*a*")


@pytest.mark.parametrize("text", ["@everyone " * 1_000, "@" * 10_000, "a" * 10_000])
def test_a_long_text_fits_a_message_and_leaves_no_code_open(text):
    where = {"cluster": "c" * 128, "branch": "b" * 128, "url": "u" * LINK_CHARS_MAX}
    content = body("discord", subject=text, reason=text, **where)
    assert 1_000 < len(content["content"]) <= 2_000
    assert [line.count("`") % 2 for line in content["content"].split("\n")] == [0, 0, 0, 0]
