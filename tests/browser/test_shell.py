"""What stands around every screen: addresses, keys, the palette, colours, the stream."""

import re
import signal

import pytest
from playwright.sync_api import expect

from tests.browser.actions import GO, dialog
from tests.browser.chromium import DESKTOP, PHONE, barriers, overflow_px, violations
from tests.browser.conftest import APP, wait_live
from tests.system.branches import Branch

Cluster = tuple[Branch, Branch]

SCREENS = {
    "": "Overview",
    "branches": "Branches",
    "branches/branch2": "branch2",
    "apps": "Apps",
    "workers": "Workers",
    "instances": "Instances",
    "queues": "Queues",
    "tasks": "Tasks",
    "workflows": "Workflows",
    "schedules": "Schedules",
    f"schedules/{APP}/nightly": "nightly",
    "performance": "Performance",
    "logs": "Logs",
    "events": "Events",
    "tokens": "Tokens",
    "about": "About and keys",
    "none/at/all": "There is no such screen",
}

#: One of each kind of screens, which are looked at in the dark and on a phone as well.
KINDS = {"", "instances", "logs", "events", "about"}


@pytest.mark.long
def test_every_screen_has_its_address_and_no_barrier(cluster, open_page, axe):
    page = open_page(cluster[0], "/admin/none/at/all")
    found = {}
    for path, title in SCREENS.items():
        page.evaluate(GO, f"/admin/{path}")
        expect(page.locator("#main:not([aria-busy]) h1")).to_have_text(title)
        assert page.title().endswith("branch1 · Cyme")
        found[path] = (barriers if path in KINDS else violations)(page, axe)
    assert {path: words for path, words in found.items() if words} == {}


@pytest.mark.long
def test_names_that_break_nowhere_stay_inside_the_window(workshop, open_page):
    app, queue, name = "W" * 60, "Q" * 60, "M" * 60
    workshop.put(f"/{app}/")
    workshop.put(f"/{app}/queues/{queue}/")
    workshop.put(f"/{app}/schedules/{name}/", task=f"{name}.{name}", cron="0 3 * * *", queue=queue)
    workshop.put(f"/{app}/instances/{name}/", queues=[queue], is_enabled=False)
    page = open_page(workshop)
    titles = {
        f"apps/{app}": app, f"instances/{name}": name, f"queues/{app}/{queue}": queue,
        f"schedules/{app}/{name}": name,
        "apps": "Apps", "instances": "Instances", "queues": "Queues", "events": "Events",
        "schedules": "Schedules",
        f"logs?instance={name}": "Logs", "": "Overview",
    }  # fmt: skip
    cut = {}
    for path, title in titles.items():
        page.evaluate(GO, f"/admin/{path}")
        expect(page.locator("#main:not([aria-busy]) h1")).to_have_text(title)
        expect(page.locator("#main")).to_contain_text(re.compile("W{60}|Q{60}|M{60}"))
        cut[path[:11]] = cut_px(page)

    # The rows of a long list are all equally high, so that nothing in them breaks.
    real = workshop.instance(app, name)
    many = [{**real, "name": f"{name}{number}"} for number in range(130)]
    page.route("**/instances/?details=1&*", lambda route: route.fulfill(json=many))
    page.goto("/admin/instances")
    expect(page.locator(".tally")).to_have_text("130 instances")
    cut["many"] = cut_px(page)
    page.set_viewport_size(PHONE)  # type: ignore[arg-type] # a typed dict
    for cell in ("th", ".queues-cell"):  # which have a line of their own there
        box = page.locator(f"tbody:not(.pad) {cell}").first.bounding_box()
        assert box["width"] > PHONE["width"] / 2
    assert {place: px for place, px in cut.items() if any(px.values())} == {}
    headers = {"Authorization": f"Bearer {workshop.admin_token}"}
    assert workshop.ask("DELETE", f"/{app}/?force=true", headers=headers).status == 200


def cut_px(page):
    """Return how much of a screen is cut off in windows of several widths, in pixels."""
    found = {}
    for width in (PHONE["width"], 700, 1280, DESKTOP["width"]):
        page.set_viewport_size({"width": width, "height": 800})
        found[width] = overflow_px(page)
    return found


@pytest.mark.long
def test_keys_lead_everywhere(cluster, open_page):
    page = open_page(cluster[0])
    page.keyboard.press("g")
    page.keyboard.press("b")
    expect(page).to_have_url(re.compile("/admin/branches$"))
    expect(page.locator("h1")).to_be_focused()
    page.keyboard.press("/")
    expect(page.get_by_role("searchbox", name="Search branches")).to_be_focused()
    page.keyboard.type("branch2ge?")
    expect(page.get_by_role("searchbox")).to_have_value("branch2ge?")
    expect(page).to_have_url(re.compile(r"/admin/branches\?q=branch2ge%3F$"))
    page.keyboard.press("Escape")
    page.keyboard.press("Escape")
    page.keyboard.press("?")
    dialog = page.get_by_role("dialog", name="Keyboard shortcuts")
    expect(dialog).to_contain_text("Find anything")
    page.keyboard.press("Escape")
    expect(dialog).to_have_count(0)


