"""Which workers and tasks count for the rules about the consumers of a queue."""

import pytest

from cyme.errors import FailureKind
from cyme.models.broker import REDIS
from cyme.models.limits import TaskLimit
from cyme.models.status import InstanceState
from cyme.watching.diagnosis.rules import (
    additions,
    brokers,
    consuming,
    holding,
    losses,
    redelivery,
    slots,
    unmanaged,
)
from cyme.watching.diagnosis.rules.case import more_slots
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.remedies import RemedyAction
from cyme.watching.diagnosis.rules.work.stranded import tasks_stranded
from tests.rules.diagnosis.builders import (
    NOW,
    active,
    counted,
    facts,
    reserved,
    rising,
    scheduled,
    troubled,
    watched,
    worker,
)
from tests.rules.diagnosis.evidence.builders import (
    case,
    named,
    progressed,
    said,
    stopped_worker,
    stranger,
    texts,
)

SHOP = frozenset({"shop"})


def test_an_unmanaged_worker_consumes_only_from_its_own_queues():
    others = (stranger("c@a", queues=("orders",)), stranger("c@b", queues=("bulk",)))
    verdict = consuming.no_consumer(case(unmanaged=others))
    assert verdict == "c@a consumes from orders (not managed by Cyme)"


def test_with_events_of_all_consumers_only_an_end_is_a_sign_of_progress():
    falling = counted(9, 5, ended_at=NOW - 90)
    assert case(worker("w1", active(2)), progress=falling).idle_s == 90
    assert case(worker("w1", active(2), is_heard=False), progress=falling).idle_s == 0


def test_a_task_that_starts_next_is_no_overload():
    assert not case(worker(), depth=1, queue={"is_growing": True}).is_overloaded


def test_the_reserved_tasks_of_another_queue_do_not_wait_behind_a_name():
    assert case(worker("w1", reserved(name="report"))).others_wait("mail")
    assert not case(worker("w1", reserved(name="report", queue="bulk"))).others_wait("mail")


def test_busy_slots_of_one_queue_are_no_reason_to_scale_another():
    known = facts(worker("w1", active(5)))
    assert more_slots(known, "orders").action == RemedyAction.SCALE
    assert more_slots(known, "bulk") is None


def test_the_misspellings_of_a_queue_are_neither_empty_nor_its_name():
    assert consuming.slips("s") == ["S", "celery"]


def test_an_instance_that_answers_is_not_down_whatever_its_state():
    assert said(consuming.instances_down, facts(worker(state=InstanceState.UNRESPONSIVE))) == []


def test_a_paused_queue_without_messages_is_no_finding():
    assert said(consuming.paused, facts(depth=0, queue={"is_paused": True})) == []


def test_the_rules_of_a_queue_leave_out_a_paused_one():
    found = diagnose(facts(queue={"is_paused": True}))
    assert [each.cause for each in found.findings] == [Cause.QUEUE_PAUSED]
    assert found.ruled_out == ()


def test_a_stopped_instance_is_not_taken_for_the_consumer_that_the_broker_counts():
    verdict = consuming.no_consumer(case(stopped_worker(), queue={"consumers": 1}))
    assert verdict == "orders has 1 consumer, which Cyme does not manage"


def test_only_the_workers_of_the_similar_queue_are_named():
    found = consuming.no_consumer(case(worker(queues=("order",)), worker("w2", queues=("bulk",))))
    assert found.instances == ("w1",)


def test_a_worker_of_another_app_is_not_told_to_consume():
    other = worker(queues=("bulk",), app="blog")
    found = consuming.no_consumer(case(other, progress=progressed(next_names=frozenset({"mail"}))))
    assert found.remedy.instances == ()


def test_a_stranger_runs_and_has_never_named_its_queues():
    known = facts(
        worker("new", answers=False, slots=None),
        stopped_worker("gone", slots=None),
        worker("answering", slots=None),
        worker("known", answers=False),
    )
    assert [each.instance for each in consuming.strangers(known)] == ["new"]


@pytest.mark.parametrize(
    ("other", "is_named"),
    [
        (worker(queues=("order",)), True),
        (worker(queues=("order",), app="blog"), False),
        (stopped_worker(queues=("order",)), False),
    ],
)
def test_a_similar_queue_is_named_if_a_watched_worker_of_the_app_consumes_it(other, is_named):
    found = consuming.no_consumer(case(watched(other), watched_apps=SHOP))
    assert ("workers consume from order" in texts(found)) is is_named


def test_an_instance_gets_no_consumer_that_lasts_only_until_its_restart():
    waiting = progressed(next_names=frozenset({"mail"}))
    found = consuming.no_consumer(
        case(worker(queues=("bulk",)), watched_apps=SHOP, progress=waiting)
    )
    assert found.remedy is None


def test_a_task_of_another_queue_does_not_explain_a_hidden_message():
    [gap] = consuming.unknown(case(worker("w1", reserved(queue="bulk")), queue={"hidden": 1}))
    assert gap.startswith("when 1 hidden message of orders will return")


