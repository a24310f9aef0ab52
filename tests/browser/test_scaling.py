"""An operator sets a scaling policy, and changes the workers of a queue for an hour."""

import time
from datetime import datetime

import pytest
from playwright.sync_api import expect

from tests.browser.actions import WORKER_MS, dialog, log_in, press, told
from tests.browser.chromium import barriers
from tests.waiting import eventually


def left_s(instance, member):
    return datetime.fromisoformat(instance["scaling"][member]).timestamp() - time.time()


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_policy_is_set_and_turned_off(workshop, open_page, axe):
    workshop.put("/tide/", pool="threads")
    workshop.put("/tide/queues/waves/")
    page = open_page(workshop, "/admin/apps/tide")
    press(page, "Set up scaling")
    form = dialog(page, "Scale tide by waiting time")
    press(form, "Save")
    expect(form).to_contain_text("Enter the most workers.")
    form.get_by_label("Most workers").fill("3")
    form.get_by_label("Applies").select_option("1h")
    press(form, "Save")
    scaling = page.get_by_role("region", name="Scaling")
    expect(scaling).to_contain_text("1 to 3 workers, for a wait under 30")
    expect(scaling).to_contain_text("No scaling")
    expect(scaling).to_contain_text("1 worker, 0 waiting", timeout=WORKER_MS)
    expect(page.get_by_role("region", name="Instances")).to_contain_text("scaled")
    assert barriers(page, axe) == []
    press(page, "Turn off")
    press(dialog(page, "Turn off the scaling of tide"), "Turn off")
    expect(scaling).to_contain_text("Set up scaling")
    assert workshop.instance("tide", "tide-auto-1")["scaling"] is None


@pytest.mark.long
@pytest.mark.timeout(180)
def test_plus_and_minus_last_for_an_hour(workshop, open_page):
    workshop.put("/hourly/", pool="threads")
    workshop.put("/hourly/queues/peaks/")
    workshop.put("/hourly/instances/regular/", queues=["peaks"])
    workshop.running("hourly", "regular")
    page = open_page(workshop, "/admin/queues/hourly/peaks")
    page.get_by_label("for an hour").check()
    press(page, "Add a worker to peaks")
    told(page, "it finishes its tasks and is deleted")
    assert left_s(workshop.instance("hourly", "hourly-1"), "until") == pytest.approx(3600, abs=60)
    workshop.put("/hourly/instances/hourly-1/", until=1)
    eventually(lambda: workshop.get("/hourly/instances/") == ["regular"], 60)
    expect(page.locator(".stepper")).to_have_text("1 worker")
    press(page, "Remove a worker from peaks")
    press(dialog(page, "Stop regular for an hour"), "Stop")
    expect(page.locator(".stepper")).to_have_text("0 workers")
    told(page, "regular stops for an hour")
    stopped = workshop.instance("hourly", "regular")
    assert left_s(stopped, "stopped_until") == pytest.approx(3600, abs=60)


@pytest.mark.long
@pytest.mark.parametrize(
    ("app", "of_app", "own", "copied"),
    [
        ("beat-own", None, "-EB", "-E"),
        ("beat-app", "-E -B", None, "-E"),
        ("beat-bare", "-B", None, "--no-color"),
        ("beat-both", "-B", "--beat", "--no-color"),
    ],
)
def test_a_copy_runs_no_second_beat(workshop, open_page, app, of_app, own, copied):
    workshop.put(f"/{app}/", is_enabled=False, arguments=of_app)
    workshop.put(f"/{app}/instances/{app}/", arguments=own)
    copy = """async (name) => {
        const modules = ["api", "live", "instances/scaling"].map(fromPage);
        const [{ api }, { live }, m] = await Promise.all(modules);
        await live.ready;
        return m.copyInstance({ api, live }, live.instances.get(name));
    }"""
    assert open_page(workshop, "/admin/about").evaluate(copy, app)["arguments"] == copied


@pytest.mark.long
def test_a_copy_gets_the_secrets_of_its_model_and_never_their_masks(workshop, open_page):
    options = "--include=state?key=of-the-app"
    workshop.put("/keyed/", is_enabled=False, env={"KEY": "of-the-app"}, arguments=f"-B {options}")
    workshop.put("/keyed/instances/keyed/", env={"KEY": "its-own"})
    copy = """async () => {
        const modules = ["api", "live", "instances/scaling"].map(fromPage);
        const [{ api }, { live }, m] = await Promise.all(modules);
        await live.ready;
        return m.copyInstance({ api, live }, live.instances.get("keyed")).catch(String);
    }"""
    page = open_page(workshop, "/admin/about")
    page.watch.allow("reply: PUT .*: 400")  # type: ignore[attr-defined]
    assert "has a masked secret" in page.evaluate(copy)
    log_in(page, workshop, "admin")
    made = page.evaluate(copy)
    assert (made["name"], made["env"], made["arguments"]) == (
        "keyed-1",
        {"KEY": "its-own"},
        options,
    )


@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_group_gets_its_own_policy_and_the_scaling_pauses(workshop, open_page, axe):
    workshop.put("/delta/", pool="threads")
    workshop.put("/delta/queues/rivers/")
    workshop.put("/delta/scaling/", min=0, max=5)
    page = open_page(workshop, "/admin/apps/delta")
    scaling = page.get_by_role("region", name="Scaling")
    press(page, "Set a policy of rivers")
    form = dialog(page, "Scale rivers by waiting time")
    form.get_by_label("Most workers").fill("2")
    press(form, "Save")
    expect(scaling).to_contain_text("0 to 2 workers, for a wait under 30")
    assert workshop.get("/delta/scaling/queues/rivers/")["own"] == ["max"]
    press(scaling, "Pause")
    press(dialog(page, "Pause the scaling of delta"), "Pause")
    expect(scaling).to_contain_text("The scaling is paused")
    assert barriers(page, axe) == []
    press(scaling, "Resume")
    expect(scaling).not_to_contain_text("is paused")
    press(page, "Change the policy of rivers")
    press(dialog(page, "Scale rivers by waiting time"), "Delete the policy")
    expect(scaling).to_contain_text("The app's policy")
