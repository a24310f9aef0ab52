"""The page under a prefix, for a person with a password."""

from playwright.sync_api import expect

from tests.browser.chromium import DESKTOP, Watch
from tests.browser.conftest import wait_live


def test_the_bare_address_leads_to_a_page_that_needs_no_token(browser, start_branch):
    branch = start_branch("--url-prefix", "/ops/cyme/", "--basic-auth", "ann:se:cret")
    login = {"username": "ann", "password": "se:cret"}
    with browser.new_context(http_credentials=login, viewport=DESKTOP) as context:
        page = context.new_page()
        watch = Watch(page)
        asked = []
        page.on("request", lambda request: asked.append(request.url))
        page.goto(f"{branch.url}/ops/cyme")
        wait_live(page)
        expect(page.locator(".who-name")).to_have_text("ann")
        page.locator("#side").get_by_role("link", name="Apps").click()
        page.get_by_role("button", name="Create app").first.click()
        page.get_by_role("dialog").get_by_label("Name").fill("shop")
        page.get_by_role("dialog").get_by_role("button", name="Create", exact=True).click()
        expect(page).to_have_url(f"{branch.url}/ops/cyme/admin/apps/shop")
        page.reload()
        wait_live(page)
        assert watch.take() == []
    assert [each for each in asked if not each.startswith(f"{branch.url}/ops/cyme")] == []