def test_a_broker_that_is_out_of_memory_is_full_and_not_away():
    found = brokers.broker_trouble(facts(failure="OOM", failure_kind=FailureKind.NO_MEMORY))
    assert (found.cause, found.command) == (Cause.BROKER_FULL, "redis-cli -h mq info memory")


def test_tasks_were_sent_elsewhere_if_their_workers_use_another_broker():
    found = brokers.sent_elsewhere(case(queue={"consumed_at": ("w1 on redis://r",)}))
    assert found.reason.endswith("consume from another broker: w1 on redis://r.")


TWO_SLOTS = {"slots": 2}
HOLDER = worker("w1", active(100), reserved())


def test_held_tasks_are_a_finding_about_their_holder():
    found = holding.tasks_held(case(worker("w2"), HOLDER))
    assert (found.instances, found.remedy.instances) == (("w1", "w2"), ("w1",))


@pytest.mark.parametrize(
    "other",
    [worker("w2", scheduled(60)), worker("w2", slots=None, has={"slots": None})],
    ids=["it has a task", "its slots are unknown"],
)
def test_tasks_are_not_held_unless_another_worker_is_known_to_be_idle(other):
    assert (
        holding.tasks_held(case(HOLDER, other))
        == "no worker is idle while others have reserved tasks"
    )


@pytest.mark.parametrize(
    "holder",
    [
        worker("w1", active(100), reserved(queue="bulk")),
        worker("w1", active(100), reserved(), has=TWO_SLOTS),
        worker("w1", active(1), reserved()),
    ],
    ids=["of another queue", "a slot is free", "a slot may soon be free"],
)
def test_tasks_that_start_soon_or_are_of_another_queue_are_not_held(holder):
    assert holding.tasks_held(case(holder, worker("w2"))) is None


def test_only_the_hanging_tasks_of_a_name_block_its_limit():
    def blocks(name):
        limit = rising(TaskLimit(task="mail", at_once=1))
        known = facts(worker("w1", active(100, name)), limits=(limit,), usual_s={name: 1.0})
        return holding.blocks_limit(known, "mail")

    assert blocks("mail")
    assert not blocks("report")


def test_a_task_waits_for_a_rate_limit_if_only_the_events_show_it_reserved():
    events = (
        reserved("limited"),
        active(1, uuid="running"),
        reserved("listed"),
        reserved("free", "report"),
    )
    known = worker("w1", reserved("listed"), seen=events, has={"rate_limits": {"mail": "1/h"}})
    assert [each.uuid for each in holding.limited(known, known.answer)] == ["limited"]


NOT_FULL = "no worker is full of tasks that wait for their ETA or a rate limit"


def throttled(queue=""):
    return worker(seen=(reserved(queue=queue),), has={"rate_limits": {"mail": "1/h"}})


def test_a_rate_limit_on_the_tasks_of_another_queue_is_no_finding_of_this_one():
    assert holding.prefetch_full(case(throttled("bulk"))) == NOT_FULL


def test_the_deliveries_of_other_names_do_not_show_that_a_limited_batch_is_alone():
    assert holding.prefetch_full(case(throttled(), names=(named(received=9),))) == NOT_FULL
    found = holding.prefetch_full(case(throttled(), names=(named("report", received=9),)))
    assert found.cause is Cause.PREFETCH_FULL


def test_a_worker_full_of_etas_is_no_finding_while_nothing_waits():
    full = worker("w1", *(scheduled(600, f"t{n}") for n in range(4)))
    assert holding.prefetch_full(case(full, depth=0)) == NOT_FULL


def test_a_free_slot_rules_out_busy_slots():
    assert slots.slots_busy(case(worker())) == "w1 has a free slot"


OVERLOAD = {"depth": 50, "queue": {"is_growing": True}}


def test_a_task_that_holds_nothing_up_is_not_suspected_in_an_overload():
    busy = worker("w1", active(30), active(0.5, uuid="t2"), has=TWO_SLOTS)
    found = slots.slots_busy(case(busy, usual_s={"mail": 1.0}, **OVERLOAD))
    assert (found.remedy.action, found.advice) == (RemedyAction.SCALE, "")


def test_an_unreported_task_has_no_id_to_list():
    assert slots.slots_busy(case(worker("w1", active(400, uuid="")))).tasks == ()


def test_a_task_without_a_usual_time_may_hang_if_it_waits_long_for_the_network():
    found = slots.slots_busy(case(worker("w1", active(100)), receiving=frozenset({"t1"})))
    assert found.advice == "mail may hang: check where it waits."


QUICK = {"usual_s": {"mail": 1.0}}


def test_events_alone_do_not_prove_that_a_task_hangs():
    assert said(slots.hanging_tasks, facts(worker("w1", active(900)), **QUICK))
    assert not said(slots.hanging_tasks, facts(worker("w1", active(900), answers=False), **QUICK))


