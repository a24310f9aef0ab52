"""An earlier worker is shown with its task, and ended from the page."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, press, told
from tests.browser.chromium import violations
from tests.browser.conftest import wait_live
from tests.system.branches import lives
from tests.waiting import eventually

APPLICATION = """
import pathlib, time
from celery import Celery
app = Celery("slow")
app.conf.task_default_queue = "slow"  # workers of other tests consume from "celery"

@app.task(name="slow.hang")
def hang():
    pathlib.Path("begun").touch()
    time.sleep(3600)
"""

FINISHING = """async () => {
    const { events } = (await fromPage("live")).live;
    const event = { id: "again", kind: "instance.finishing", instance: "slow1" };
    events.add([{ ...events.all()[0], ...event }]);
}"""


@pytest.mark.long
def test_an_earlier_worker_is_shown_and_ended(workshop, open_page, axe, tmp_path):
    (tmp_path / "slow.py").write_text(APPLICATION)
    workshop.put("/slow/", celery_app="slow", workdir=str(tmp_path))
    workshop.put("/slow/instances/slow1/", max_concurrency=2)
    old = workshop.running("slow", "slow1")["pids"][0]
    assert workshop.post("/slow/tasks/?name=slow.hang").status == 202
    eventually((tmp_path / "begun").exists, 30)
    page = open_page(workshop, "/admin/instances/slow1")
    panel = page.locator(".earlier-workers")
    expect(panel).to_be_hidden()

    workshop.post("/slow/instances/slow1/restart/")
    expect(panel).to_contain_text(f"slow1, process {old} on branch1", timeout=WORKER_MS)
    expect(panel.get_by_role("link", name="slow.hang")).to_have_attribute(
        "href", re.compile("^/admin/tasks/slow/."), timeout=WORKER_MS
    )
    expect(page.locator("#main")).to_contain_text("with 1 earlier worker", timeout=WORKER_MS)
    expect(page.locator(".process-list")).to_contain_text(f"{old} earlier", timeout=WORKER_MS)
    workshop.running("slow", "slow1")
    assert not violations(page, axe)

    # A reply from before the restart arrives after the restart's event.
    held = []
    page.route("**/earlier-workers/*", lambda route: held.append(route), times=1)  # noqa: PLW0108
    page.reload()
    wait_live(page)
    page.evaluate(FINISHING)
    expect(panel).to_be_visible()
    held[0].fulfill(json=[])
    expect(panel).to_be_hidden()
    expect(panel).to_be_visible()

    press(panel, "End now")
    press(dialog(page, f"End process {old}?"), "End it")
    told(page, "The earlier worker of slow1 is ending")
    eventually(lambda: not lives(old), 30)
    expect(panel).to_be_hidden(timeout=WORKER_MS)
    assert workshop.running("slow", "slow1")["pids"][0] != old
    workshop.put("/slow/instances/slow1/", is_enabled=False)
