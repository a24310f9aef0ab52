"""A finding is one line of the Overview that opens, and an operator can mute it."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, WORKER_MS, dialog, press, queue_urls
from tests.browser.chromium import barriers

TASK = "0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa"
HANGS = {
    "cause": "task-hangs", "app": "shop", "queue": "emails", "subjects": ["shop.mail"], "mutes": [],
    "reason": f"shop.mail ({TASK}) runs much longer than usual on mailer. " * 4,
    "evidence": [{"text": f"it has run for 12 min ({TASK})", "age_s": 0}],
    "command": f"cyme stack {TASK}", "advice": f"'cyme cancel {TASK} --terminate' ends it.",
    "remedy": None, "instances": ["mailer"], "tasks": [TASK], "is_certain": True,
}  # fmt: skip


def test_a_verdict_is_short_and_folds_what_cyme_cannot_know(cluster, open_page, axe):
    page = open_page(cluster[0], "/admin/about")
    unseen = "Cyme cannot see how 4 tasks of shop.index ended"
    why = {
        "findings": [],
        "is_whole": True,
        "answer": "Nothing is stuck.",
        "reservations": [
            {"text": unseen, "is_unknown": True},
            {"text": "1 periodic task stopped", "is_unknown": False},
        ],
        "basis_text": "Checked 1 queue.",
        "unknown": ["the tasks of last night"],
    }
    page.route("**/cluster/why/", lambda route: route.fulfill(json=why))
    page.evaluate(GO, "/admin/")
    notice = page.locator(".notice[data-kind=ok]")
    expect(notice.locator("strong")).to_have_text("Nothing is stuck.")
    expect(notice.locator("p")).to_have_text(["But 1 periodic task stopped.", "Checked 1 queue."])
    expect(notice.get_by_text(unseen)).to_be_hidden()
    notice.get_by_text("What Cyme does not know").click()
    expect(notice.get_by_text(unseen)).to_be_visible()
    expect(notice.get_by_text("the tasks of last night")).to_be_visible()
    assert barriers(page, axe) == []


@pytest.mark.parametrize("phone", [False, True])
def test_a_finding_is_one_line_that_opens_and_has_an_id_once(cluster, open_page, axe, phone):
    page = open_page(cluster[0], "/admin/about", phone=phone)
    why = {"findings": [HANGS], "is_whole": True, "unknown": []}
    page.route("**/cluster/why/", lambda route: route.fulfill(json=why))
    page.evaluate(GO, "/admin/")
    line = page.locator(".finding-lines > li")
    expect(line).to_contain_text("shop.mail (0199c5a5…) runs")
    assert line.bounding_box()["height"] < (65 if phone else 50)
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    line.locator("summary").press("Enter")
    expect(line).to_contain_text("'cyme cancel ID --terminate' ends it.")
    assert line.inner_text().count(TASK) == 1
    assert barriers(page, axe) == []


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_finding_is_muted_on_the_overview_and_unmuted_among_the_alerts(
    start_branch, open_page, axe
):
    branch = start_branch()
    branch.put("/shop/")
    branch.put("/shop/queues/orders/")
    queue_urls(branch, "shop", "orders", 1)
    page = open_page(branch)
    line = page.locator(".finding-lines > li")
    line.locator("summary").click(timeout=WORKER_MS)
    press(line, "Mute")
    form = dialog(page, "Mute")
    form.get_by_label("Note").fill("<b>moving</b>")
    press(form, "Mute")
    expect(page.get_by_text("All is well, apart from what is muted.")).to_be_visible()
    expect(line.locator("summary")).to_contain_text("muted")
    expect(line.get_by_text(re.compile("Muted by .*: <b>moving</b>"))).to_be_visible()
    assert barriers(page, axe) == []

    page.evaluate(GO, "/admin/alerts")
    mutes = page.get_by_role("region", name="Mutes")
    expect(mutes).to_contain_text("no-consumer orders of the app shop")
    assert barriers(page, axe) == []
    press(mutes, "Unmute")
    expect(mutes).to_contain_text("Nothing is muted.")
    assert branch.member("/cluster/why/", "stuck")


def test_an_item_of_the_review_has_a_line_to_copy_only_if_it_has_a_cure(cluster, open_page):
    texts = {"reason": "shop.mail retries.", "distance": "It is near.", "advice": "Mend it."}
    item = {
        "check": "early-ack",
        "app": "",
        "evidence": [],
        "mutes": [],
        "is_certain": True,
    } | texts
    cure = "from shop import Away as ShopAway\n@app.task(autoretry_for=(ShopAway,))"
    items = [item | {"subject": "a", "cure": cure}, item | {"subject": "b", "cure": ""}]
    review = {"open": items, "muted": [], "passed": [], "unknown": []}
    page = open_page(cluster[0], "/admin/about")
    page.route("**/cluster/review/", lambda route: route.fulfill(json=review))
    page.evaluate(GO, "/admin/review")
    expect(page.locator(".review-items > li")).to_have_count(2)
    assert page.locator(".review-items pre").all_inner_texts() == [cure]
