"""Hooks into beat take part in each run, or are named as stopping."""

import pytest

from cyme.models.prepared_tasks import plan_of
from tests.brokers.tasks import test_application_beat, test_application_hooks
from tests.brokers.tasks.test_application_beat import APPLICATION, DJANGO, ROWS, beat, entries_of
from tests.brokers.tasks.test_application_hooks import SHOP, run_of

django, acts = test_application_beat.django, test_application_hooks.acts

#: As Sentry's cron monitors do it.
MONITOR = """
import json
from celery import beat, signals

def watch_entries():
    original = beat.Scheduler.apply_entry
    def checking_in(scheduler, entry, **options):
        with open("acts", "a") as file:
            print(json.dumps([entry.name, entry.schedule.run_every.total_seconds()]), file=file)
        entry.options["headers"]["monitor"] = entry.name
        return original(scheduler, entry, **options)
    beat.Scheduler.apply_entry = checking_in
"""

AT_THE_START_OF_BEAT = """
@signals.beat_init.connect
def init_sentry(**_): watch_entries()

@signals.beat_init.connect
def write_liveness_file(**_): act("live")

beat.Scheduler.tick = lambda self: 0
"""


def test_each_run_passes_through_a_wrapper_around_beat(load, acts):
    shop = load(f"{SHOP}{MONITOR}watch_entries()")
    schedule = beat(shop)
    entries = entries_of(schedule)
    assert plan_of(entries["plain"].message).hook == "a library wraps beat's apply_entry"
    assert (schedule.stopping, acts()) == ((), [])
    assert shop.send_run(run_of(entries["plain"]), timeout_s=60).id == "run"
    check_in, message = acts()
    assert (check_in, message["monitor"], message["cyme_due"]) == (["plain", 5], "plain", 5)
    refused = shop.send_run(run_of(entries["refusing"]), timeout_s=60)
    assert (refused.id, "raised RuntimeError" in refused.why) == ("", True)


def test_sentry_is_set_up_once_and_other_hooks_are_named(load, acts):
    shop = load(SHOP + MONITOR + AT_THE_START_OF_BEAT)
    schedule = beat(shop, is_dry_run=True)
    assert schedule.stopping == (
        "shop.write_liveness_file (receives beat_init)",
        "shop (wraps Scheduler.tick)",
    )
    for _ in range(2):
        shop.send_run(run_of(entries_of(schedule)["plain"]), timeout_s=60)
        check_in, message = acts()
        assert (check_in, message["monitor"]) == (["plain", 5], "plain")


@pytest.mark.long
def test_a_wrapper_sees_the_name_and_the_schedule_of_a_row(load, acts, django):
    django(ROWS)
    shop = load(f"{DJANGO}{APPLICATION}{MONITOR}watch_entries()", BROKER="memory://")
    assert shop.send_run(run_of(entries_of(beat(shop))["tonight"]), timeout_s=60).id == "run"
    assert acts() == [["tonight", 86400]]
