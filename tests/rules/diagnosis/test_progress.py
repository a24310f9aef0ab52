"""Health is proved by progress, and a finding lasts as long as its fault."""

import random

import pytest

from cyme.models.catalogue import ALERT_KINDS
from cyme.models.limits import TaskLimit
from cyme.models.status import InstanceState
from cyme.models.task_events import TaskEventKind
from cyme.values import replace
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules import accounts, brokers
from cyme.watching.diagnosis.rules import diagnose as rules
from cyme.watching.diagnosis.rules.backlog import BACKLOG_WINDOW_S, Backlog
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.effects import GENERAL
from cyme.watching.diagnosis.rules.failures import failing_tasks
from cyme.watching.diagnosis.rules.findings import Basis, Cause, Diagnosis
from cyme.watching.diagnosis.rules.inputs import FreshFailures, NameFacts, QueueFacts, QueueProgress
from cyme.watching.diagnosis.rules.limits import Rise
from cyme.watching.diagnosis.rules.open_findings import OpenFindings
from tests.rules.diagnosis import test_diagnosis, test_diagnosis_causes, test_diagnosis_losses
from tests.rules.diagnosis.builders import (
    HOUR_S,
    NOW,
    active,
    counted,
    down,
    facts,
    reserved,
    rising,
    troubled,
    watched,
    worker,
)
from tests.rules.diagnosis.shop import Shop
from tests.rules.diagnosis.test_deviations import Broker

#: Situations of the named causes.
NAMED = {
    name: (known, cause)
    for module in (test_diagnosis, test_diagnosis_causes, test_diagnosis_losses)
    for name, (known, cause, *_) in module.STUCK.items()
}


def take_out(monkeypatch, causes):
    """Let the rules give no finding of some named causes."""

    def is_out(statement):
        return getattr(getattr(statement, "statement", statement), "cause", None) in causes

    def without(rule):
        return lambda known: [each for each in rule(known) if not is_out(each)]

    def trouble(known, rule=brokers.broker_trouble):
        return None if is_out(found := rule(known)) else found

    monkeypatch.setattr(rules, "RULES", tuple(map(without, rules.RULES)))
    monkeypatch.setattr(brokers, "broker_trouble", trouble)


def stopped(known, chance):
    """Return a situation some hours after its last task began or ended, with tasks waiting."""
    stood_s, depth = chance.uniform(HOUR_S, 5 * HOUR_S), chance.choice([1, 7, 261, 50_000])

    def earlier(tasks):
        return tuple(replace(it, began_at=it.began_at and it.began_at - stood_s) for it in tasks)

    workers = tuple(
        replace(
            each,
            state_s=each.state_s + stood_s,
            seen=earlier(each.seen),
            answer=each.answer and replace(each.answer, tasks=earlier(each.answer.tasks)),
        )
        for each in known.workers
    )
    figures = {"depth_before": depth, "oldest_s": stood_s, "done_lately": 0, "per_minute": 0.0}
    queues = tuple(
        replace(each, depth=None if known.failure else depth, **figures) for each in known.queues
    )
    progress = {each.name: QueueProgress(ended_at=NOW - stood_s) for each in queues}
    return replace(known, workers=workers, queues=queues, progress=progress)


def verdict(known):
    return diagnose(known).verdict(has_muted=False)


@pytest.mark.parametrize("cause", [*sorted(set(Cause) - GENERAL), None], ids=str)
def test_stopped_work_is_never_well_whichever_named_cause_is_taken_out(monkeypatch, cause):
    take_out(monkeypatch, {cause} if cause else set(Cause) - GENERAL)
    chance = random.Random(str(cause))
    own = [name for name, (_, named) in NAMED.items() if cause in {named, None}]
    for name in own or chance.sample(sorted(NAMED), 5):
        known = stopped(NAMED[name][0], chance)
        found = diagnose(known)
        assert cause not in {each.cause for each in found.findings}
        assert found.stuck or (known.failure and not found.is_whole), name
        assert "All is well" not in verdict(known)