def test_the_palette_finds_screens_and_things(cluster, open_page):
    page = open_page(cluster[0])
    expect(page.locator(".tiles")).to_contain_text("2 of 2")
    page.keyboard.press("Control+k")
    box = page.get_by_role("combobox", name="Find anything")
    expect(box).to_be_focused()
    box.fill("mailr")
    expect(page.get_by_role("listbox").get_by_role("option", selected=True)).to_contain_text(
        "mailer"
    )
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("/admin/instances/mailer$"))
    page.keyboard.press("Control+k")
    box.fill("zzzz")
    expect(page.get_by_role("listbox", name="Matches")).to_have_text("TasksTasks with “zzzz”")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(r"/admin/tasks\?q=zzzz$"))


@pytest.mark.long
def test_the_palette_finds_what_can_be_done_and_asks_before_it_ends_a_worker(cluster, open_page):
    page = open_page(cluster[0])
    expect(page.locator(".tiles")).to_contain_text("2 of 2")
    page.keyboard.press("Control+k")
    box = page.get_by_role("combobox", name="Find anything")
    box.fill("stop mailer")
    chosen = page.get_by_role("listbox").get_by_role("option", selected=True)
    expect(chosen).to_contain_text("Stop mailer")
    page.keyboard.press("Enter")
    asked = page.get_by_role("dialog", name="Stop mailer?")
    expect(asked).to_be_visible()
    page.keyboard.press("Escape")
    expect(asked).to_have_count(0)
    assert cluster[0].instance(APP, "mailer")["is_enabled"] is True
    page.keyboard.press("Control+k")
    box.fill("log resizer")
    expect(chosen).to_contain_text("Log of resizer")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(r"/admin/logs\?instance=resizer$"))
    page.keyboard.press("Control+k")
    box.fill("declare")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog", name="Declare a queue")).to_be_visible()
    page.go_back()
    expect(page.get_by_role("dialog")).to_have_count(0)
    expect(page).to_have_url(re.compile(r"/admin/logs\?instance=resizer$"))
    page.go_forward()
    expect(page.locator("h1")).to_have_text("Queues")
    expect(page.get_by_role("dialog")).to_have_count(0)


@pytest.mark.long
def test_the_menu_of_who_is_there_goes_when_something_else_is_pressed(cluster, open_page):
    page = open_page(cluster[0])
    menu = page.get_by_role("button", name="Log in with a token")
    page.get_by_label("Local operator, operator").click()
    expect(menu).to_be_visible()
    page.get_by_role("heading", name="Overview").click()
    expect(menu).to_be_hidden()
    page.get_by_label("Local operator, operator").click()
    page.get_by_role("button", name="Shortcuts", exact=True).click()
    expect(page.get_by_role("dialog", name="Keyboard shortcuts")).to_be_visible()
    page.keyboard.press("Escape")
    expect(menu).to_be_hidden()


@pytest.mark.long
def test_the_chosen_colours_are_kept(cluster, open_page):
    page = open_page(cluster[0])
    body = page.locator("body")
    light = body.evaluate("body => getComputedStyle(body).backgroundColor")
    page.get_by_role("button", name="Dark").click()
    expect(body).not_to_have_css("background-color", light)
    page.reload()
    wait_live(page)
    expect(body).not_to_have_css("background-color", light)
    page.get_by_role("button", name="System setting").click()
    expect(body).to_have_css("background-color", light)


@pytest.mark.long
def test_going_back_brings_the_screen_before(cluster, open_page):
    page = open_page(cluster[0], "/admin/branches")
    page.set_viewport_size({"width": 600, "height": 400})
    page.get_by_role("searchbox").fill("branch")
    expect(page).to_have_url(re.compile("q=branch$"))
    page.get_by_role("link", name="branch2", exact=True).scroll_into_view_if_needed()
    place = page.evaluate("document.querySelector('#main').scrollTop")
    assert place
    page.get_by_role("link", name="branch2", exact=True).click()
    expect(page.locator("h1")).to_have_text("branch2")
    page.go_back()
    expect(page.locator("h1")).to_have_text("Branches")
    assert page.evaluate("document.querySelector('#main').scrollTop") == place
    page.go_forward()
    expect(page.locator("h1")).to_have_text("branch2")


