"""Which tasks and workers count for the rules about the tasks of one name."""

from math import log

import pytest

from cyme.models.limits import TaskLimit
from cyme.models.running_workers import Presence
from cyme.models.task_events import Follower
from cyme.values import replace
from cyme.watching.accounts.samples import Sides
from cyme.watching.diagnosis.rules import deviations, doubled_runs, not_run, timed
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import (
    DoubledSchedule,
    FreshFailures,
    LeftTask,
    Rollout,
    RunsOnWorker,
)
from cyme.watching.diagnosis.rules.remedies import RemedyAction
from cyme.watching.diagnosis.rules.work import policies
from cyme.watching.ledger.baselines import Baseline, Tally
from cyme.watching.ledger.outcomes import FAILED, RETURN_S
from tests.rules.diagnosis import test_lost_work as lost
from tests.rules.diagnosis.builders import (
    NOW,
    active,
    facts,
    reserved,
    rising,
    scheduled,
    troubled,
    unrun,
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
    task,
    texts,
)
from tests.rules.diagnosis.test_deviations import GROWS, Broker
from tests.rules.diagnosis.test_failures import healthy
from tests.rules.diagnosis.test_harm import CRASHED, SEGFAULT, ended, with_cures
from tests.rules.diagnosis.test_stopped_beat import has_finding, stopped


def on(name, *runs_s, queue="orders", at=NOW):
    return RunsOnWorker(worker=name, app="shop", queue=queue, runs_s=runs_s, at=at)


def tally(seconds):
    return Tally(count=10, log_sum=10 * log(seconds))


@pytest.mark.parametrize(
    ("own", "other", "differs"),
    [
        (on("w1", *[9.0] * 5), on("w2", *[0.1] * 5), True),
        (on("w1", *[9.0] * 4), on("w2", *[0.1] * 5), False),
        (on("w1", *[9.0] * 5), on("w2", *[0.1] * 5, queue="bulk"), False),
        (on("w1", *[9.0] * 5), on("w2", *[0.1] * 4, FAILED), False),
    ],
    ids=["enough", "few of its own", "another queue", "few successes"],
)
def test_a_worker_is_slow_only_against_enough_successes_in_its_queue(own, other, differs):
    found = deviations.worker_differs(facts(), replace(named(), runs=(own, other)), None)
    assert (found is not None) is differs


def test_the_stack_of_a_slower_task_is_that_of_a_worker_that_runs_it():
    times = Baseline(tally(0.2), tally(3.0), deviates=True, since=NOW - 100, outlier_at=NOW)
    known = facts(worker("w1", active(1, "report")), worker("w2", active(1)))
    assert deviations.slower(known, named(run_s=times), None).command == "cyme stack w2"


def test_the_tasks_of_another_queue_do_not_hide_a_loop():
    mail = replace(named(received=10), self_sent=10)
    growing = case(worker(), names=(mail, named("report", "bulk", received=100)), **GROWS)
    assert deviations.loops(growing.facts, mail, growing).cause is Cause.TASK_LOOPS


REPORT = named("report", received=1, arrivals=9, run_s=Baseline(tally(1.0)))


def floods(*others, running=(), **more):
    mail = named(received=29, first_at=NOW - 10, run_s=Baseline(tally(1.0)))
    queue = {"is_growing": True, "oldest_s": 200.0}
    growing = case(worker("w1", *running), depth=500, queue=queue, names=(mail, *others), **more)
    return deviations.floods(growing.facts, mail, growing) is not None


def test_a_name_floods_only_a_queue_that_usually_has_other_names():
    assert floods(REPORT)
    assert not floods(replace(REPORT, queue="bulk"))
    assert not floods(named("report", arrivals=2))


def test_a_frequent_name_does_not_flood_while_another_one_takes_the_slots():
    assert not floods(REPORT, progress=progressed(shares={"mail": 0.1, "report": 0.9}))
    assert not floods(REPORT, running=[active(500, "report")])
    assert floods(REPORT, replace(REPORT, name="load", queue="bulk", received=100))


def beats(**fields):
    uuid = "00000000-0000-4000-8000-000000000000"
    tasks = [
        task("received", uuid=uuid, **{"received_at": NOW - 60 * n} | fields) for n in range(4)
    ]
    return doubled_runs.beats_behind(tasks, 60, NOW)


@pytest.mark.parametrize(
    "fields", [{"app": "shop"}, {"parent": "p"}, {"retries": 1}, {"received_at": None}]
)
def test_tasks_with_a_known_sender_or_without_a_time_show_no_beat(fields):
    assert beats() == 1
    assert beats(**fields) == 0