# --- simulated days ------------------------------------------------------------------------------


def ordinary(seed, **options):
    return Shop(seed, **options).flow("mail", 1.5, 0.1).run(120)


def batch(shop, *arguments, **more):
    shop.send(*arguments, **more)
    return shop


def restarted_in_turn(shop):
    for each in shop.workers:
        shop.kill(each)
        shop.run(20)
    return shop


HEALTHY = {
    "nothing arrives": lambda seed: Shop(seed).run(600),
    "a task arrives now and then": lambda seed: Shop(seed).flow("mail", 0.005, 3).run(1800),
    "the slots are nearly always busy": lambda seed: (
        Shop(seed, slots=8).flow("mail", 2.3, 3).run(600)
    ),
    "one long task harms nobody": lambda seed: batch(ordinary(seed, slots=4), "mail", 400).run(500),
    "a task of a new name runs for hours": lambda seed: batch(ordinary(seed), "export", 9000).run(
        900, 30
    ),
    "a nightly batch of short tasks drains": lambda seed: batch(
        Shop(seed), "mail", 0.5, times=2000
    ).run(600, 30),
    "a batch of long tasks drains": lambda seed: batch(Shop(seed), "video", 250, times=8).run(1100),
    "a rate limit drains a batch as planned": lambda seed: batch(
        Shop(seed, interval_s=10.0), "mail", 0.1, times=80
    ).run(900),
    "a slow rate limit does": lambda seed: batch(
        Shop(seed, interval_s=600.0), "mail", 0.1, times=4
    ).run(2000),
    "workers restart in turn": lambda seed: restarted_in_turn(
        ordinary(seed, workers=4).flow("report", 1.0, 3)
    ).run(200),
    "a worker sends no events": lambda seed: batch(
        Shop(seed, is_heard=False), "mail", 2, times=200
    ).run(300),
    "a schedule's runs nearly touch": lambda seed: (
        ordinary(seed, slots=3).every("sync", 10, 9).run(300)
    ),
    "two runs of a schedule overlap": lambda seed: Shop(seed).every("sync", 10, 19).run(300),
    "long tasks begin to arrive at free slots": lambda seed: (
        Shop(seed, slots=30).flow("video", 0.1, 200).run(400)
    ),
    "bursts come and go": lambda seed: batch(
        batch(ordinary(seed), "mail", 0.1, times=400).run(90), "mail", 0.1, times=400
    ).run(90),
}


SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 2))]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("day", HEALTHY)
def test_a_healthy_but_unusual_day_is_well_at_every_look(day, seed):
    shop = HEALTHY[day](seed)
    assert shop.story() == [""]
    assert all(each.verdict(has_muted=False).startswith("All is well.") for each in shop.looks)


def deaf(shop):
    shop.workers[0].takes = False
    shop.run(300).workers[0].takes = True


def overloaded(shop):
    shop.flow("mail", 2.4, 1).run(500).flows.clear()


def killed_again_and_again(shop):
    shop.flow("mail", 0.2, 40)
    for _ in range(12):
        shop.run(25).kill(shop.workers[0])
    shop.flow("mail", 0.2, 0.1).queue.clear()


def rejecting(shop):
    shop.flow("mail", 1.5, 0.1, end="rejected").run(300).flow("mail", 1.5, 0.1)


@pytest.mark.parametrize("is_named", [True, False])
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("fault", [deaf, overloaded, killed_again_and_again, rejecting])
@pytest.mark.long
def test_a_fault_is_found_without_its_cause_and_opens_and_closes_once(
    monkeypatch, fault, seed, is_named
):
    take_out(monkeypatch, set() if is_named else set(Cause) - GENERAL)
    shop = ordinary(seed)
    fault(shop)
    story = shop.run(300).story()
    assert (story[0], story[-1], story.count("")) == ("", "", 2), story


