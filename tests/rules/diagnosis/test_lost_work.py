"""Work that is left undone without an error, and the healthy days that look like it."""

import pytest

from cyme.models.task_events import EXPIRED, TaskEventKind
from cyme.values import replace
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.work import Sends, Work
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import NameFacts, Rollout
from cyme.watching.ledger.outcomes import REVOKED_MAX, NameOutcomes
from tests.rules.diagnosis.builders import HOUR_S, NOW, facts, scheduled, unrun, worker
from tests.rules.diagnosis.test_deviations import Broker

DONE = Work(arrived=1, done=1)
SENDS = Work(arrived=1, done=1, sent={"receipt": Sends(1, (1,))})
REVOKED = Work(arrived=1, revoked=1)
IGNORED = Work(arrived=1, ignored=1)
HELD = Work(arrived=1, held=1)
CAUSES = {Cause.TASKS_STOPPED, Cause.TASKS_DISCARDED, Cause.TASKS_POSTPONED}


class Shop:
    def __init__(self):
        self.now = NOW
        self.records = {}

    def run(self, seconds, every_s=1, **work):
        for _ in range(int(seconds / every_s)):
            self.now += every_s
            for name, each in work.items():
                record = self.records.setdefault(name, Account("shop", name, queues={"orders"}))
                [period] = record.counters(self.now, 0, "")
                period.work.add(each)
                period.succeeded += each.done
        return self

    def why(self, *workers, depth=0, outcomes=None, revoked=(), **more):
        alike = {"app": "shop", "queue": "orders", "outcomes": outcomes or NameOutcomes()}
        records = list(self.records.values())
        names = tuple(
            NameFacts(name=it.name, errors=it, revoked=revoked, **alike) for it in records
        )
        known = facts(*workers or [worker()], depth=depth, names=names, **more)
        return diagnose(replace(known, now=self.now, records={"shop": records}))

    def says(self, *workers, **more):
        found = self.why(*workers, **more)
        if any(each.cause in CAUSES for each in found.findings):
            return "finding"
        return "note" if found.notes or found.basis.postponed else "nothing"


def unsent(seconds=60):
    return Shop().run(60, pay=SENDS, receipt=DONE).run(seconds, pay=DONE)


def absent(seconds=100, before_s=120):
    return Shop().run(before_s, pay=DONE, load=DONE).run(seconds, pay=DONE)


def revokes(*, on_arrival):
    return (SeenTask("t1", TaskEventKind.REVOKED, received_at=None if on_arrival else 1.0),)


def test_a_lost_follow_up_is_named_with_both_figures():
    [finding] = unsent().why().findings
    assert finding.reason == "receipt followed 100% of the runs of pay, and now follows none."
    assert (finding.command, finding.may_pass) == ("cyme logs w1", False)


@pytest.mark.parametrize(("seconds", "said"), [(10, "nothing"), (30, "note"), (100, "finding")])
@pytest.mark.parametrize("shop", [unsent, absent])
def test_a_stop_is_a_note_before_it_is_a_finding(shop, seconds, said):
    assert shop(seconds).says() == said


@pytest.mark.parametrize("shop", [unsent, absent])
def test_tasks_that_may_wait_or_run_unheard_have_not_stopped(shop):
    assert shop().says(depth=3) == "finding"
    assert shop().says(depth=60) == "nothing"
    assert shop().says(queue={"is_paused": True}) == "nothing"
    assert shop().says(worker(is_heard=False)) == "nothing"
    assert shop().says(missed_at=shop().now - 10) != "finding"


@pytest.mark.parametrize("shop", [unsent, absent])
def test_a_stop_ends_when_the_task_returns_or_its_app_rests(shop):
    assert shop().run(25, pay=SENDS, receipt=DONE, load=DONE).says() == "nothing"
    assert shop().run(700).says() == "nothing"


@pytest.mark.parametrize("before", [{"pay": SENDS, "receipt": DONE}, {"pay": DONE, "load": DONE}])
def test_a_stop_stays_a_finding_for_hours_and_then_becomes_usual(before):
    shop = Shop().run(2 * HOUR_S, 5, **before)
    assert {shop.run(300, 5, pay=DONE).says() for _ in range(14)} == {"finding"}
    assert shop.run(4 * HOUR_S, 5, pay=DONE).says() == "nothing"


def test_a_change_that_came_with_a_release_is_only_ever_a_note():
    shop = Shop().run(HOUR_S, 5, pay=SENDS, receipt=DONE)
    rollouts = {"shop": [Rollout("7", shop.now - 5, shop.now + 5)]}
    [note] = shop.run(100, 5, pay=DONE).why(rollouts=rollouts).notes
    assert note.endswith("now follows none (since release 7)")
    assert shop.says(rollouts={"shop": [Rollout("6", NOW, NOW + 5)]}) == "finding"
    later = [shop.run(200, 5, pay=DONE).says(rollouts=rollouts) for _ in range(40)]
    assert (set(later), later[-1]) == ({"note", "nothing"}, "nothing")


def test_a_poller_may_run_out_of_work():
    assert unsent().says(periodic=frozenset({"pay"})) == "note"


def test_the_end_of_a_task_that_sends_itself_is_no_fault():
    assert Shop().run(60, pay=DONE, receipt=SENDS).run(100, pay=DONE).says() == "nothing"


def test_a_follow_up_that_arrives_without_its_parent_has_not_stopped():
    assert unsent(0).run(60, pay=DONE, receipt=DONE).says() == "nothing"


def test_a_follow_up_of_few_runs_stops_while_its_parent_succeeds():
    def shop():
        return Shop().run(60, pay=Work(arrived=9, done=9, sent=SENDS.sent), receipt=DONE)

    assert shop().run(100, pay=Work(arrived=9, done=9)).says() == "finding"
    assert shop().run(100, pay=Work(arrived=9)).says() == "nothing"