def test_only_answering_workers_that_cyme_did_not_start_may_run_a_second_beat():
    workers = (worker(), watched(worker("c@a")), watched(worker("c@b", answers=False)))
    others = (stranger("c@x"), stranger("c@y", state=Presence.GONE))
    doubled = (DoubledSchedule(app="shop", task="mail", period_s=60.0, beats=2),)
    [found] = doubled_runs.doubled_schedules(facts(*workers, unmanaged=others, doubled=doubled))
    assert texts(found)[1] == "workers that Cyme does not manage: c@x and c@a"


@pytest.mark.parametrize(("successes", "count"), [(1, 0), (2, 1)])
def test_a_task_that_was_received_twice_is_doubled_by_its_second_success(successes, count):
    uuid = "00000000-0000-4000-8000-000000000000"
    twice = task("succeeded", uuid=uuid, successes=successes, earlier_receipt=("w1@b1", NOW - 9))
    assert len(list(doubled_runs.succeeded_again([twice], [], NOW, 0.0))) == count


def test_the_note_on_a_new_error_of_a_release_ends_with_the_error():
    broker, deployed = healthy(), {"deployed": Sides(release=7)}
    broker.release = 7
    assert broker.run("....F" * 2, after_s=2.0).diagnosis(of_names=deployed).notes
    broker.now += 610
    assert not broker.diagnosis(of_names=deployed).notes


def test_the_errors_of_a_withdrawn_release_are_not_blamed_on_the_next_one():
    broker = healthy()
    broker.release = 7
    broker.run("..F" * 20, after_s=3.0)
    broker.release = 8
    assert broker.run(".").findings()
    assert not broker.findings(of_names={"withdrawn": {7}})


def test_the_finding_of_one_failing_worker_ends_with_its_errors():
    broker = healthy().run("." * 2000)
    for _ in range(15):
        broker.run("." * 50).run("F", on="w2")
    assert "fails on w2" in broker.reason()
    broker.now += 610
    assert broker.reason() == ""


@pytest.mark.parametrize(
    ("failing", "queue", "is_blamed"),
    [("w1", "orders", True), ("w3", "orders", False), ("w1", "bulk", False)],
)
def test_a_worker_is_blamed_for_its_own_error_if_others_of_its_queue_succeed(
    failing, queue, is_blamed
):
    broker = healthy().run("..F" * 20, after_s=3.0)
    runs = (on(failing, *[FAILED] * 20), on("w2", *[0.1] * 50, queue=queue, at=broker.now))
    [found] = broker.findings(of_names={"runs": runs})
    assert (found.cause is Cause.WORKER_DIFFERS) is is_blamed


def failing_with(broker, exception, times, **more):
    for _ in range(times):
        broker.add_event("failed", exception=exception, after_s=3.0, **more)
    return broker


def test_only_running_workers_that_have_lately_run_out_of_files_need_a_restart():
    error = "OSError(24, 'Too many open files')"
    broker = failing_with(healthy(), error, 1, on="w2").run("." * 200, after_s=5.0)
    failing_with(broker, error, 30)
    [found] = broker.findings(workers=[worker(), worker("w2")])
    assert found.command == "cyme restart w1"
    assert "until a restart" not in broker.reason(workers=[stopped_worker(), worker("w2")])


BROKEN_SESSION = "PendingRollbackError('Can't reconnect until invalid transaction is rolled back.')"


def rarely_failing(broker, times, exception=BROKEN_SESSION):
    for _ in range(times):
        failing_with(broker.run("." * 30, after_s=0.3), exception, 1)
    return broker


def test_a_broken_process_is_named_although_it_gets_few_of_the_tasks():
    [found] = rarely_failing(healthy(), 12).findings(workers=[worker()])
    assert found.reason.startswith("mail fails on w1 until a restart: PendingRollbackError")
    assert found.command == "cyme restart w1"


def test_other_rare_errors_do_not_blame_a_process():
    assert not rarely_failing(healthy(), 12, "ValueError('no address')").findings(
        workers=[worker()]
    )


def test_one_error_of_each_process_after_an_outage_is_no_broken_process():
    large = worker()
    large = replace(large, answer=replace(large.answer, slots=16))
    assert not rarely_failing(healthy(), 12).findings(workers=[large])


def test_a_broken_process_is_no_finding_once_its_errors_have_stopped():
    assert (
        not rarely_failing(healthy(), 12).run("." * 400, after_s=0.3).findings(workers=[worker()])
    )


def test_the_errors_of_a_process_that_broke_earlier_do_not_count_again():
    broker = rarely_failing(healthy(), 12).run("." * 700, after_s=1.0)
    assert not rarely_failing(broker, 2).findings(workers=[worker()])


def test_a_retry_that_cures_the_error_of_a_process_is_no_finding():
    broker = healthy()
    broker.add_event("retried", exception=BROKEN_SESSION)
    assert not broker.run("...").findings(workers=[worker()])