@pytest.mark.parametrize(
    ("holder", "is_doubted"),
    [
        (worker("w1", active(30)), True),
        (stopped_worker("w1", active(30)), False),
        (worker("w1", active(15)), False),
        (worker("w1", active(30), active(1, uuid="t2"), has=TWO_SLOTS), False),
        (worker("w1", active(30), queues=("bulk",)), False),
    ],
    ids=["it delays others", "stopped", "young", "another slot moves", "of another queue"],
)
def test_a_hang_is_suspected_only_if_it_fills_a_worker_for_which_tasks_wait(holder, is_doubted):
    assert bool(said(slots.possible_hangs, facts(holder, **QUICK))) is is_doubted


def test_an_acknowledged_task_cannot_exceed_the_consumer_timeout():
    verdict = redelivery.consumer_timeout(case(worker("w1", active(2000, is_acknowledged=True))))
    assert verdict == "no delivery exceeded RabbitMQ's consumer_timeout"


def test_the_events_of_a_silent_worker_are_no_second_copy_of_a_task():
    workers = (worker("w1", active(5)), worker("w2", active(5), answers=False))
    verdict = redelivery.visibility_timeout(
        case(*workers, kind=REDIS, tasks=(troubled(uuid="t1", deliveries=2),))
    )
    assert verdict == "no task exceeds the visibility_timeout of Redis"


def test_stranded_tasks_of_a_queue_return_after_the_timeout_that_a_worker_reports():
    workers = (stopped_worker(), worker("w2", has={"visibility_timeout_s": 120.0}))
    stranded = (troubled(queue="orders"), troubled(uuid="t8", queue="bulk"))
    found = tasks_stranded(case(*workers, kind=REDIS, stranded=stranded))
    assert found.tasks == ("t9",)
    assert found.reason.endswith("delivers them again in 2 min.")
    found = tasks_stranded(case(stopped_worker(), kind=REDIS, stranded=stranded))
    assert found.reason.endswith("delivers them again after the visibility timeout.")


def test_the_missing_tasks_of_another_queue_blame_no_ttl_and_no_consumer():
    def missing(queue, **fields):
        return case(
            worker(), depth=0, queue=fields, unreceived=(troubled(queue=queue, at_s=100),) * 3
        )

    assert losses.messages_expire(missing("orders", ttl_s=5.0)).cause is Cause.TASKS_EXPIRED
    assert losses.messages_expire(missing("bulk", ttl_s=5.0)) is None
    assert losses.other_consumer(missing("orders", consumers=2)).cause is Cause.UNMANAGED_WORKER
    assert losses.other_consumer(missing("bulk", consumers=2)) is None


def test_a_task_without_a_queue_is_unrouted_in_the_app_that_knows_it():
    workers = (worker(app="blog", has={"registered": ()}), worker("w2"))
    missing = (troubled(), troubled(uuid="t8", queue="orders"))
    known = facts(*workers, depth=0, unreceived=missing, known_tasks=frozenset({"mail"}))
    [found] = losses.unrouted(known)
    assert (found.app, found.tasks) == ("shop", ("t9",))


@pytest.mark.parametrize(
    ("node", "asked_at", "findings"), [("w1@m9", None, 0), ("w1@m9", 1.0, 1), ("old@m9", None, 1)]
)
def test_an_instances_worker_on_a_branch_that_has_left_counts_only_if_it_answers(
    node, asked_at, findings
):
    other = stranger(node, shared_queues=("orders",), sends_events=True, asked_at=asked_at)
    known = facts(worker("w1"), unmanaged=(other,))
    assert len(said(unmanaged.unmanaged_workers, known)) == findings


def test_an_unmanaged_worker_competes_only_with_instances_that_run():
    other = (stranger(shared_queues=("orders",), taken=2),)
    assert said(unmanaged.unmanaged_workers, facts(stopped_worker(), unmanaged=other)) == []
    [found] = unmanaged.unmanaged_workers(facts(worker(), unmanaged=other))
    assert texts(found) == [*other[0].problems, "it has started 2 tasks"]


def test_the_faults_of_other_workers_do_not_change_the_advice_on_a_missing_addition():
    lacking = worker(has={"missing_additions": {"limits": "too new"}})
    refused = worker("w2", app="blog", has={"broker_faults": {"limits": "NOPERM"}})
    [found] = additions.additions_missing(facts(lacking, refused))
    assert found.command == "cyme set app shop disabled_additions=limits"


def test_refused_limits_are_one_finding_for_each_app():
    refused = {"broker_faults": {"limits": "NOPERM"}}
    found = additions.limits_refused(
        facts(worker(has=refused), worker("w2", app="blog", has=refused))
    )
    assert [(each.app, each.instances) for each in found] == [("blog", ("w2",)), ("shop", ("w1",))]


@pytest.mark.parametrize(("in_rate", "waits"), [(0.1, False), (2.0, True)])
def test_a_long_queue_is_not_stuck_while_it_drains(in_rate, waits):
    rates = {"in_rate": in_rate, "out_rate": 1.0, "done_lately": 60, "per_minute": 60.0}
    assert case(worker(), depth=500, queue=rates).waits is waits