def test_a_slow_task_that_crowds_out_the_mail_does_not_make_the_mail_a_flood():
    shop = Shop().flow("mail", 3, 0.02).flow("report", 0.3, 0.5).run(40)
    story = shop.flow("report", 0.3, 20).run(300).story()
    assert story[-1]
    assert not any(Cause.TASK_FLOODS in each for each in story)


def test_many_failures_stay_a_finding_after_their_fault_has_ended():
    shop = ordinary(0).flow("mail", 10, 0.01, end="failed").run(30).flow("mail", 10, 0.01).run(120)
    assert shop.story() == ["", Cause.TASKS_FAILING]
    assert shop.looks[-1].summary.startswith("300 tasks of mail failed in the last 10 min, and")
    assert shop.run(600, 100).story()[-1] == ""


# --- missing evidence ----------------------------------------------------------------------------

OLD = {"queue": {"oldest_s": 500.0}}

DOUBTS = {
    "how many messages wait in orders: so": facts(worker(), depth=None, queue={"error": "so"}),
    "its figures are old": facts(worker(), depth=0, queue={"age_s": 200.0}),
    "how long the messages in orders have waited": facts(queue={"consumers": 1}),
    "task events were missed": facts(worker(took_s=1.0), missed_at=NOW - 5, **OLD),
    "its consumers send no task events": facts(
        queue={"consumers": 1}, progress=counted(5, 5, 5, 5)
    ),
}


@pytest.mark.parametrize("missing", DOUBTS)
def test_missing_evidence_is_named_and_is_no_proof(missing):
    found = diagnose(DOUBTS[missing])
    assert (found.stuck, found.is_whole) == (False, False)
    assert missing in " ".join(found.unknown)
    assert found.verdict(has_muted=False) == "Cyme cannot tell whether anything is stuck."


@pytest.mark.parametrize(
    "known",
    [
        facts(worker(), depth=None, queue={"error": "no such queue", "is_missing": True}),
        facts(worker(), depth=None, progress=counted(ended_at=NOW - 5)),
        facts(replace(down(InstanceState.STARTING), state_s=3.0), **OLD),
        facts(worker(), queue={"oldest_s": 500.0, "depth_before": 9}),
    ],
)
def test_other_evidence_may_be_enough(known):
    assert verdict(known).startswith("All is well.")


def test_all_is_well_names_what_it_rests_on():
    known = facts(worker("w1", active(2.0)), worker("w2"), depth=0, ended=214)
    rests = "Checked 1 queue and 2 workers: 1 task running, 214 ended in the last minute."
    assert verdict(known) == f"All is well. {rests}"
    assert diagnose(known).verdict(has_muted=True).endswith(f"apart from what is muted. {rests}")
    assert (
        Diagnosis().verdict(has_muted=False)
        == "Cyme has no finding. No queue or worker was checked."
    )
    assert "over 5000 ended" in str(Basis(queues=1, ended=5000))


def test_the_workers_of_another_service_are_not_counted():
    other = worker("w2", active(2.0), queues=("bills",), app="billing")
    basis = diagnose(facts(watched(worker("w1")), watched(other), depth=0)).basis
    assert (basis.workers, basis.running, basis.plain) == (1, 0, 1)


def test_hundreds_of_usual_failures_wake_nobody_and_are_not_called_well():
    broker = Broker().run("....F" * 250).run(".", after_s=3600.0).run("....F" * 250)
    failures = accounts.fresh_failures(broker.ledger.outcomes, broker.now)
    names = (NameFacts(name="mail", outcomes=broker.mail, errors=broker.errors.of("shop", "mail")),)
    known = replace(facts(worker(), depth=0, names=names, failures=failures), now=broker.now)
    assert verdict(known).startswith("Nothing is stuck, but 250 tasks have failed in the last 10")


def test_a_few_failures_are_not_named_beside_hundreds():
    broker = Broker().run("FFF.")
    about = {"outcomes": broker.mail, "errors": broker.errors.of("shop", "mail")}
    names = tuple(NameFacts(name=name, **about) for name in ("mail", "report"))
    failures = {"mail": FreshFailures(300, 0), "report": FreshFailures(2, 0)}
    found = failing_tasks(facts(worker(), depth=0, names=names, failures=failures))
    assert [each.name for each in found] == ["mail"]


