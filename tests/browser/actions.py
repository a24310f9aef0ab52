"""What the tests of several screens do on them."""

import json
import re
from secrets import token_hex

from playwright.sync_api import expect

from tests.browser.chromium import PATIENCE_S
from tests.browser.conftest import wait_live
from tests.waiting import eventually

#: A worker has so long to start, to stop, or to be started anew, in milliseconds.
WORKER_MS = 40_000

#: Goes to an address as a link does, and loads nothing anew.
GO = "async (path) => (await fromPage('router')).go(path)"


_TAKE_MESSAGE = """(words) => {
  const at = window.messages.findIndex((message) => message.includes(words));
  return at >= 0 && Boolean(window.messages.splice(at, 1));
}"""


def press(place, name):
    """Press the button that is called exactly so."""
    place.get_by_role("button", name=name, exact=True).click()


def dialog(page, name):
    """Return the open dialog whose title begins so."""
    found = page.get_by_role("dialog", name=re.compile(f"^{re.escape(name)}"))
    expect(found).to_be_visible()
    return found


def told(page, words):
    """See that a message of the page says so, and forget it: the next may say the same."""
    eventually(lambda: page.evaluate(_TAKE_MESSAGE, words), PATIENCE_S)


def no_dialog(page):
    """See that no dialog is open."""
    expect(page.get_by_role("dialog")).to_have_count(0)


def log_in(page, branch, role):
    """Go on as somebody with a token of that role."""
    reply = branch.ask(
        "PUT",
        f"/branches/{branch.name}/tokens/{role}-{token_hex(4)}/?role={role}",
        headers={"Authorization": f"Bearer {branch.admin_token}"},
    )
    assert reply.status == 201, reply.body
    # A login in the page would end its earlier session while requests of that are under way.
    login = branch.ask(
        "POST",
        "/admin/session/",
        body=json.dumps({"token": reply.json["token"]}),
        headers={"Content-Type": "application/json"},
    )
    name, _, value = login.headers["set-cookie"].partition(";")[0].partition("=")
    page.context.add_cookies([{"name": name, "value": value, "url": branch.url}])
    page.reload()
    wait_live(page)


def queue_urls(branch, app, queue, count):
    """Queue requests of a path that always answers; return the ids of the tasks."""
    ids = []
    for _ in range(count):
        reply = branch.ask("GET", f"/{app}/queue/{queue}/{branch.url}/ping/")
        assert reply.status == 202, reply.body
        ids.append(str(reply.member("uuid")))
    return ids
