"""Fixtures of the tests that use the page as people do: a browser, and real branches."""

import os
from contextlib import contextmanager

import pytest
from playwright.sync_api import expect

from tests.browser.chromium import (
    DESKTOP,
    NOTE_MESSAGES,
    PATIENCE_S,
    PHONE,
    Watch,
    axe_source,
    chromium,
)
from tests.browser.week import give_a_week
from tests.system.clusters import together
from tests.system.conftest import room, start_branch, target  # noqa: F401 - fixtures

#: Where a page rests between tests: another site would take another process of the browser.
REST = "/ping/"

APP = "shop"
QUEUES = ("emails", "thumbnails")
INSTANCES = ("mailer", "resizer")


@pytest.fixture(scope="session")
def browser():
    """Yield a running browser."""
    expect.set_options(timeout=PATIENCE_S * 1000)
    with chromium() as running:
        yield running


@pytest.fixture(scope="session")
def axe():
    """Return the program that looks for barriers, or None: the rest of a test runs without it."""
    return axe_source() if "CYME_TEST_AXE" in os.environ else None


@pytest.fixture(scope="session")
def kept_pages(browser):
    """Return pages that no test uses at this moment, by their branch and size."""
    return {}


@pytest.fixture
def open_page(browser, kept_pages):
    with opening(browser, kept_pages) as open_one:
        yield open_one


@contextmanager
def opening(browser, kept_pages):
    """Yield a function that opens the page of a branch, and sees that nothing goes wrong on it.

    ``open_page(branch, "/admin/events", phone=True, dark=True)`` returns the page, on which
    everything is there and live; its ``watch`` is ``page.watch``. To open one costs more than most
    tests do on it, so it is loaded anew for the next test, with nothing kept; one that a test
    changes for good, by a clock, a script or a second tab, is ``alone``.
    """
    opened = []

    def open_one(branch, path="/admin/", *, phone=False, dark=False, is_closed=False, alone=False):
        key = (branch.url, phone)
        page = (not alone and kept_pages.pop(key, None)) or new_page(browser, *key)
        opened.append((page, None if alone else key))
        page.set_viewport_size(PHONE if phone else DESKTOP)
        page.emulate_media(color_scheme="dark" if dark else "light")
        if is_closed:
            page.watch.allow(r"reply: GET .*/admin/session/: 401")
        page.goto(path)
        if not is_closed:
            wait_live(page)
        return page

    try:
        yield open_one
    finally:
        for page, key in opened:
            if key is None or key in kept_pages:
                page.context.close()
            else:
                page.evaluate("localStorage.clear()")
                page.unroute_all(behavior="ignoreErrors")
                page.goto(REST)
                page.context.clear_cookies()  # an open page would get 401 without them
                kept_pages[key] = page
        troubles = [page.watch.take() for page, _ in opened]
    assert [each for each in troubles if each] == []


def new_page(browser, url, phone):
    """Return a page for the addresses of a branch; its watch notes what goes wrong on it."""
    context = browser.new_context(
        base_url=url, has_touch=phone, reduced_motion="reduce", accept_downloads=True
    )
    context.set_default_timeout(PATIENCE_S * 1000)
    context.add_init_script(NOTE_MESSAGES)
    page = context.new_page()
    page.watch = Watch(page)
    return page


def wait_live(page):
    """Wait until a screen stands, and the page hears what happens."""
    page.wait_for_selector("#main:not([aria-busy]) h1")
    page.wait_for_selector(".connection[data-tone=ok]")


@pytest.fixture(scope="session")
def cluster(browser):
    """Yield two branches that run something, for tests that leave everything as it is."""
    with together(branch1=(), branch2=()) as branches:
        furnish(branches[0])
        yield branches


@pytest.fixture(scope="session")
def workshop(browser):
    """Yield a branch that tests change; each of them keeps to an app of its own."""
    with together(branch1=("--capacity", "2000", "--label", "zone=a")) as (branch,):
        yield branch


@pytest.fixture(scope="session")
def week(browser):
    """Yield a branch with a week of runs and no workers, for tests that change nothing."""
    with together(branch1=()) as (branch,):
        give_a_week(branch)
        yield branch


def furnish(branch):
    """Have a branch know an app with queues, and run instances of it."""
    branch.put(f"/{APP}/", max_concurrency=2)
    for queue in QUEUES:
        branch.put(f"/{APP}/queues/{queue}/")
    branch.put(f"/{APP}/schedules/nightly/", task="shop.report", cron="30 2 * * *", queue=QUEUES[0])
    for instance, queue in zip(INSTANCES, QUEUES, strict=True):
        branch.put(f"/{APP}/instances/{instance}/", queues=[queue], pool="threads")
    for instance in INSTANCES:
        branch.running(APP, instance)