def test_a_known_cause_takes_the_place_of_the_stop():
    [finding] = unsent().why(not_run=(unrun("NotRegistered('receipt')", "receipt"),)).findings
    assert finding.cause is Cause.TASK_NOT_REGISTERED


def test_the_unnamed_revokes_of_plain_workers_are_evidence():
    [finding] = absent().run(20, pay=DONE, **{"": Work(revoked=1)}).why().findings
    assert "discarded 20 revoked tasks" in finding.evidence[-1].text


def test_a_stop_among_neighbours_alerts_only_after_a_long_past():
    [finding] = absent().why().findings
    assert finding.reason.startswith("load has stopped: it came 60 times a minute, and none has")
    assert finding.may_pass
    assert not absent(before_s=2000).why().findings[0].may_pass


def test_a_rare_task_must_be_absent_for_longer():
    shop = Shop().run(HOUR_S, 60, pay=DONE, load=DONE)
    assert shop.run(300, 60, pay=DONE).says() == "nothing"
    assert "it came about every" in shop.run(900, 60, pay=DONE).why().summary


def test_an_evening_is_well():
    assert absent(0).run(200, 5, pay=DONE).says() == "nothing"


def test_an_import_that_began_later_is_a_note_for_a_while():
    shop = Shop().run(60, pay=DONE).run(600, pay=DONE, load=DONE)
    assert shop.run(100, pay=DONE).says() == "note"
    assert {shop.run(600, pay=DONE).says() for _ in range(8)} == {"nothing"}


def test_batches_loops_and_disabled_schedules_end_without_a_finding():
    waited = NameOutcomes()
    for _ in range(50):
        waited.wait_s.measure([2.0], NOW)
    even = NameOutcomes(arrivals=120, first_at=NOW, arrived_at=NOW + 120, longest_gap_s=1.1)
    assert absent().says(outcomes=waited) == "nothing"
    assert absent().says(outcomes=even) == "note"
    assert absent().says(switched_off=frozenset({"load"})) == "nothing"
    assert absent(before_s=20).says() == "nothing"
    assert absent().run(60, pay=DONE, load=DONE).run(100, pay=DONE).says() == "nothing"


@pytest.mark.parametrize(
    ("work", "fate"), [(REVOKED, "are discarded as revoked"), (IGNORED, "end as ignored")]
)
def test_a_new_share_of_discarded_runs_is_a_finding_until_they_are_done_again(work, fate):
    revoked = revokes(on_arrival=True)
    shop = Shop().run(60, sync=DONE)
    assert shop.run(10, sync=work).says(revoked=revoked) == "note"
    summary = shop.run(50, sync=work).why(revoked=revoked).summary
    assert summary == f"100% of the tasks of sync {fate}, up from 0%."
    assert shop.run(25, sync=DONE).says(revoked=revoked) == "nothing"


def test_cancels_and_debouncing_are_no_findings():
    waiting = revokes(on_arrival=False)
    shop = Shop().run(60, sync=DONE).run(60, sync=REVOKED)
    assert shop.says() == "nothing"
    assert shop.says(revoked=waiting) == "note"
    assert shop.run(1, sync=DONE).says(revoked=waiting) == "nothing"


def test_discards_are_no_finding_if_they_are_usual_or_only_of_additional_runs():
    most = Work(arrived=5, done=1, ignored=4)
    assert Shop().run(120, sync=most).says() == "nothing"
    assert Shop().run(60, sync=DONE).run(60, sync=most).says() == "note"
    assert Shop().run(60, sync=IGNORED).run(100, sync=DONE).run(60, sync=IGNORED).says() == "note"


@pytest.mark.parametrize(
    ("before", "seconds", "eta_s", "answer"),
    [
        (DONE, 6, 8 * HOUR_S, "Nothing is stuck, but 6 tasks wait for an unusually late ETA"),
        (DONE, 60, 8 * HOUR_S, "100% of the tasks of mail are held for an ETA up to 8 h away"),
        (DONE, 60, 120, "All is well"),
        (HELD, 60, 8 * HOUR_S, "All is well"),
    ],
)
def test_a_late_eta_counts_if_it_is_new(before, seconds, eta_s, answer):
    shop = Shop().run(30, mail=before).run(seconds, mail=HELD)
    outcomes = NameOutcomes(latest=SeenTask("t1", TaskEventKind.RECEIVED, due_at=shop.now + eta_s))
    assert shop.why(outcomes=outcomes).verdict(has_muted=False).startswith(answer)


def test_postponed_tasks_that_nobody_holds_any_more_are_no_finding():
    shop = Shop().run(30, mail=DONE).run(60, mail=HELD)
    assert shop.says(worker("w1", scheduled(8 * HOUR_S))) == "finding"
    assert shop.says() == "nothing"


def test_a_task_that_takes_the_place_of_another_is_no_neighbour():
    assert Shop().run(120, load=DONE).run(100, pay=DONE).says() == "nothing"


def test_a_name_keeps_its_latest_revoked_tasks_and_no_expired_ones():
    broker = Broker()
    uuids = [broker.add_event("revoked") for _ in range(20)]
    broker.add_event("revoked", exception=EXPIRED)
    assert [each.uuid for each in broker.mail.revoked] == uuids[-REVOKED_MAX:]


def test_a_finding_about_something_else_hides_no_lost_work():
    elsewhere = (unrun("NotRegistered('export')", "export"),)
    found = unsent(30).why(not_run=elsewhere)
    assert [each.cause for each in found.findings] == [Cause.TASK_NOT_REGISTERED]
    assert any(each.startswith("whether it is meant that receipt") for each in found.unknown)
