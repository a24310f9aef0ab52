"""Tables: a thousand rows, their keys, their selection."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.chromium import DESKTOP, PHONE
from tests.browser.conftest import opening
from tests.system.clusters import show
from tests.waiting import eventually

ROWS = 1_000
FIRST_PAINT_MS_MAX = 1_000
UPDATE_MS_MAX = 50

BUILD = """async (count) => {
  const { createTable } = await fromPage("table/table");
  const { stateBadge } = await fromPage("parts");
  window.table?.destroy();
  document.querySelector("#main").replaceChildren();
  const rows = Array.from({ length: count }, (_, i) => (
    { name: `w${i}`, state: i % 7 ? "running" : "backoff",
      cpu: (i * 37) % 100, app: `app${i % 5}` }));
  const painted = () => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
  window.opened = [];
  const table = createTable({
    label: "Rows", selectable: true, sort: { by: "name", down: false },
    open: (row) => window.opened.push(row.name),
    onSelect: (keys) => { window.selected = [...keys]; },
    columns: [
      { id: "name", label: "Name", head: true, value: (row) => row.name },
      { id: "state", label: "State", value: (row) => row.state,
        render: (row) => stateBadge(row.state) },
      { id: "cpu", label: "CPU", align: "end", first: "down", value: (row) => row.cpu },
      { id: "app", label: "App", value: (row) => row.app },
    ],
  });
  document.querySelector("#main").append(table.node);
  table.setRows(rows);
  await painted();
  window.table = table;
  window.rows = rows;
  window.painted = painted;
}"""

UPDATE = """async (rounds) => {
  for (let round = 0; round < rounds; round += 1) {
    const third = window.rows.filter((_, i) => i % 3 === 0);
    window.table.change(third.map((row) => ({ ...row, cpu: (row.cpu + round + 1) % 100 })));
    await window.painted();
  }
}"""
ROUNDS = 20


def busy_ms(page, run):
    """Return for how long something keeps the page's thread busy, script, layout and paint.

    What the processors do meanwhile for others does not count.
    """
    session = page.context.new_cdp_session(page)
    session.send("Performance.enable", {"timeDomain": "threadTicks"})

    def busy_s():
        metrics = session.send("Performance.getMetrics")["metrics"]
        return next(each["value"] for each in metrics if each["name"] == "TaskDuration")

    before_s = busy_s()
    run()
    return (busy_s() - before_s) * 1000


@pytest.fixture(scope="module")
def page(browser, kept_pages, cluster):
    with opening(browser, kept_pages) as open_page:
        yield open_page(cluster[0], "/admin/about")


def drawn(page):
    return page.evaluate(
        "[...document.querySelectorAll('tbody:not(.pad) th')].map((cell) => cell.textContent)"
    )


@pytest.mark.long
def test_a_thousand_rows_paint_at_once_and_change_without_a_jerk(page):
    first_paint_ms = busy_ms(page, lambda: page.evaluate(BUILD, ROWS))
    update_ms = busy_ms(page, lambda: page.evaluate(UPDATE, ROUNDS)) / ROUNDS
    page.evaluate("window.table.sortBy('cpu', true)")
    resorted_ms = busy_ms(page, lambda: page.evaluate(UPDATE, ROUNDS)) / ROUNDS
    show("first paint", first_paint_ms, "ms")
    show("update", update_ms, "ms")
    show("update that changes the order", resorted_ms, "ms")
    assert first_paint_ms < FIRST_PAINT_MS_MAX
    assert update_ms < UPDATE_MS_MAX
    assert resorted_ms < UPDATE_MS_MAX
    assert len(drawn(page)) < 100, "only what is in sight has elements"
    assert page.get_by_role("table").get_attribute("aria-rowcount") == str(ROWS + 1)


@pytest.mark.long
def test_every_row_is_reached_by_scrolling(page):
    for size in (PHONE, DESKTOP):
        page.set_viewport_size(size)
        page.evaluate(BUILD, ROWS)
        page.evaluate("document.querySelector('#main').scrollTop = 1e9")
        expect(page.get_by_role("rowheader", name="w999", exact=True)).to_be_visible()
        page.evaluate(
            "(main => { main.scrollTop = main.scrollHeight / 2 })(document.querySelector('#main'))"
        )
        expect(page.get_by_role("rowheader", name="w500", exact=True)).to_be_attached()
        page.evaluate("document.querySelector('#main').scrollTop = 0")
        expect(page.get_by_role("rowheader", name="w0", exact=True)).to_be_visible()


def test_rows_are_walked_opened_and_selected_by_keys(page):
    page.evaluate(BUILD, ROWS)
    page.locator("tbody:not(.pad) tr").first.focus()
    page.keyboard.press("Shift+ArrowDown")
    assert page.evaluate("window.selected.sort()") == ["w0", "w1"]
    page.keyboard.press("Escape")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    page.keyboard.press("End")
    expect(page.locator("tr:focus")).to_contain_text("w999")
    page.keyboard.press("Enter")
    assert page.evaluate("window.opened") == ["w2", "w999"]
    page.keyboard.press("Home")
    page.keyboard.press("Space")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Shift+ArrowDown")
    assert page.evaluate("window.selected.sort()") == ["w0", "w1", "w2"]
    page.keyboard.press("Control+a")
    assert page.evaluate("window.selected.length") == ROWS
    page.keyboard.press("Escape")
    assert page.evaluate("window.selected.length") == 0


def test_rows_are_selected_by_pressing_and_only_those_that_are_shown(page):
    page.evaluate(BUILD, ROWS)
    page.get_by_role("checkbox", name="Select w3", exact=True).click()
    page.get_by_role("checkbox", name="Select w6", exact=True).click(modifiers=["Shift"])
    eventually(lambda: page.evaluate("window.selected?.length === 4"))
    assert page.evaluate("window.selected.sort()") == ["w3", "w4", "w5", "w6"]
    page.evaluate("window.table.filter((row) => row.app === 'app0')")
    assert page.evaluate("window.selected") == ["w5"], "what is hidden is not selected"
    page.get_by_role("checkbox", name="Select all rows").click()
    assert page.evaluate("window.selected.length") == ROWS / 5
    page.evaluate("window.table.filter(null)")
    page.get_by_text("w8", exact=True).click()
    assert page.evaluate("window.opened") == ["w8"]


def test_columns_sort_both_ways_and_tell_so(page):
    page.evaluate(BUILD, 20)
    assert drawn(page)[:3] == ["w0", "w1", "w2"], "figures in names count as figures"
    page.get_by_role("button", name="CPU").click()
    head = page.get_by_role("columnheader", name="CPU")
    assert head.get_attribute("aria-sort") == "descending"
    values = page.locator("td[data-column=cpu]").all_inner_texts()
    assert values == [
        str(value) for value in sorted((i * 37 % 100 for i in range(20)), reverse=True)
    ]
    page.get_by_role("button", name="CPU").click()
    assert head.get_attribute("aria-sort") == "ascending"


def test_only_cells_that_changed_are_drawn_again(page):
    page.evaluate(BUILD, 20)
    changes = page.evaluate(
        """async () => {
          const seen = [];
          const observer = new MutationObserver((all) => {
            seen.push(...all.map((one) => one.target.dataset?.column));
          });
          const body = document.querySelector("tbody:not(.pad)");
          observer.observe(body, { childList: true, subtree: true });
          window.table.change([{ ...window.rows[4], state: "disabled" }], ["w7"]);
          await window.painted();
          return seen;
        }"""
    )
    assert sorted(str(each) for each in changes) == ["None", "state"]
    assert "w7" not in drawn(page)


@pytest.mark.long
def test_a_row_that_moves_keeps_the_focus(page):
    page.evaluate(BUILD, 40)
    page.evaluate("window.table.sortBy('cpu', true)")
    page.evaluate("window.table.focusRow('w3')")
    row = page.get_by_role("row", name=re.compile(r"Select w3 w3\b"))
    expect(row).to_be_focused()
    for cpu in (999, -1):
        page.evaluate("cpu => window.table.change([{ ...window.rows[3], cpu }])", cpu)
        place = page.get_by_role("row").nth(1) if cpu > 0 else page.get_by_role("row").last
        expect(place).to_contain_text("w3")
        expect(row).to_be_focused()