def test_a_failure_that_runs_again_is_no_longer_fresh():
    broker = Broker().run("FFF")
    broker.add_event("received", "t0")
    assert accounts.fresh_failures(broker.ledger.outcomes, broker.now)["mail"].failed == 2


# --- work outside of the queue -------------------------------------------------------------------


def test_tasks_that_are_sent_and_never_seen_are_a_finding_unless_they_were_purged():
    sent = tuple(troubled(uuid=f"t{n}", queue="orders", at_s=n) for n in (35.0, 45.0, 55.0))
    known = facts(worker(), depth=0, unreceived=sent)
    assert "neither wait there nor reach a worker" in verdict(known)
    assert not diagnose(replace(known, progress=counted(3, 0))).stuck


def test_a_backlog_that_stands_while_its_tasks_grow_old_is_a_finding():
    standing = counted(50, 50, 50, every_s=60.0, ended_at=NOW)
    known = facts(worker(took_s=1.0), depth=50, progress=standing, **OLD)
    assert "the backlog does not shrink" in verdict(known)


@pytest.mark.parametrize(
    ("next_names", "others", "is_found"),
    [({"mail"}, (), False), ({"mail", "report"}, (), True), ({"mail"}, ("report",), True)],
)
def test_a_rate_limit_is_a_finding_only_if_it_delays_other_tasks(next_names, others, is_found):
    tasks = [reserved("t5", name) for name in others]
    has = {"rate_limits": {"mail": "1/h"}}
    slowed = worker("w1", *tasks, has=has, seen=(reserved(),), took_s=1.0)
    found = diagnose(
        facts(slowed, progress=counted(ended_at=NOW, next_names=frozenset(next_names)))
    )
    assert (Cause.PREFETCH_FULL in {each.cause for each in found.findings}) is is_found


def behind(limit, *workers, **more):
    waiting = replace(rising(limit, in_use=1), rise=Rise(NOW - 200, 5, NOW - 200, 5), **more)
    return facts(*workers, depth=0, limits=(waiting,))


def test_tasks_behind_a_limit_count():
    one, hourly = TaskLimit(task="mail", at_once=1), TaskLimit(task="mail", rate="1/h")
    assert "wait for their limit (1 at once), and none has ended" in verdict(behind(one, worker()))
    assert verdict(behind(one, worker(), paused=frozenset({"orders"}))) == "orders is paused."
    assert not diagnose(behind(one, worker("w1", active(150.0)))).stuck
    assert not diagnose(behind(hourly, worker())).stuck


def test_a_task_of_an_unknown_queue_counts_for_the_queues_of_its_worker():
    broker = Broker()
    broker.add_event("succeeded", on="w1", queue="a.routing.key")
    broker.add_event("succeeded", on="w2", queue="mails")
    known = replace(facts(worker("w1"), worker("w2", queues=("mails",))), now=broker.now)
    assert accounts.ended_lately(known, broker.ledger.recents, {"orders"}) == 1


def test_a_backlog_is_bounded_and_forgets_what_a_gap_makes_doubtful():
    backlog = Backlog()
    for second in range(1000):
        backlog = backlog.after(float(second), 5)
    assert (backlog.since, len(backlog.counts) <= BACKLOG_WINDOW_S / 5 + 2) == (0.0, True)
    assert backlog.after(2000.0, 5).since == 2000.0
    assert Backlog().is_shrinking


# --- open findings -------------------------------------------------------------------------------


def looked(*situations, queues=None):
    """Return the findings after some situations, ten seconds apart."""
    open_findings = OpenFindings()
    for number, known in enumerate(situations):
        later = replace(known, now=NOW + 10.0 * number)
        found = open_findings.after(diagnose(later), later, queues if number else None)
    return found.findings, open_findings


