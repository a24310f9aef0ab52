"""What a diagnosis says after a time in which the branch has not listened."""

import pytest

from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.inspection import DeliveredTask
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.diagnosis.rules import seen
from cyme.watching.diagnosis.rules.case import STANDSTILL_S
from cyme.watching.diagnosis.rules.consuming import SETTLED_S
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import LATELY_S, Cause, Finding
from cyme.watching.diagnosis.rules.inputs import QueueFacts
from cyme.watching.diagnosis.rules.silence import rests_on_gap
from cyme.watching.history.missing_periods import Span
from cyme.watching.ledger.outcomes import RETURN_S
from tests.rules.diagnosis.builders import NOW, facts, reserved, troubled, worker
from tests.rules.diagnosis.test_deviations import Broker
from tests.rules.diagnosis.test_harm import ended
from tests.rules.settling.scene import Scene


def verdict(broker):
    unheard = tuple(seen.unheard(broker.ledger.outcomes, broker.now))
    return broker.diagnosis(unheard=unheard).verdict(has_muted=False)


@pytest.mark.parametrize("is_late", [False, True], ids=["for a while", "until a late event"])
def test_an_unheard_end_forbids_all_is_well(is_late):
    broker = Broker().run("..")
    ended(broker, "unknown", exception=WhyUnknown.PURGED)
    assert verdict(broker).startswith("All is well")
    uuid = ended(broker, "unknown", exception=WhyUnknown.UNHEARD)
    assert verdict(broker).startswith("Nothing is stuck, but Cyme cannot tell how 1 task of mail")
    if is_late:
        broker.add_event("succeeded", uuid)
    else:
        broker.now += LATELY_S
    assert verdict(broker).startswith("All is well")


def test_a_delivery_is_unclaimed_if_it_is_old_and_no_event_places_it():
    broker = Broker()
    broker.add_event("received", "held")
    broker.add_event("received", "returned")
    broker.add_event("requeued", "returned")
    broker.add_event("sent", "unheard")
    ages_s = {"held": 99.0, "returned": 99.0, "unheard": 99.0, "new": 1.0}
    deliveries = [
        DeliveredTask(uuid=uuid, name="mail", queue="orders", delivered_at=broker.now - age_s)
        for uuid, age_s in ages_s.items()
    ]
    found = seen.unclaimed(deliveries, broker.ledger.recents, broker.now)
    assert [(each.uuid, each.instance) for each in found] == [("returned", "w1"), ("unheard", "")]
    found = seen.unclaimed(deliveries, broker.ledger.recents, broker.now, returning={"w1@b1"})
    assert [each.uuid for each in found] == ["unheard"]


def notes(*workers, queue="orders", **more):
    unclaimed = (troubled(queue=queue, instance=""),)
    return diagnose(facts(*workers, depth=0, kind=REDIS, unclaimed=unclaimed, **more)).notes


def test_tasks_that_were_stranded_before_the_branch_listened_are_a_note():
    [note] = notes(worker())
    assert note.startswith("Redis keeps 1 task of orders that no worker reports, such as t9")
    assert not notes(worker(), queue="of another app")
    assert not notes(worker(), stranded=(troubled(queue="orders"),))


def test_tasks_that_a_running_worker_has_dropped_are_a_finding():
    dropped = (troubled(queue="orders", at_s=600.0),)
    [found] = diagnose(facts(worker(), depth=0, kind=REDIS, unclaimed=dropped)).findings
    assert found.reason == (
        "w1 left 1 task of orders unacknowledged; Redis delivers them again in 50 min."
    )
    assert (found.cause, found.queue, found.tasks) == (Cause.TASKS_STRANDED, "orders", ("t9",))


def test_they_are_none_while_a_worker_may_have_them():
    assert not notes(worker(), worker("w2", answers=False))
    assert not notes(worker(has={"rate_limits": {"mail": "1/m"}}))
    stranger = RunningWorker(node="plain@h", queues=("orders",))
    assert not notes(worker(), unmanaged=(stranger,))


