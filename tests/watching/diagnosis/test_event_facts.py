"""A diagnosis compares the counts of workers with their events, and names what it lacks."""

import pytest

from cyme.models.inspection import OutboxReport, OwnCount
from cyme.values import replace
from cyme.watching.diagnosis.facts import events
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause
from tests.controller.house import BROKER
from tests.watching.shop import IDLE


@pytest.fixture(autouse=True)
def _no_wait(monkeypatch):
    monkeypatch.setattr(events, "DOUBT_S", 0.0)
    monkeypatch.setattr(events, "POLL_S", 0.0)


def causes_after(shop, *counts, **more):
    """Return the causes about events after w1 has reported each count, ten seconds apart."""
    for count in counts:
        shop.clock.advance(10)
        own = OwnCount(count=count, pid=7, clock=count, uptime_s=9_999, **more)
        shop.inspections.answers["w1@b1"] = replace(IDLE, own_count=own)
        findings = shop.service.diagnoses.why().findings
    return [each.cause for each in findings if each.cause is Cause.EVENTS_MISSING]


def reasons(shop):
    return {each.reason for each in shop.service.missing_periods.of_tasks()} - {"turned-off"}


def test_tasks_without_events_are_a_finding_and_a_missing_period(shop):
    assert causes_after(shop, 5, 35, 35) == [Cause.EVENTS_MISSING]
    assert reasons(shop) == {"events-lost"}
    shop.hear("a", "started", pid=7)
    assert causes_after(shop, 36, 36, 36) == []
    assert "All is well" not in shop.service.diagnoses.why().verdict(has_muted=False)


def test_a_worker_whose_events_are_switched_off_lacks_nothing(shop):
    shop.put(extra_config="worker_send_task_events=false")
    assert (causes_after(shop, 5, 35, 35), reasons(shop)) == ([], set())


def test_a_branch_that_is_behind_blames_no_worker(shop):
    causes_after(shop, 5)
    shop.listeners.listening[BROKER.url].on_backlog(4.0, 0.1)
    assert (causes_after(shop, 35, 35), reasons(shop)) == ([], set())


def test_events_that_wait_are_a_period_only_meanwhile(shop):
    outbox = OutboxReport(waiting_events=2, events_trouble="refused")
    assert causes_after(shop, 0, outbox=outbox) == [Cause.EVENTS_MISSING]
    assert reasons(shop) == {"events-delayed"}
    assert (causes_after(shop, 0, outbox=OutboxReport()), reasons(shop)) == ([], set())


def test_a_refused_subscription_is_a_finding_and_leaves_a_note(shop):
    sink = shop.listeners.listening[BROKER.url]
    sink.on_lost("its user may not use a channel", is_refused=True)
    assert causes_after(shop, 0) == [Cause.EVENTS_MISSING]
    sink.on_connected()
    assert causes_after(shop, 0) == []
    assert "lacks task events" in shop.service.diagnoses.why().notes[0]


def test_a_lost_connection_forbids_all_is_well_for_a_while(shop):
    def verdict():
        return shop.service.diagnoses.why().verdict(has_muted=False)

    sink = shop.listeners.listening[BROKER.url]
    sink.on_lost("its node is down")
    shop.clock.advance(4)
    sink.on_connected()
    assert verdict().startswith("Nothing is stuck, but Cyme lacks task events")
    shop.clock.advance(LATELY_S + 1)
    assert "lacks task events" not in verdict()


REFUSED = OutboxReport(waiting_events=2, events_trouble="refused")


def test_a_worker_with_a_finding_about_its_events_is_no_blind_spot(shop):
    shop.service.running_workers.blind_spots = lambda explained, *_: {"w1"} - explained
    causes_after(shop, 0, outbox=REFUSED)
    assert "w1" not in shop.service.diagnoses.why().unknown


def test_events_that_waited_in_a_stopped_worker_are_lost_at_once(shop):
    causes_after(shop, 0, outbox=REFUSED)
    shop.set_state("w1", "stopped")
    shop.service.diagnoses.why()
    assert reasons(shop) == {"events-lost"}


def test_missing_events_leave_no_doubt_about_the_queues_of_other_workers(shop):
    def doubts(queue):
        return [each for each in shop.service.diagnoses.why(queue).unknown if "as usual" in each]

    causes_after(shop, 0, outbox=REFUSED)
    assert (len(doubts("orders")), doubts("mail")) == (1, [])
