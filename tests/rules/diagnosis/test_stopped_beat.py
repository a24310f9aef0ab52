"""Several periodic tasks that stop together are a finding. One that stops may be meant."""

from cyme.models.task_events import RECEIVED
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules import timed
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import NameFacts
from cyme.watching.ledger.outcomes import NameOutcomes
from tests.rules.diagnosis.builders import NOW, facts, worker
from tests.rules.diagnosis.shop import Shop
from tests.rules.review.builders import Past


def shop_with(**periods_s):
    shop = Shop().flow("mail", 1, 0.1)
    for name, period_s in periods_s.items():
        shop.every(name, period_s, 0.2)
    return shop.run(130)


def test_a_beat_that_dies_is_a_finding_until_it_is_back():
    shop = shop_with(sync=10, sweep=20)
    schedules, shop.schedules = shop.schedules, {}
    (found,) = shop.run(90).looks[-1].findings
    assert found.cause is Cause.TASKS_STOPPED
    assert found.reason.startswith("sweep and sync have stopped together")
    assert shop.run(1000, 200).looks[-1].findings
    shop.schedules = schedules
    assert not shop.run(60).looks[-1].findings


def test_tasks_that_stop_while_another_goes_on_are_no_finding():
    shop = shop_with(sync=10, sweep=20, ping=5)
    del shop.schedules["sync"], shop.schedules["sweep"]
    assert not any(each.findings for each in shop.run(120).looks)


def test_tasks_that_stop_one_after_the_other_are_no_finding():
    shop = shop_with(sync=10, sweep=20)
    del shop.schedules["sync"]
    del shop.run(100).schedules["sweep"]
    assert not any(each.findings for each in shop.run(120).looks)


def stopped(name, ago_s=200, **more):
    """A name that came every 10 s, and that only its account remembers."""
    account = Past(name, ago_s + 90).runs(0.1, 10, every_s=10).account
    latest = SeenTask("t1", RECEIVED, parent=more.pop("parent", ""))
    outcomes = NameOutcomes(arrived_at=NOW - ago_s, latest=latest, **more)
    return NameFacts(name=name, outcomes=outcomes, app="shop", queue="orders", errors=account)


def has_finding(*names, **more):
    known = facts(worker(), depth=0, names=names, **more)
    return any(isinstance(each, timed.Fallback) for each in timed.stopped_timers(known))


def test_the_accounts_show_the_timers_of_a_busy_broker():
    assert has_finding(stopped("sync"), stopped("sweep"))
    assert not has_finding(stopped("sync"), stopped("sweep", parent="t0"))
    flood = replace(stopped("sweep"), errors=Past("sweep").runs(0.1, 30, every_s=0.1).account)
    assert not has_finding(stopped("sync"), flood)


def test_a_pause_at_night_a_disabled_schedule_and_a_day_old_stop_are_no_finding():
    assert not has_finding(stopped("sync"), stopped("sweep", longest_gap_s=8 * 3600))
    assert not has_finding(stopped("sync"), stopped("sweep"), switched_off=frozenset({"sync"}))
    assert not has_finding(stopped("sync", 90_000), stopped("sweep", 90_000))


def test_the_finding_gives_way_to_one_that_knows_the_beat():
    known = facts(worker(), depth=0, names=(stopped("sync"), stopped("sweep")))
    (fallback,) = timed.stopped_timers(known)
    assert fallback.unless(fallback.statement)
    assert not fallback.unless(replace(fallback.statement, app="other"))