def recovered(exception="KeyError()"):
    broker = healthy()
    broker.now += 700
    return failing_with(broker, exception, 20).run("." * 7, after_s=3.0)


def left(broker, failed=250, **more):
    return broker.findings(failures={"mail": FreshFailures(failed, 7)}, **more)


def test_many_unusual_failures_stay_a_finding_after_the_error_has_stopped():
    [found] = left(recovered())
    assert found.reason.startswith("250 tasks of mail failed in the last 10 min")
    assert found.remedy.action == RemedyAction.RETRY
    assert not left(recovered(), failed=199)


def test_failures_that_a_task_declares_as_outcomes_are_not_left_behind():
    broker = recovered("Declined()")
    [kind] = broker.errors.of("shop", "mail").kinds.values()
    kind.is_expected = True
    assert not left(broker)


def test_a_retry_is_advised_only_if_the_workers_of_the_app_keep_failed_tasks():
    [found] = left(recovered(), workers=[watched(worker()), worker("w2", app="blog")])
    assert found.remedy.action == RemedyAction.FAILED_TASKS


CHAIN = {"followers": (Follower("n", "next"),)}


def test_an_open_workflow_of_a_gone_worker_has_the_app_of_its_name():
    failed = unrun("KeyError()", is_open=True, **CHAIN)
    [found] = not_run.not_run(facts(names=(named("post", app="blog"), named()), not_run=(failed,)))
    assert found.app == "shop"


def test_the_successes_of_other_names_do_not_make_a_chain_frequent():
    known = facts(names=(named("report", succeeded=50),))
    assert not_run.breaks_workflow(known, unrun("KeyError()", **CHAIN))


def test_a_usual_failure_in_a_chain_is_no_note():
    assert not said(
        not_run.stopped_chains, facts(not_run=(unrun("KeyError()", is_usual=True, **CHAIN),))
    )


@pytest.mark.parametrize(
    "other",
    [
        worker("w2", app="blog"),
        worker("w2", app="blog", queues=("bulk",), has={"registered": ("post",)}),
    ],
    ids=["it lacks the task too", "it has another queue"],
)
def test_an_unknown_task_is_not_blamed_on_an_app_that_could_not_have_run_it(other):
    [found] = not_run.not_run(
        facts(worker(), other, not_run=(unrun("NotRegistered('post')", "post"),))
    )
    assert found.cause is Cause.TASK_NOT_REGISTERED


def test_only_the_names_with_even_receipts_have_a_period():
    even = [task("succeeded", 10 * n, received_at=NOW - 10 * n) for n in range(6)]
    assert timed.periods_s([*even, task("received", name="report", received_at=NOW)]) == {
        "mail": 10
    }


def test_a_task_that_was_only_sent_is_no_receipt_of_a_timer():
    # Its moment would count as zero, which continues this row.
    even = [task("succeeded", NOW - 10 * n, received_at=10.0 * n) for n in range(1, 6)]
    assert timed.periods_s([*even, task("sent", NOW)]) == {}


TIMERS = (stopped("sync"), stopped("sweep"))


def test_timers_have_not_stopped_if_their_tasks_may_wait_or_were_missed():
    assert not said(timed.stopped_timers, facts(worker(), depth=5, names=TIMERS))
    assert not has_finding(*TIMERS, missed_at=NOW - 100)


def test_a_timer_of_another_app_does_not_show_that_the_beat_lives():
    assert has_finding(
        *TIMERS, named("post", app="blog", arrived_at=NOW), periodic=frozenset({"post"})
    )


def test_the_account_of_a_timer_has_one_arrival_in_each_period_with_any():
    sweep = stopped("sweep")
    sweep.errors.counters(NOW - 150, 0, "")
    assert has_finding(stopped("sync"), sweep)
    sweep.errors.periods[-2].work.arrived = 2
    assert not has_finding(stopped("sync"), sweep)


def test_a_loss_is_no_death_and_a_death_is_no_loss():
    broker = Broker().run("." * 20)
    uuid = ended(broker, "lost")
    ended(broker, "failed", exception=SEGFAULT)
    broker.now += RETURN_S
    [found] = broker.findings(workers=CRASHED)
    assert found.tasks == (uuid,)
    assert "1 task of mail died in the pool (signal 11 (SIGSEGV))" in broker.diagnosis().notes


def test_a_task_is_lost_if_its_own_worker_has_failed_and_the_broker_has_no_copy():
    broker = Broker().run("." * 20)
    uuid = ended(broker, "lost")
    broker.now += RETURN_S
    [found] = broker.findings(workers=CRASHED, left=(LeftTask(uuid=uuid, name="mail"),))
    assert found.cause is Cause.TASKS_LOST
    assert not broker.findings(workers=[worker(), worker("w2", failures=1)])