@pytest.mark.parametrize(
    ("kind", "listened_s", "is_found"),
    [(REDIS, SETTLED_S - 1, False), (REDIS, SETTLED_S, True), (RABBITMQ, 0.0, True)],
)
def test_a_new_leader_waits_for_silent_workers_unless_the_broker_counts_none(
    kind, listened_s, is_found
):
    known = facts(kind=kind, watched_apps=frozenset({"shop"}), missed_at=NOW - listened_s)
    diagnosis = diagnose(known)
    assert [each.cause for each in diagnosis.findings] == [Cause.NO_CONSUMER] * is_found
    assert not diagnosis.is_whole


@pytest.mark.parametrize(("apps", "app"), [({"shop"}, "shop"), ({"shop", "blog"}, "")])
def test_a_queue_that_no_app_has_belongs_to_the_only_watched_one(apps, app):
    stray = QueueFacts(name="mail", depth=3, consumers=0)
    [found] = diagnose(replace(facts(watched_apps=frozenset(apps)), queues=(stray,))).findings
    assert (found.cause, found.app) == (Cause.NO_CONSUMER, app)


@pytest.mark.parametrize(
    ("silent_s", "acks_late", "has_beaten", "count"),
    [(RETURN_S, False, True, 1), (9, False, True, 0), (99, True, True, 0), (99, False, False, 0)],
    ids=["frozen", "too soon", "it returns", "solo"],
)
def test_the_running_tasks_of_a_silent_worker_may_be_lost(silent_s, acks_late, has_beaten, count):
    scene = Scene().report("received", uuid="waits").start()
    if has_beaten:
        scene.beat(1, 1)
    worker_id = scene.quiet().task.worker_id
    scene.ledger.note_acknowledgements(worker_id, {"pay": acks_late})
    assert len(list(seen.frozen(scene.ledger, {worker_id}, scene.now + silent_s))) == count
    assert not list(seen.frozen(scene.ledger, {"another"}, scene.now + silent_s))


def test_they_get_no_advice_to_send_them_again():
    workers = worker(answers=False), worker("w2")
    [found] = diagnose(facts(*workers, depth=0, frozen=(troubled(),))).findings
    assert found.reason == "1 task may be lost with w1, which is silent and still connected."
    assert (found.tasks, found.is_certain, "send" in found.advice) == (("t9",), False, False)


@pytest.mark.parametrize(("own_copies", "causes"), [(1, []), (2, [Cause.VISIBILITY_TIMEOUT])])
def test_unheard_copies_on_several_workers_may_be_a_broadcast(own_copies, causes):
    copies = [reserved(queue="orders")] * own_copies
    workers = (worker(name, *copies, is_heard=False) for name in ("w1", "w2"))
    workers = (replace(it, model=replace(it.model, published_queues=("all",))) for it in workers)
    found = diagnose(facts(*workers, depth=0, kind=REDIS)).findings
    assert [each.cause for each in found] == causes


@pytest.mark.parametrize("is_broadcast", [True, False])
def test_the_copies_of_a_broadcast_are_no_redeliveries(is_broadcast):
    broker = Broker()
    for node in ("w1", "w2"):
        broker.add_event("received", "t", on=node, is_broadcast=is_broadcast)
    assert bool(seen.troubled(broker.ledger.recents, broker.now)) is not is_broadcast


def test_a_double_delivery_after_an_outage_is_not_blamed_on_the_visibility_timeout():
    twice = worker("w1", reserved(queue="orders"), reserved(queue="orders"), is_heard=False)
    known = facts(twice, depth=0, kind=REDIS)
    assert diagnose(known).stuck
    assert not diagnose(replace(known, dropped=(Span(NOW - 9, NOW - 8, "not-recorded"),))).stuck


@pytest.mark.parametrize(("back_s", "is_doubted"), [(1.0, True), (STANDSTILL_S, False)])
def test_a_worker_only_seems_idle_just_after_an_outage(back_s, is_doubted):
    known = facts(dropped=(Span(NOW - 99, NOW - back_s, "not-recorded"),))
    stalled = Finding(cause=Cause.CONSUMER_STALLED, reason="w1 takes nothing.")
    assert rests_on_gap(known, stalled) is is_doubted
