"""The screen that an alert links to."""

import pytest

from cyme.models.alerts import Alert
from cyme.watching.alerts.rules.links import link_to
from cyme.watching.diagnosis.rules.findings import Cause, Finding

PAGE = "https://ops.example/cyme/admin/"
FINDING = Finding(cause=Cause.TASKS_FAILING, reason="", queue="mails", name="shop.mail")


@pytest.mark.parametrize(
    ("kind", "subject", "app", "screen"),
    [
        ("instance-disabled", "w1", "shop", "instances/w1"),
        ("branch-failed", "b2", None, "branches"),
        ("alert-undelivered", "ops", None, "alerts"),
        ("broker-lost", "redis://cache/0", None, ""),
        ("release-failed", "shop", "shop", "apps/shop"),
        ("schedule-failing", "nightly", "shop", "schedules/shop/nightly"),
        ("schedule-not-sent", "shop", "shop", "schedules"),
        ("tasks-failing", "shop.mail", "shop", "tasks?app=shop&name=shop.mail&state=FAILURE"),
        ("tasks-not-run", "shop.mail", "shop", "tasks?app=shop&name=shop.mail"),
        ("tasks-not-run", "mails", "shop", "queues/shop/mails"),
        ("queue-stuck", "mails", "shop", "queues/shop/mails"),
        ("queue-stuck", "redis://cache/0", "shop", ""),
        ("queue-deep", "a/b> <@all", "shop", "queues/shop/a%2Fb%3E%20%3C%40all"),
        ("queue-deep", "q" * 255, "shop", ""),
    ],
)
def test_an_alert_links_to_the_screen_of_its_subject(kind, subject, app, screen):
    alert = Alert(id="1", kind=kind, subject=subject, app=app, reason="", since=0.0)
    assert link_to(alert, [FINDING], PAGE) == PAGE + screen