@pytest.mark.long
def test_the_first_tab_skips_to_the_screen(cluster, open_page):
    page = open_page(cluster[0])
    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Skip to the screen")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator("#main")).to_be_focused()


@pytest.mark.long
def test_a_phone_has_the_screens_in_a_drawer(cluster, open_page):
    page = open_page(cluster[0], phone=True)
    links = page.get_by_role("navigation", name="Screens")
    expect(links).not_to_be_visible()
    page.get_by_role("button", name="Menu").click()
    expect(links).to_be_visible()
    links.get_by_role("link", name="Branches").click()
    expect(page.locator("h1")).to_have_text("Branches")
    expect(links).not_to_be_visible()


@pytest.mark.long
def test_a_reply_that_lacks_a_slow_branch_brings_a_warning(cluster, open_page):
    def without_b9(route):
        reply = route.fetch()
        route.fulfill(response=reply, headers={**reply.headers, "Cyme-Missing-Branches": "b9"})

    page = open_page(cluster[0])
    page.route(re.compile(r"/cluster/tasks/\?"), without_b9)
    page.goto("/admin/tasks")
    expect(page.locator(".toast")).to_contain_text("No answer in time from b9.")


def test_a_screen_that_fails_leaves_the_others_alone(cluster, open_page):
    page = open_page(cluster[0])
    page.watch.allow("screens/about|The screen about failed|Failed to fetch dynamically")  # type: ignore[attr-defined]
    # Once: as where old parts of the page and new ones do not fit since the branch was upgraded.
    page.route("**/screens/about.js", lambda route: route.abort(), times=1)
    page.keyboard.press("g")
    page.keyboard.press("h")
    expect(page.locator("h1")).to_have_text("About and keys")
    page.route("**/screens/about.js", lambda route: route.abort())
    page.reload()
    expect(page.locator("h1")).to_have_text("This screen failed")
    page.goto("/admin/")
    wait_live(page)
    page.keyboard.press("g")
    page.keyboard.press("h")
    expect(page.locator("h1")).to_have_text("This screen failed")
    page.keyboard.press("g")
    page.keyboard.press("o")
    expect(page.locator("h1")).to_have_text("Overview")


@pytest.mark.long
def test_the_page_lives_through_what_becomes_of_its_branch(start_branch, open_page):
    branch = start_branch()  # type: ignore[operator]
    page = open_page(branch, "/admin/tasks?create=url", alone=True)
    page.watch.allow("request: |ERR_INCOMPLETE_CHUNKED|ERR_CONNECTION_RE|ERR_EMPTY")  # type: ignore[attr-defined]
    banner = page.locator(".banner")
    form = dialog(page, "Queue a URL")
    expect(form.get_by_text("There is no app yet")).to_be_visible()
    expect(form.get_by_role("button", name="Queue it")).to_be_disabled()
    page.evaluate(GO, "/admin/queues")
    commands = "cyme create app shop\ncyme create queue orders -a shop"
    expect(page.get_by_role("main").locator("pre")).to_have_text(commands)
    page.evaluate(GO, "/admin/")
    expect(page.get_by_role("heading", name="First steps")).to_be_visible()
    branch.put("/gone/")
    expect(page.locator(".lead").first).to_contain_text("1 app,")
    expect(page.locator(".step[data-state=done]")).to_contain_text("Add your Celery")
    page.evaluate(GO, "/admin/apps")
    expect(page.get_by_role("rowheader", name="gone")).to_be_visible()

    # What changed while the page heard nothing is there afterwards.
    branch.stop()
    expect(banner).to_contain_text("Branch branch1 does not answer")
    page.route("**/events/?rows=1&*", lambda route: route.abort())
    branch.start()
    branch.put("/came/")
    headers = {"Authorization": f"Bearer {branch.admin_token}"}
    assert branch.ask("DELETE", "/gone/", headers=headers).status == 200
    expect(page.get_by_role("rowheader", name="gone")).to_be_visible()
    page.unroute("**/events/?rows=1&*")
    expect(page.get_by_role("rowheader", name="came")).to_be_visible()
    expect(page.get_by_role("rowheader", name="gone")).to_have_count(0)
    expect(banner).to_be_hidden()

    # A branch that hangs is not taken for a calm one.
    page.clock.install()
    page.reload()
    wait_live(page)
    assert branch.process is not None
    branch.process.send_signal(signal.SIGSTOP)
    try:
        page.clock.fast_forward("00:30")
        expect(banner).to_contain_text("Branch branch1 does not answer")
        expect(page.locator(".connection")).to_have_text("Reconnecting")
    finally:
        branch.process.send_signal(signal.SIGCONT)
    expect(banner).to_be_hidden()
    expect(page.locator(".connection")).to_have_text("Live")
