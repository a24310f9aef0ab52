"""Logging in and out of a branch that asks for a token."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from cyme import Client
from tests.browser.actions import GO
from tests.browser.chromium import violations
from tests.browser.conftest import wait_live
from tests.system.branches import Branch

pytestmark = pytest.mark.long

StartBranch = Callable[..., Branch]

#: Has a page note what its banner says, whenever it is shown.
NOTE_BANNERS = """() => {
  window.banners = [];
  const banner = document.querySelector(".banner");
  new MutationObserver(() => banner.hidden || window.banners.push(banner.textContent))
    .observe(banner, { attributes: true, childList: true });
}"""


def log_in(page, token):
    page.get_by_label("Token").fill(token)
    page.get_by_role("button", name="Log in").click()


def test_a_token_opens_the_page_until_it_is_revoked(start_branch, open_page, axe):
    branch = start_branch("--require-token")
    page = open_page(branch, "/admin/events?show=people", is_closed=True)
    expect(page.get_by_role("heading", name="Log in to Cyme")).to_be_visible()
    assert violations(page, axe) == []

    page.watch.allow(r"reply: POST .*/admin/session/: 401")  # type: ignore[attr-defined]
    log_in(page, "cyme_o_guessed")
    expect(page.get_by_role("alert").first).to_contain_text("is unknown")
    expect(page.get_by_label("Token")).to_be_focused()

    log_in(page, branch.admin_token)
    wait_live(page)
    expect(page).to_have_url(re.compile(r"/admin/events\?show=people$"))
    expect(page.get_by_role("row", name=re.compile("session.began"))).to_contain_text("admin")
    assert "cyme_" not in page.evaluate("document.cookie + JSON.stringify(localStorage)")
    page.reload()
    wait_live(page)

    page.goto("/admin/tokens")
    page.get_by_role("button", name="New token").click()
    page.get_by_label("Name").fill("otto")
    page.get_by_label("Role").select_option("operator")
    page.get_by_role("button", name="Create token").click()
    shown = page.get_by_role("dialog", name="The token otto")
    token = shown.locator("code").first.inner_text()
    assert token.startswith("cyme_o_")
    page.keyboard.press("Escape")
    page.keyboard.press("Escape")
    page.mouse.click(5, 5)  # a slip does not take away what is shown once
    expect(shown).to_be_visible()
    page.get_by_role("button", name="I have saved it").click()
    expect(page.get_by_text(token)).to_have_count(0)
    expect(page.get_by_role("row", name=re.compile("otto"))).to_contain_text("operator")

    other = open_page(branch, "/admin/branches/branch1", is_closed=True)
    log_in(other, token)
    wait_live(other)
    other.goto("/admin/tokens")
    expect(other.get_by_text("Only administrators manage tokens")).to_be_visible()
    other.watch.allow(r": 401$")  # type: ignore[attr-defined]
    other.evaluate(NOTE_BANNERS)
    page.get_by_role("row", name=re.compile("otto")).get_by_role("button", name="Revoke").click()
    page.get_by_role("dialog").get_by_role("button", name="Revoke").click()
    expect(page.get_by_role("row", name=re.compile("otto"))).to_have_count(0)
    expect(other.get_by_role("heading", name="Log in to Cyme")).to_be_visible(timeout=30_000)
    expect(other.get_by_text("Your session has ended")).to_be_visible()
    assert other.evaluate("window.banners") == []

    page.get_by_label("admin, admin").click()
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("heading", name="Log in to Cyme")).to_be_visible()
    page.go_back()
    expect(page.get_by_role("heading", name="Log in to Cyme")).to_be_visible()


def test_the_local_operator_may_log_in_for_more_and_all_tabs_know_it(workshop, open_page):
    page = open_page(workshop, "/admin/tokens", alone=True)
    page.get_by_role("main").get_by_role("button", name="Log in with a token").click()
    page.get_by_role("button", name="Back").click()
    wait_live(page)
    other = page.context.new_page()
    other.goto("/admin/apps")
    wait_live(other)
    expect(other.get_by_label("Local operator, operator")).to_be_visible()
    page.get_by_role("main").get_by_role("button", name="Log in with a token").click()
    log_in(page, workshop.admin_token)
    expect(other.get_by_label("admin, admin")).to_be_visible()
    own = page.get_by_role("rowheader", name=re.compile("^admin(?!-)"))  # others have made some
    expect(own).to_contain_text("yours")

    page.watch.allow("reply: GET .*/cluster/access/: 404")  # type: ignore[attr-defined]
    page.route("**/cluster/access/", lambda route: route.fulfill(status=404, json={"nok": "no"}))
    page.evaluate(GO, "/admin/apps")
    expect(page.get_by_role("heading", name="Apps", exact=True)).to_be_visible()
    page.evaluate(GO, "/admin/tokens")
    expect(page.locator(".failed")).to_be_visible()
    partial = {"tokens": [], "missing": ["branch2"]}
    page.route("**/cluster/access/", lambda route: route.fulfill(json=partial))
    page.locator(".failed").get_by_role("button").click()
    expect(page.get_by_text("There are no tokens")).to_be_visible()
    expect(page.get_by_text("Without the own tokens of branch2")).to_be_visible()

    page.watch.allow(r": 401$")  # type: ignore[attr-defined] # a request may cross the logout
    page.get_by_label("admin, admin").click()
    page.get_by_role("button", name="Log out").click()
    expect(other.get_by_label("Local operator, operator")).to_be_visible()
    wait_live(other)
    expect(other).to_have_url(re.compile("/admin/apps$"))


def test_a_revoked_token_ends_the_page_also_where_its_user_needs_none(workshop, open_page):
    with Client(workshop.url, token=workshop.admin_token) as client:
        page = open_page(workshop, "/admin/tokens", alone=True)
        page.get_by_role("main").get_by_role("button", name="Log in with a token").click()
        log_in(page, client.cluster_tokens.add("leaver", "operator").token)
        expect(page.get_by_label("leaver, operator")).to_be_visible()
        wait_live(page)
        page.watch.allow(r": 401$")  # type: ignore[attr-defined]
        client.cluster_tokens.delete("leaver")
    expect(page.get_by_text("Your session has ended")).to_be_visible(timeout=30_000)
    page.get_by_role("button", name="Back").click()
    expect(page.get_by_label("Local operator, operator")).to_be_visible()


def test_the_token_of_an_app_opens_every_screen_and_shows_no_other_app(start_branch, open_page):
    branch = start_branch("--require-token")
    with Client(branch.url, token=branch.admin_token) as client:
        for app in ("shop", "payroll"):
            client.add(app).queues.add(f"{app}-mail")
        token = client.cluster_tokens.add("ci", "admin", app="shop").token
    page = open_page(branch, "/admin/", is_closed=True)
    log_in(page, token)
    wait_live(page)
    expect(page.locator("#main")).to_contain_text("needs a token for all apps")
    page.watch.allow(r"reply: GET .*/alert-targets/: 403")  # the screen shows that refusal
    screens = page.locator("#nav a").evaluate_all("all => all.map(each => each.pathname)")
    for path in (*screens, "/admin/apps/shop", "/admin/queues/shop/shop-mail"):
        page.evaluate(GO, path)
        page.wait_for_timeout(400)  # a refused request fails the test
        assert "payroll" not in page.content(), path
    expect(page.locator("#main")).to_contain_text("shop-mail")
