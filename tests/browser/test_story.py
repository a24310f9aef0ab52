"""A night with the page: a worker and a branch die, and nothing is reloaded."""

import os
import re
import signal

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, press, told
from tests.browser.chromium import barriers
from tests.system.clusters import know_each_other

#: A branch that is gone is held to have failed within this, in milliseconds, on a busy machine too.
FAILED_MS = 40_000


def go(page, *names, key):
    """Go to a screen by its keys, and on by the links of these names."""
    page.locator("h1").focus()
    page.keyboard.press("g")
    page.keyboard.press(key)
    for name in names:
        page.locator("#main").get_by_role("link", name=name, exact=True).first.click()
        expect(page.locator("h1")).to_have_text(name)


@pytest.mark.long
@pytest.mark.timeout(240)  # a busy machine takes its time to start workers and to miss a branch
def test_a_night_with_the_page(start_branch, open_page, axe):
    first, second = start_branch(name="branch1"), start_branch(name="branch2")
    know_each_other([first, second])
    page = open_page(first)
    page.evaluate("window.isTheSame = true")
    expect(page.get_by_role("heading", name="First steps")).to_be_visible()
    found = {"nothing yet": barriers(page, axe)}

    first.put("/shop/", pool="threads")
    first.put("/shop/instances/packer/", branch="branch1")
    go(page, "packer", key="i")
    state = page.locator(".instance-state")
    expect(state).to_have_text("running", timeout=WORKER_MS)
    os.kill(first.main_pid("shop", "packer"), signal.SIGKILL)
    restarts = page.locator(".facts").first
    expect(restarts).to_contain_text(re.compile(r"Restarts\s*1\D"), timeout=WORKER_MS)
    expect(state).to_have_text("running", timeout=WORKER_MS)
    expect(page.locator(".event-list")).to_contain_text("its process was ended by signal 9")
    found["a worker that came back"] = barriers(page, axe)

    go(page, "branch2", key="b")
    expect(page.get_by_role("button", name="Drain", exact=True)).to_be_visible()
    expect(page.get_by_role("button", name="Delete")).to_have_count(0)
    go(page, key="b")
    line = page.get_by_role("row", name=re.compile("branch2"))
    expect(line).to_contain_text("just now")
    # Without an instance, the failure would soon be only a note.
    first.put("/shop/instances/spare/", branch="branch2", is_enabled=False)
    second.kill()
    expect(line).to_contain_text("failed", timeout=FAILED_MS)
    expect(line.get_by_role("link", name=re.compile("Open page"))).to_have_count(0)
    heard = line.locator("time")
    expect(heard).to_have_text(re.compile(r"^\d+ s ago \(\d\d:\d\d\)$"))
    expect(heard).not_to_have_text(heard.inner_text())
    go(page, key="o")
    needs = page.get_by_role("region", name="Needs attention")
    expect(needs).to_contain_text("The branch branch2 has failed", timeout=FAILED_MS)
    found["an alert"] = barriers(page, axe)

    needs.get_by_text("The branch branch2 has failed").click()
    needs.get_by_role("link", name="Open the branch").click()
    expect(page.get_by_text("This branch has failed")).to_be_visible()
    expect(page.get_by_text(re.compile("^Memory of its workers\u2013$"))).to_be_visible()
    expect(page.get_by_role("link", name=re.compile("Open its page"))).to_have_count(0)
    found["a branch that failed"] = barriers(page, axe)
    _delete_the_failed_branch(first, page)

    assert page.evaluate("window.isTheSame")
    assert {place: words for place, words in found.items() if words} == {}


def _delete_the_failed_branch(first, page):
    assert first.ask("DELETE", "/shop/instances/spare/?force=true").status < 300
    expect(page.get_by_text("This branch is gone")).to_be_visible(timeout=FAILED_MS)
    press(page, "Delete")
    press(page.get_by_role("dialog", name="Delete branch2?"), "Delete")
    told(page, "branch2 is deleted")
    expect(page.get_by_text("There is no branch branch2")).to_be_visible()
    page.get_by_role("link", name="All branches").click()
    expect(page.get_by_role("row")).to_have_count(2)
    assert first.get("/branches/") == ["branch1"]
