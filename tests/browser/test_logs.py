"""The screen of logs: followed, paused, searched, kept within bounds."""

import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, dialog, press, queue_urls
from tests.browser.chromium import overflow_px, violations


def _lines(page):
    return page.locator(".log-line").count()


@pytest.mark.long
def test_a_log_is_followed_paused_searched_and_taken_home(workshop, open_page):
    workshop.put("/diary/")
    workshop.put("/diary/queues/days/")
    workshop.put("/diary/instances/writer/", queues=["days"], pool="threads")
    workshop.running("diary", "writer")
    page = open_page(workshop, "/admin/instances/writer")
    press(page, "Log")
    expect(page).to_have_url(re.compile(r"/admin/logs\?instance=writer$"))
    view = page.get_by_role("log")
    expect(view).to_contain_text("ready.")
    expect(page.locator(".log-status")).to_contain_text("Following 1 log")

    (uuid,) = queue_urls(workshop, "diary", "days", 1)
    expect(view).to_contain_text(f"{uuid}] received")
    expect(view).to_contain_text("succeeded")
    press(page, "Pause")
    before = _lines(page)
    place = view.evaluate("view => view.scrollTop")
    queue_urls(workshop, "diary", "days", 3)
    resume = page.locator(".log-resume")
    expect(resume).to_have_text(re.compile(r"^([6-9]|\d\d) new lines · Resume$"))
    assert (_lines(page), view.evaluate("view => view.scrollTop")) == (before, place)
    resume.click()
    expect(resume).to_be_hidden()
    assert _lines(page) > before

    find = page.get_by_role("searchbox", name="Find in the log")
    page.watch.allow("reply: GET .*/log/chunk/.*: 400")
    find.fill("/(received/")
    expect(page.get_by_text("The search is not a valid pattern")).to_be_visible()
    find.fill("/ received$/")
    expect(page.locator(".log-line")).to_have_count(4)
    expect(page.locator(".log-line mark").first).to_have_text(" received")
    expect(page.locator(".log-status")).to_contain_text("4 of ")
    expect(page).to_have_url(re.compile(r"q="))
    page.reload()
    expect(page.locator(".log-line")).to_have_count(4)

    with page.expect_download() as download:
        press(page, "Download")
    kept = Path(download.value.path()).read_text()
    assert download.value.suggested_filename == "writer.log"
    assert uuid in kept
    assert "ready." not in kept

    page.get_by_label("Only lines that match").uncheck()
    find.fill("")
    press(page, "Wrap")
    expect(page).to_have_url(re.compile("wrap=0"))
    assert "log-wraps" not in (view.get_attribute("class") or "")
    page.get_by_role("combobox", name="Show").select_option("3600")
    expect(view).to_contain_text("ready.")
    expect(view.get_by_text("succeeded")).to_have_count(4)
    press(page, "Clear")
    expect(page.locator(".log-line")).to_have_count(0)


@pytest.mark.long
def test_a_search_covers_the_period_and_counts_its_lines(workshop, open_page):
    workshop.put("/annals/instances/scribe/", is_enabled=False)
    line = "[{:%Y-%m-%d %H:%M:%S},000: INFO/MainProcess] {}\n".format
    now = datetime.now(UTC)
    log = workshop.workers_directory / "scribe" / "worker.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    log.write_text(
        line(now - timedelta(hours=2), "order 4711 is too old") * 9
        + line(now - timedelta(minutes=11), "Order 4711 \U0001f680 refused") * 6
        + line(now, "all is well") * 12_694
    )
    page = open_page(workshop, "/admin/logs?instance=scribe&since=3600")
    status = page.locator(".log-status")
    expect(status).to_contain_text("12,700 lines · 12,200 older lines not shown")
    find = page.get_by_role("searchbox", name="Find in the log")
    find.fill("order 4711")
    expect(status).to_have_text("Following 1 log · 6 of 12,700 lines match")
    expect(page.locator(".log-line mark")).to_have_text(["Order 4711"] * 6)
    with log.open("a") as file:
        file.write(line(now, "order 4711 again") + line(now, "all is well"))
    expect(status).to_contain_text("7 of 12,702 lines match")
    page.get_by_role("combobox", name="Show").select_option("")
    expect(status).to_contain_text("16 of 12,711 lines match")
    page.get_by_label("Only lines that match").uncheck()
    expect(status).to_contain_text("16 of 12,711 lines match · 12,211 older lines not shown")
    expect(page.locator(".log-line mark")).to_have_count(1)


#: Has the reply to some requests come late, as from a branch with much to do.
_SLOW = """(path) => {
  const ask = window.fetch;
  window.fetch = async (address, ...more) => {
    if (String(address).includes(path)) await new Promise((resolve) => setTimeout(resolve, 900));
    return ask(address, ...more);
  };
}"""


#: Has a page hear nothing of a log by its first connection, as where a network is gone.
_DEAF = """() => {
  const ask = window.fetch;
  window.fetch = async (address, ...more) => {
    if (!String(address).includes("/log/")) return ask(address, ...more);
    window.fetch = ask;
    return new Promise(() => {});
  };
}"""


