"""The traffic of the Overview of a large cluster."""

import pytest
from playwright.sync_api import expect

from tests.browser.actions import log_in
from tests.browser.chromium import transferred
from tests.browser.conftest import wait_live
from tests.system.clusters import together
from tests.waiting import eventually

pytestmark = pytest.mark.timeout(240)

APPS, INSTANCES, QUEUES = 10, 200, 300

#: Resolves when the page has received the vitals twice more.
TWO_VITALS = """async () => {
  const { vitals } = (await fromPage("live")).live;
  for (const _ of [1, 2]) await new Promise((resolve) => vitals.subscribe(resolve));
}"""

#: The bytes of the vitals after the first. On a slow machine, they arrive before the load ends.
LATER_VITALS = """performance.getEntriesByName(new URL("/cluster/vitals/", location).href)
  .slice(1).reduce((sum, each) => sum + each.transferSize, 0)"""


@pytest.fixture(scope="module")
def large(browser):
    with together(branch1=("--capacity", "2000")) as (branch,):
        for number in range(APPS):
            branch.put(f"/app{number}/", is_enabled=False, env={"API_KEY": f"secret-{number}"})
        for number in range(QUEUES):
            branch.put(f"/app{number % APPS}/queues/queue{number}/")
        for number in range(INSTANCES):
            branch.put(f"/app{number % APPS}/instances/worker{number}/", queues=[f"queue{number}"])
        eventually(lambda: len(branch.member("/cluster/vitals/", "queues")) >= QUEUES, 60)
        # A finding makes the Overview load more code.
        assert branch.post(f"/app0/queue/queue0/{branch.url}/ping/").status == 202
        eventually(lambda: branch.member("/cluster/why/", "findings"), 60)
        yield branch


@pytest.mark.long
@pytest.mark.parametrize("role", ["viewer", "admin"])
def test_the_overview_takes_at_most_100_kb_and_then_2_kb_a_second(large, open_page, role):
    page = open_page(large, "/admin/about", alone=True)
    log_in(page, large, role)
    page.goto("/ping/")
    sizes = transferred(page)
    page.goto("/admin/")
    wait_live(page)
    expect(page.locator(".tile", has_text="Instances running")).to_contain_text(f"of {INSTANCES}")
    expect(page.locator(".tile", has_text="Tasks waiting")).to_contain_text("in 1 queue")
    expect(page.get_by_role("region", name="Needs attention")).to_contain_text("queue0")
    page.wait_for_timeout(1500)  # for the first frames of the stream
    loaded = sum(sizes.values())
    first = loaded - page.evaluate(LATER_VITALS)
    page.evaluate(TWO_VITALS)
    steady = sum(sizes.values()) - loaded
    print(f"Overview: {first} bytes, then {steady} for two vitals")  # noqa: T201
    assert 60_000 < first <= 100_000
    assert steady <= 20_000