def test_retries_of_a_task_that_only_waits_cure_no_error():
    broker = with_cures(Broker().run("." * 200), 60, exception="None")
    for period in broker.errors.of("shop", "mail").periods[-20:]:
        period.succeeded_at_retry = period.succeeded
    broker.errors.of("shop", "mail").kinds.clear()
    assert not broker.diagnosis().notes


def test_discards_are_no_finding_once_the_name_has_rested_for_long():
    shop = lost.Shop().run(120, pay=lost.DONE).run(100, pay=lost.IGNORED)
    assert shop.says() == "finding"
    assert shop.run(700).says() == "nothing"


def test_only_the_etas_of_a_name_show_how_long_it_is_postponed():
    shop = lost.Shop().run(120, pay=lost.DONE).run(100, pay=lost.HELD)
    assert shop.says(worker("w1", scheduled(9000, name="pay"), reserved(name="pay"))) == "finding"
    assert shop.says(worker("w1", scheduled(9000, name="report"))) == "nothing"


def test_a_later_release_does_not_explain_a_change():
    shop = lost.unsent(200)
    assert shop.says(rollouts={"shop": [Rollout("7", shop.now - 5, shop.now)]}) == "finding"


def test_tasks_from_before_a_restart_or_behind_a_limit_were_not_dropped_by_a_policy():
    sent = progressed(unreported=(troubled(at_s=30.0),) * 10)
    limit = rising(TaskLimit(task="mail", at_once=1))
    assert said(policies.dropped_by_policy, facts(worker(), depth=0, progress=sent))
    assert not said(
        policies.dropped_by_policy, facts(replace(worker(), state_s=20.0), depth=0, progress=sent)
    )
    assert not said(
        policies.dropped_by_policy, facts(worker(), depth=0, progress=sent, limits=(limit,))
    )


def test_a_timer_and_tasks_without_a_name_do_not_show_that_an_app_is_in_use():
    assert lost.absent().says(periodic=frozenset({"pay"})) == "nothing"
    shop = lost.Shop().run(120, load=lost.DONE, **{"": lost.DONE}).run(100, **{"": lost.DONE})
    assert shop.says() == "nothing"


def test_a_follow_up_does_not_show_that_an_app_is_in_use():
    shop = lost.Shop().run(120, pay=lost.SENDS, receipt=lost.DONE, load=lost.DONE)
    assert shop.run(100, receipt=lost.DONE).says() == "nothing"


def test_a_follow_up_is_not_absent_beside_a_parent_that_only_polls():
    shop = lost.Shop().run(120, pay=lost.SENDS, receipt=lost.DONE).run(100, pay=lost.SENDS)
    assert shop.says() == "finding"
    assert shop.says(periodic=frozenset({"pay"})) == "nothing"


def test_a_queue_that_no_longer_exists_hides_no_tasks():
    shop = lost.absent()
    shop.records["load"].queues.add("old")
    assert shop.says() == "finding"


def test_a_stop_is_no_finding_once_its_whole_app_has_rested_for_long():
    assert lost.absent(3000, before_s=3000).run(620).says() == "nothing"


def test_a_follow_up_has_not_stopped_once_its_parent_has_rested_for_long():
    assert lost.unsent().run(700, load=lost.DONE).says() == "nothing"


@pytest.mark.parametrize(
    ("before", "after", "is_named"),
    [
        ({}, {"": lost.REVOKED}, True),
        ({}, {"other": lost.REVOKED}, False),
        ({"": lost.REVOKED}, {}, False),
    ],
    ids=["unnamed since", "named", "earlier"],
)
def test_only_unnamed_revokes_since_a_stop_may_explain_it(before, after, is_named):
    shop = lost.Shop().run(60, pay=lost.DONE, load=lost.DONE, **before)
    shop.run(60, pay=lost.DONE, load=lost.DONE).run(100, pay=lost.DONE, **after)
    [found] = (each for each in shop.why().findings if each.name == "load")
    assert any("revoked tasks" in each for each in texts(found)) is is_named


def test_the_log_to_read_is_that_of_a_worker_of_the_parent():
    workers = (worker(app="blog"), worker("w2", queues=("bulk",)), worker("w3"))
    [found] = lost.unsent().why(*workers).findings
    assert found.command == "cyme logs w3"


def test_a_pause_of_a_rare_task_that_chance_explains_is_no_stop():
    busy = replace(lost.DONE, arrived=9, done=9)
    shop = lost.Shop().run(400, 10, pay=busy, load=lost.DONE)
    assert shop.run(60, 10, pay=busy).says() == "nothing"
    assert shop.run(300, 10, pay=busy).says() != "nothing"