@pytest.mark.long
def test_logs_of_several_instances_come_in_the_order_of_their_writing(workshop, open_page, axe):
    workshop.put("/duet/")
    for name in ("alto", "tenor"):
        workshop.put(f"/duet/queues/{name}/")
        workshop.put(f"/duet/instances/{name}/", queues=[name], pool="threads")
    for name in ("alto", "tenor"):
        workshop.running("duet", name)
    for name in ("alto", "tenor", "alto", "tenor"):
        (uuid,) = queue_urls(workshop, "duet", name, 1)
        assert workshop.ask("GET", f"/duet/query/{uuid}/wait/?timeout=20").status == 200
    page = open_page(workshop, "/admin/about")
    page.evaluate(_SLOW, "/alto/log/")
    page.evaluate(GO, "/admin/logs?app=duet&q=received&only=1")
    expect(page.locator(".log-line")).to_have_count(4)
    assert page.locator(".log-source").all_inner_texts() == ["alto", "tenor", "alto", "tenor"]
    assert violations(page, axe) == []

    page.evaluate(_DEAF)
    page.evaluate(GO, "/admin/logs?instance=alto")
    expect(page.locator(".log-status")).to_have_text("Opening the log · 0 lines")
    page.evaluate(
        """async () => {
          const { live } = await fromPage("live");
          for (const status of ["lost", "connecting", "live"]) {
            live.status.set(status);
            await new Promise((told) => live.status.subscribe(told));
          }
        }"""
    )
    expect(page.get_by_role("log")).to_contain_text("ready.")

    page.evaluate(GO, "/admin/logs?app=duet")
    press(page, "Choose instances")
    choice = dialog(page, "Choose instances")
    choice.get_by_role("searchbox").fill("tenor")
    choice.get_by_label("tenor").uncheck()
    press(choice, "Show")
    expect(page).to_have_url(re.compile(r"instance=alto$"))


@pytest.mark.long
def test_a_pattern_that_takes_too_long_is_given_up_and_the_page_lives_on(workshop, open_page):
    workshop.put("/sleepy/")
    workshop.put("/sleepy/instances/sloth/", pool="threads")
    workshop.running("sleepy", "sloth")
    page = open_page(workshop, "/admin/about")
    page.watch.allow("reply: GET .*/log/chunk/.*: 400")
    page.evaluate(GO, "/admin/logs?instance=sloth&q=/^(.%2B)%2B~$/&only=1")
    fault = page.get_by_text("a pattern that takes too long")
    expect(fault).to_be_visible()
    find = page.get_by_role("searchbox", name="Find in the log")
    find.fill("/ready\\.$/")
    expect(fault).to_be_hidden()
    expect(page.locator(".log-line")).to_have_count(1)
    expect(page.locator(".log-line mark")).to_have_text("ready.")
    page.get_by_label("Only lines that match").uncheck()
    expect(page.locator(".log-line").nth(1)).to_be_attached()
    expect(page.locator(".log-line mark")).to_have_count(1)


@pytest.mark.long
def test_a_log_that_cannot_be_shown_says_why(workshop, open_page):
    page = open_page(workshop, "/admin/logs?instance=nobody", phone=True)
    expect(page.get_by_text("The log of nobody cannot be shown")).to_be_visible()
    expect(page.get_by_text("There is no such instance.")).to_be_visible()
    expect(page.locator(".log-status")).to_have_text("0 lines")
    assert overflow_px(page) == 0
    press(page, "Choose instances")
    expect(dialog(page, "Choose instances").get_by_text("0 of at most 8 chosen")).to_be_visible()


#: Writes more lines than are kept; what is left, and how long the writing took.
_FLOOD = """async () => {
  const { LogView } = await fromPage("logs/log-view");
  let told = {};
  const view = new LogView({ onState: (state) => { told = state; } });
  document.querySelector("#main").append(view.element);
  const line = (n) => `[2026-11-21 10:00:00,000: INFO/MainProcess] line ${n}`;
  for (let n = 0; n < 14000; n += 2000) {
    view.add("w", Array.from({ length: 2000 }, (_, each) => line(n + each)));
    await new Promise(requestAnimationFrame);
  }
  await new Promise(requestAnimationFrame);
  view.pause();
  for (let n = 0; n < 24; n += 1) view.add("w", Array.from({ length: 500 }, () => line("late")));
  const paused = { ...told, rows: view.list.childElementCount };
  view.resume();
  const first = view.list.firstChild.textContent;
  const rows = view.list.childElementCount;
  view.close();
  view.element.remove();
  return { paused, rows, first };
}"""


@pytest.mark.long
def test_no_more_lines_are_kept_than_a_page_can_bear(workshop, open_page):
    page = open_page(workshop, "/admin/about")
    found = page.evaluate(_FLOOD)
    assert found["paused"]["rows"] == 10_000
    assert found["paused"]["waiting"] == 12_000
    assert found["rows"] == 10_000
    assert "late" in found["first"]


@pytest.mark.long
def test_the_command_for_too_many_logs_follows_the_same_instances(workshop, open_page):
    names = [f"crowd{number}" for number in range(9)]
    for name in names:
        workshop.put(f"/crowd/instances/{name}/", is_enabled=False)
    workshop.put("/apart/instances/hermit/", is_enabled=False)
    page = open_page(workshop, "/admin/logs?app=crowd")
    command = page.locator(".log-troubles code")
    expect(command).to_have_text("cyme logs -f -a crowd")
    page.evaluate(GO, "/admin/logs?app=crowd&instance=hermit,no such")
    expect(command).to_have_text(f"cyme logs -f hermit {' '.join(names)}")