STALLED = facts(worker(took_s=60.0))
HANGS = facts(worker("w1", active(720.0)), depth=0, usual_s={"mail": 2.0})
UNREAD = facts(worker(), depth=None, queue={"error": "so"})
AWAY = facts(failure="Connection refused")


@pytest.mark.parametrize(
    ("situations", "causes"),
    [
        ((STALLED, facts(worker(took_s=1.0))), [Cause.CONSUMER_STALLED]),
        ((STALLED, facts(worker("w1", active(-5.0)))), []),
        ((STALLED, facts(worker(), depth=0)), []),
        ((STALLED, UNREAD), [Cause.CONSUMER_STALLED]),
        ((STALLED, replace(STALLED, queues=())), []),
        ((STALLED, facts(down(InstanceState.STOPPED))), [Cause.INSTANCE_NOT_RUNNING]),
        ((STALLED, AWAY), [Cause.BROKER_AWAY, Cause.CONSUMER_STALLED]),
        ((AWAY, facts(worker(), depth=0)), []),
        ((HANGS, facts(worker(answers=False), depth=0)), [Cause.TASK_HANGS]),
        ((HANGS, facts(worker(), depth=0)), []),
    ],
)
def test_a_finding_closes_only_on_evidence(situations, causes):
    findings, open_findings = looked(*situations)
    assert [each.cause for each in findings] == causes
    assert [each.cause for each in open_findings.all()] == causes


def test_a_finding_keeps_its_start_and_its_evidence_shows_its_age():
    (again,), _ = looked(STALLED, STALLED)
    (kept,), open_findings = looked(STALLED, STALLED, UNREAD)
    assert (again.since, kept.since) == (NOW, NOW)
    assert (again.evidence[0].age_s, kept.evidence[0].age_s) == (0.0, 10.0)
    assert open_findings.unchecked({"orders"}, NOW + 20) == (kept,)


def test_a_question_about_another_queue_neither_shows_nor_closes_a_finding():
    other = replace(STALLED, queues=(QueueFacts(name="mails", depth=0),))
    findings, open_findings = looked(STALLED, other, queues={"mails"})
    assert (findings, len(open_findings.all())) == ((), 1)


def test_causes_raise_all_kinds_of_alert_and_no_others():
    kinds = {kind for each in Cause for kind in (each.raises, *each.observed)}
    assert kinds - {""} == ALERT_KINDS.keys()


def test_held_tasks_stay_a_finding_while_the_free_worker_runs_a_quick_task():
    open_findings = OpenFindings()

    def causes(*workers):
        seen = facts(*workers, depth=0, queue={"per_minute": 100.0})
        return [each.cause for each in open_findings.after(diagnose(seen), seen, None).findings]

    hoarding = worker("w1", active(60.0), reserved("a"))
    assert causes(hoarding, worker("w2")) == [Cause.TASKS_HELD]
    working = worker("w2", active(0.1), slots=2)
    assert causes(hoarding, working) == [Cause.TASKS_HELD]
    assert causes(worker("w1", active(60.0)), working) == []


def test_a_rising_backlog_beside_free_slots_needs_no_more_workers():
    progress = counted(10, 40, 70, every_s=60.0, ended_at=NOW - 1)
    queue = {"done_lately": 30, "per_minute": 30.0}
    [found] = diagnose(facts(worker(took_s=1.0), depth=70, progress=progress, queue=queue)).findings
    assert found.reason.startswith("More tasks arrive in orders than end: 70 wait, after 10")
    assert "scale" not in found.command


def test_a_task_that_has_outlived_a_worker_is_interrupted_until_it_ends():
    kinds = {"open": TaskEventKind.RECEIVED, "ended": TaskEventKind.SUCCEEDED}
    tasks = [SeenTask(uuid, kind, queue="orders", deaths=1) for uuid, kind in kinds.items()]
    progress = accounts.by_queue(facts(worker()), tasks)["orders"]
    assert [each.uuid for each in progress.interrupted] == ["open"]
