"""The bodies of alerts, as chats accept them."""

import json

import pytest

from cyme.features.alerts.formats import body_of, format_of

ALERT = {
    "id": "1", "kind": "queue-deep", "state": "firing", "subject": "orders", "app": "shop",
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
    ],
)
def test_a_chat_is_recognized_by_its_url(url, form):
    assert (format_of(url), format_of(url, "text")) == (form, "text")


def test_json_keeps_its_fields_and_adds_a_text():
    assert body("json") == ALERT | {
        "text": "[FIRING] queue-deep: orders (app shop)\n12000 messages wait\n"
        "Cluster default, branch b1, since 2026-11-21T15:59:01Z"
    }
    assert list(body("text")) == ["text"]


def test_teams_gets_an_adaptive_card():
    message = body("teams")
    (attachment,) = message["attachments"]
    assert (message["type"], attachment["content"]["type"]) == ("message", "AdaptiveCard")
    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
    assert "12000 messages wait" in json.dumps(attachment)


def test_a_reason_mentions_nobody_and_fits_a_message():
    text = body("json", reason="<!channel> @all w1@b1")["text"]
    assert "&lt;!channel&gt; @\N{ZERO WIDTH SPACE}all w1@b1" in text
    discord = body("discord", reason="@everyone " * 1_000)
    assert (len(discord["content"]) <= 2_000, discord["allowed_mentions"]) == (True, {"parse": []})
