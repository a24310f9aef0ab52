"""Which evidence counts for the general rules of progress, and for the whole diagnosis."""

import pytest

from cyme.models.branches import BranchInfo, BranchState
from cyme.models.inspection import StrayQueue
from cyme.models.limits import TaskLimit
from cyme.models.status import InstanceState
from cyme.values import replace
from cyme.watching.diagnosis.rules import cluster, limits, machines, silence
from cyme.watching.diagnosis.rules.diagnose import diagnose
from cyme.watching.diagnosis.rules.findings import Cause, Diagnosis, Finding
from cyme.watching.diagnosis.rules.inputs import LeftTask
from cyme.watching.diagnosis.rules.limits import Rise
from cyme.watching.diagnosis.rules.progress import fruitless, progress_of_queues, stalled_limits
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction
from cyme.watching.diagnosis.rules.rule import Doubt
from cyme.watching.history.missing_periods import Reason, Span
from cyme.watching.ledger.reconciliation.worker import Shortfall
from tests.rules.diagnosis.builders import (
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
from tests.rules.diagnosis.evidence.builders import (
    finding,
    progressed,
    said,
    stopped_worker,
    texts,
    with_bulk,
)

OLD = {"oldest_s": 200.0}
AT_ONCE = TaskLimit(task="mail", at_once=1)


def causes(known, rule=progress_of_queues):
    return [each.cause for each in said(rule, known) if isinstance(each, Finding)]


def test_a_queue_in_which_nothing_waits_has_not_stopped():
    known = facts(worker(), depth=0, progress=progressed(reserved_at=NOW - 500))
    assert said(progress_of_queues, known) == []


def test_a_task_that_has_just_begun_excuses_only_its_own_queue():
    def beginning(queue):
        return facts(worker("w1", active(1, queue=queue), queues=("orders", "bulk")), queue=OLD)

    assert causes(beginning("orders")) == []
    assert causes(beginning("bulk")) == [Cause.NO_PROGRESS]


def test_a_long_task_excuses_a_standstill_only_if_no_slot_is_free():
    assert causes(facts(worker("w1", active(100)), queue=OLD)) == []
    assert causes(facts(worker("w1", active(100), has={"slots": 2}), queue=OLD)) == [
        Cause.NO_PROGRESS
    ]


def test_an_overdue_task_excuses_no_standstill_and_the_evidence_describes_each_worker():
    known = facts(worker("w1", active(100)), stopped_worker("w2"), queue=OLD, usual_s={"mail": 1.0})
    [found] = said(progress_of_queues, known)
    assert texts(found)[0].startswith("w1 has been running mail for")
    assert texts(found)[1] == "w2 is stopped"


def test_a_rising_backlog_is_no_finding_while_the_scaler_may_add_workers():
    rise = {"depth": 90, "progress": counted(10, 50, 90, every_s=50, ended_at=NOW)}
    assert causes(facts(worker(), **rise)) == [Cause.FALLING_BEHIND]
    assert causes(facts(worker(), queue={"workers_max": 3}, **rise)) == []


def spread(count=3, **fields):
    return tuple(troubled(uuid=f"t{n}", at_s=30.0 + 10 * n, **fields) for n in range(count))


def test_interrupted_tasks_are_a_finding_unless_one_has_ended_since():
    def interrupted(**more):
        return facts(worker(), depth=0, progress=progressed(interrupted=spread(), **more))

    assert causes(interrupted()) == [Cause.NO_PROGRESS]
    assert causes(interrupted(ended_at=NOW - 5)) == []


def test_sent_tasks_have_vanished_only_from_their_own_queue_and_if_it_hides_none():
    def sent(to, **more):
        return facts(worker(), depth=0, unreceived=spread(queue=to), **more)

    assert causes(sent("orders")) == [Cause.NO_PROGRESS]
    assert causes(sent("bulk")) == []
    assert causes(sent("orders", queue={"hidden": 3})) == []


def test_failures_from_before_a_restart_do_not_make_a_queue_fruitless():
    failing = progressed(failed=spread(20))
    assert causes(facts(worker(), progress=failing), fruitless) == [Cause.NO_PROGRESS]
    assert causes(facts(replace(worker(), state_s=20.0), progress=failing), fruitless) == []


@pytest.mark.parametrize(
    ("other", "is_stalled"),
    [
        (worker("w2", active(5), has={"slots": 2}), False),
        (worker("w2", active(5, "report"), has={"slots": 2}), True),
        (worker("w2", active(5), queues=("bulk",)), True),
    ],
    ids=["its task", "another name", "another queue"],
)
def test_only_a_run_of_its_task_on_its_queue_shows_that_a_limit_moves(other, is_stalled):
    limit = replace(rising(AT_ONCE), rise=Rise(since=NOW - 200))
    known = with_bulk(facts(worker(), other, limits=(limit,)))
    assert bool(said(stalled_limits, known)) is is_stalled


def test_a_limit_is_not_too_low_while_no_worker_takes_its_tasks():
    unserved = replace(rising(AT_ONCE), consumed=frozenset())
    assert [each.cause for each in limits.findings_of_limits([unserved], ())] == [Cause.NO_CONSUMER]


def test_waiting_for_a_limit_stays_no_fault_beside_failures_of_the_task():
    failing = Diagnosis(findings=(finding(Cause.TASKS_FAILING, name="mail"),))
    found = limits.with_limits(failing, [rising(AT_ONCE, counts=(3,))])
    assert found.ruled_out == (
        "3 tasks of mail wait for the limit of 1 at once, which is no fault",
    )


def test_dropped_events_rule_out_no_cause():
    assert diagnose(facts(worker(), depth=0)).ruled_out
    assert diagnose(facts(worker(), depth=0, dropped_at=NOW)).ruled_out == ()


def test_only_the_findings_that_missing_events_can_feign_rest_on_a_gap():
    known = facts(dropped_at=NOW)
    assert silence.rests_on_gap(known, finding(Cause.NO_PROGRESS))
    assert not silence.rests_on_gap(known, finding(Cause.NO_CONSUMER))


def test_a_note_about_no_loss_is_not_asked_beside_a_finding():
    old = (StrayQueue(name="old", depth=4),)
    found = diagnose(facts(worker(), queue={"is_paused": True}, abandoned=old))
    assert found.findings
    assert found.notes
    assert not any("is meant" in each for each in found.unknown)


def test_the_state_names_only_the_asked_instances_that_do_not_run():
    workers = (worker(), stopped_worker("w2"), stopped_worker("w3"))
    found = diagnose(facts(*workers, depth=0, instances=("w1", "w2")))
    assert found.state == "w2 is stopped. orders is empty."
    assert found.basis.workers == 1


def test_an_unreadable_queue_is_one_gap():
    found = diagnose(facts(worker(), depth=None, queue={"error": "refused"}))
    assert found.unknown == ("how many messages wait in orders: refused",)


def test_a_task_that_was_left_behind_gets_only_its_own_state_and_findings():
    left = (LeftTask(uuid="t8", name="report"), LeftTask(uuid="t9", name="mail", instance="c@a"))
    found = diagnose(facts(worker(), queue={"is_paused": True}, left=left, task="t9"))
    assert found.state.endswith("has not reported the end of mail.")
    assert found.findings == ()


def test_a_running_task_is_not_stuck_by_the_slot_that_it_takes():
    known = facts(worker("w1", active(400)))
    assert [each.cause for each in diagnose(known).findings] == [Cause.SLOTS_BUSY]
    assert diagnose(replace(known, task="t1")).findings == ()


SHOP = frozenset({"shop"})


def test_a_silent_worker_of_another_queue_is_no_doubt():
    assert said(silence.silences, facts(watched(worker(answers=False))))
    assert not said(silence.silences, facts(watched(worker(answers=False, queues=("bulk",)))))


def test_the_end_of_the_last_watched_worker_is_a_doubt_only_while_its_tasks_wait():
    ended = watched(stopped_worker())
    [doubt] = said(silence.silences, facts(ended, watched_apps=SHOP))
    assert doubt.text.endswith("(its last one has ended)")
    assert not said(silence.silences, facts(ended, watched_apps=SHOP, depth=0))
    assert not said(silence.silences, facts(watched(worker(queues=("bulk",))), watched_apps=SHOP))


@pytest.mark.parametrize(
    ("span", "is_doubted"),
    [
        (Span(NOW - 9, NOW, Reason.EVENTS_DROPPED), True),
        (Span(NOW - 9, NOW, Reason.ROWS_DROPPED), False),
        (Span(NOW - 300, NOW - 200, Reason.EVENTS_DROPPED), False),
    ],
)
def test_a_gap_at_other_workers_is_no_doubt_unless_the_branch_drops_events_too(span, is_doubted):
    dropped = (span, Span(NOW - 5, NOW, Reason.EVENTS_LOST))
    known = facts(worker(), dropped=dropped, dropped_at=NOW, lacking_queues=frozenset({"bulk"}))
    assert any(isinstance(it, Doubt) for it in silence.dropped_events(known)) is is_doubted


@pytest.mark.parametrize(
    ("build", "shortfall", "kinds"),
    [
        (worker, Shortfall(doubted=2), [Doubt]),
        (stopped_worker, Shortfall(doubted=2), []),
        (worker, Shortfall(), []),
        (worker, Shortfall(doubted=2, since=NOW - 60), [Finding]),
    ],
)
def test_overdue_events_of_a_running_worker_are_a_doubt_until_they_are_lost(
    build, shortfall, kinds
):
    assert list(map(type, silence.events_not_sent(facts(build(shortfall=shortfall))))) == kinds


def test_failures_that_cannot_be_copied_list_no_count_or_error_that_is_not_there():
    [found] = silence.failures_not_kept(facts(worker(shortfall=Shortfall(cannot_copy=True))))
    assert found.evidence == ()


def test_only_a_partition_hides_a_failed_branch():
    drift = finding(Cause.CLOCK_DIFFERS, name="b2")
    known = cluster.ClusterFacts(
        now=NOW, branches=(BranchInfo(id="b2", state=BranchState.FAILED),), observed=(drift,)
    )
    assert [each.cause for each in cluster.silent_branches(known)] == [Cause.BRANCH_FAILED]


@pytest.mark.parametrize(
    ("cause", "is_shown"), [(Cause.BROKER_AWAY, False), (Cause.BROKER_DROPS, True)]
)
def test_only_an_outage_of_its_broker_explains_a_pending_instance(cause, is_shown):
    known = cluster.ClusterFacts(
        now=NOW, instances=(down(InstanceState.PENDING),), instance_brokers={"w1": "redis://r"}
    )
    found = cluster.with_cluster(Diagnosis(findings=(finding(cause, broker="redis://r"),)), known)
    assert any(each.cause is Cause.INSTANCE_NOT_RUNNING for each in found.findings) is is_shown


def test_a_branch_is_not_isolated_from_branches_that_have_other_faults():
    branches = [BranchInfo(id=each) for each in ("b1", "b2", "b3")]
    remedies = (Remedy(RemedyAction.DESCRIBE_BRANCH, branch=each) for each in ("b2", "b3"))
    found = [
        finding(Cause.BROKER_AWAY),
        *(finding(Cause.CLOCK_DIFFERS, remedy=it) for it in remedies),
    ]
    assert machines.if_isolated(found, "b1", branches) == found


def test_a_rate_limit_excuses_a_standstill_for_its_interval():
    def limited(rate):
        return facts(worker(seen=(reserved(),), has={"rate_limits": {"mail": rate}}), queue=OLD)

    assert causes(limited("1/h")) == []
    assert causes(limited("1/m")) == [Cause.NO_PROGRESS]


def test_a_new_start_is_no_excuse_while_tasks_keep_ending_with_their_workers():
    known = facts(worker("w1", active(1)), progress=progressed(interrupted=spread()))
    assert causes(known) == [Cause.NO_PROGRESS]


def test_a_diagnosis_names_each_recent_period_with_a_drop():
    dropped = tuple(Span(NOW - it - 9, NOW - it, Reason.EVENTS_DROPPED) for it in (400, 200))
    unknown = diagnose(facts(worker(), depth=0, dropped=dropped)).unknown
    assert unknown == tuple(f"some tasks {each.period} ({each.detail})" for each in dropped)


def test_a_queue_that_may_have_further_messages_is_not_called_empty():
    found = diagnose(facts(worker(), depth=0, queue={"depth_doubt": "so"}))
    assert found.unknown == ("how many messages wait in orders: so",)
    assert found.state == "0 messages in orders, and possibly more."
