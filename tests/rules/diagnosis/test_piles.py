"""Work that piles up proves no health, long before it is a finding."""

import pytest

from cyme.models.inspection import Holding
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules import piles
from cyme.watching.diagnosis.rules.case import Case
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.inputs import Pile, QueueProgress
from cyme.watching.ledger.recent_tasks import ENDED_MAX
from tests.rules.diagnosis.builders import NOW, active, facts, worker
from tests.rules.diagnosis.shop import Shop
from tests.rules.diagnosis.test_progress import batch, ordinary
from tests.rules.diagnosis.test_watched import cannot_tell, is_well

FAULTS = {
    "a new schedule is too slow": lambda: Shop().run(60).every("sync", 5, 25),
    "a schedule becomes slow": lambda: Shop().every("sync", 5, 0.2).run(60).every("sync", 5, 18),
    "its runs fill free slots": lambda: Shop(slots=16).run(60).every("sync", 8, 500),
    "it crowds out other tasks": lambda: ordinary(0, slots=3).every("sync", 3, 12),
    "more arrives than ends": lambda: Shop().run(60).flow("report", 1, 3),
    "tasks that hang have filled all slots": lambda: (
        Shop(slots=20).flow("mail", 2, 0.1).run(60).flow("mail", 2, 900)
    ),
    "the last tasks hang, and none follows": lambda: batch(
        batch(Shop(slots=8), "mail", 0.1, times=20).run(60), "mail", 900, times=3
    ),
    "one task after the other hangs": lambda: batch(
        Shop(slots=4).every("mail", 5, 0.1).run(60).every("mail", 15, 900), "mail", 900, times=2
    ),
    "tasks that hang fill free slots": lambda: ordinary(0, slots=400).flow("mail", 1, 900),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_all_is_not_well_from_30_seconds_after_the_fault(fault):
    looks = FAULTS[fault]().run(25, 5).run(95, 5).looks[-19:]
    assert [each for each in looks if "All is well" in each.verdict(has_muted=False)] == []


def test_the_doubt_has_the_figures_and_ends_when_the_pile_stops_rising():
    shop = Shop(slots=16).run(60).every("sync", 5, 40).run(30)
    assert "the runs of sync pile up (6 are unfinished, up from 2 in 20 s" in (
        " ".join(shop.looks[-1].unknown)
    )
    assert is_well(shop.run(300).looks[-1])


def pile(depths, known_s=100.0):
    """The depths are ten seconds apart, and the last is the current one."""
    known = facts(worker(), depth=depths[-1])
    polled = [(10.0 * back, each) for back, each in enumerate(reversed(depths))][:0:-1]
    return piles.of_queue(Case.of(known, known.queues[0]), (), polled, known_s)


def test_only_a_steady_rise_with_a_known_past_is_a_pile():
    assert pile([0, 0, 2, 5]) == Pile(before=0, ago_s=20.0, now=5)
    assert not pile([0, 0, 2, 5], known_s=25.0)
    assert not pile([2, 5])
    assert not pile([0, 0, 1, 500])
    assert not pile([0, 0, 500, 500])


def test_a_task_with_an_eta_is_no_part_of_a_pile():
    def piled(holding):
        held = (
            replace(active(1.0), uuid=f"t{it}", name="sync", holding=holding) for it in range(3)
        )
        known = facts(worker("w1", *held), periodic=frozenset({"sync"}))
        seen = [
            SeenTask(f"t{it}", TaskEventKind.RECEIVED, name="sync", received_at=NOW - 5 - 10 * it)
            for it in range(3)
        ]
        return [name for name, _ in piles.of_names(known, seen, 100.0)]

    assert (piled(Holding.RESERVED), piled(Holding.SCHEDULED)) == (["sync"], [])


def test_the_past_ends_where_ended_tasks_were_forgotten():
    known, ended = (
        facts(missed_at=NOW - 90),
        SeenTask("t", TaskEventKind.SUCCEEDED, heard_at=NOW - 7),
    )
    assert [piles.complete_s(known, [ended] * it) for it in (1, ENDED_MAX)] == [90, 7]


@pytest.mark.parametrize("excuse", [{"workers_max": 3}, {"release": 4}])
def test_the_scaler_and_a_deploy_judge_a_rise_themselves(excuse):
    rising = QueueProgress(ended_at=NOW, pile=Pile(before=0, ago_s=20.0, now=5))
    known = facts(worker("w1", active(1.0)), progress={"orders": rising}, queue={"per_minute": 60})
    assert cannot_tell(diagnose(known))
    assert is_well(diagnose(replace(known, queues=(replace(known.queues[0], **excuse),))))


def test_the_finding_of_a_periodic_task_names_its_schedule_and_how_to_keep_its_runs_apart():
    found = ordinary(0).every("sync", 2, 12).run(120).looks[-1].findings[0]
    assert "a schedule sends sync, and" in found.evidence[0].text
    assert "overlap=skip" in found.advice
    once = facts(worker("w1", active(1.0, "sync")), periodic=frozenset({"sync"}))
    plain = replace(found, evidence=(), advice="")
    assert piles.with_schedule(once, plain) == plain
