"""The ranking of task names, and the screen of one name, with a week of runs."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, press
from tests.browser.chromium import barriers
from tests.browser.test_jobs import Job, tile
from tests.browser.week import ODD_NAME

pytestmark = pytest.mark.long

#: The measure that each fault raises, and about what it is afterwards.
FAULTS = {
    "shop.payments.charge": ("Took", r"1\.[2-6] s"),
    "shop.prices.recalculate": ("CPU time", r"[78]\d\d ms"),
    "shop.orders.export": ("Peak memory", r"(29|30)\d MB"),
    "shop.search.index_product": ("Memory growth", r"(1\.9|2\.[01]) MB"),
}


def region(page, name):
    return page.get_by_role("region", name=name, exact=True)


def test_each_fault_of_a_release_is_one_click_from_the_overview(week, open_page):
    job = Job(open_page(week))
    sentences = region(job.page, "Slower or larger").get_by_role("listitem")
    for name, (measure, after) in FAULTS.items():
        expect(sentences).to_have_count(len(FAULTS))
        job.click(sentences.get_by_role("link", name=f"Since release 43, {name} "))
        risen = region(job.page, "The last two releases").locator("tr:has(.badge)").last
        expect(risen.get_by_role("rowheader")).to_have_text(measure)
        expect(risen.get_by_role("cell").nth(1)).to_contain_text(re.compile(f"^{after}"))
        job.took(1)

    job.click(job.main.get_by_role("link", name="Slowest and largest tasks"))
    job.press("Memory")
    names = region(job.page, "Ranking").get_by_role("link")
    expect(names.nth(0)).to_have_text("shop.search.index_product")
    expect(names.nth(1)).to_have_text("shop.orders.export")
    expect(job.page).to_have_url(re.compile(r"/admin/performance\?by=memory$"))
    job.took(2)


def test_a_name_has_its_releases_and_leads_to_its_runs(week, open_page, axe):
    page = open_page(week, "/admin/performance?q=export&hours=168")
    expect(region(page, "Ranking")).to_contain_text("1 of 30 names")
    assert barriers(page, axe) == []
    region(page, "Ranking").get_by_role("link").click()
    peak = region(page, "Peak memory")
    expect(peak.locator(".chart-flag")).to_have_count(4)
    expect(region(page, "Histogram")).to_contain_text(re.compile(r"95th percentile\d{3} MB"))
    schedule = page.get_by_role("link", name="Schedule", exact=True)
    expect(schedule).to_have_attribute("href", "/admin/schedules/shop/export")
    assert barriers(page, axe) == []

    page.route("**/masked/*", lambda route: route.fulfill(json={"state": "SUCCESS"}))
    region(page, "Runs with the most memory").get_by_role("link").first.click()
    expect(page.locator(".task-story")).to_contain_text(re.compile(r"Peak memory3\d\d MB"))
    page.locator(".task-story").get_by_role("link", name="shop.orders.export").click()
    expect(peak.locator(".chart-flag")).to_have_count(1)


def test_what_is_unknown_or_missing_reads_so(week, open_page):
    page = open_page(week, "/admin/performance?app=feeds")
    page.get_by_role("link", name=ODD_NAME).click()
    page.reload()
    expect(page.locator("h1")).to_have_text(ODD_NAME)
    expect(tile(page, "CPU time")).to_have_text("unknown")
    expect(region(page, "CPU time")).to_contain_text("a gevent pool share one thread")

    page.evaluate(GO, "/admin/performance/task?name=billing.invoices.render")
    expect(region(page, "Peak memory")).to_contain_text("a pool of threads share their memory")
    reply = week.get("/cluster/performance/task/?name=billing.invoices.render&hours=168")
    partial = {**reply, "missing": ["branch7"]}
    page.route("**/performance/task/*168", lambda route: route.fulfill(json=partial))
    press(page, "Week")
    expect(page.get_by_text("No figures came from branch7")).to_be_visible()

    page.watch.allow("reply: GET .*name=never.*: 404")
    page.evaluate(GO, "/admin/performance/task?name=never")
    expect(page.get_by_text("This task has no figures")).to_be_visible()
