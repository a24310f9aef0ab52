"""Which tasks and polls count for the progress of a queue."""

import pytest

from cyme.models.inspection import RedisInfo
from cyme.values import replace
from cyme.watching.diagnosis.rules import accounts, piles, seen
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.diagnosis.rules.inputs import Pile, RunsOnWorker
from cyme.watching.diagnosis.rules.rule import Doubt, Note
from tests.rules.diagnosis.builders import NOW, active, counted, facts, looks, reserved, worker
from tests.rules.diagnosis.evidence.builders import (
    case,
    finding,
    named,
    progressed,
    stopped_worker,
    task,
)


def progress_of(tasks, *workers, polled=(), **more):
    known = facts(*workers or [worker()], **more)
    return accounts.by_queue(known, tasks, lambda _queue: polled, known_s=300.0)["orders"]


@pytest.mark.parametrize(
    ("holder", "has_eta", "reserved_at"),
    [
        (worker("w1", reserved("t1")), False, NOW - 30),
        (worker("w1", reserved("t1")), True, None),
        (worker("w1", active(5)), False, None),
        (stopped_worker("w1", reserved("t1")), False, None),
    ],
    ids=["reserved", "with an ETA", "running", "at a stopped worker"],
)
def test_only_a_due_task_waits_at_a_running_worker(holder, has_eta, reserved_at):
    assert progress_of([task("received", 30, has_eta=has_eta)], holder).reserved_at == reserved_at


def test_unnamed_and_ignored_tasks_have_no_share_of_the_run_time():
    tasks = [
        task("started", started_at=NOW - 10),
        task("started", name="", started_at=NOW - 10),
        task("started", name="skip", started_at=NOW - 10, ignored_start=NOW - 10),
    ]
    assert progress_of(tasks).shares == {"mail": 1.0}


@pytest.mark.parametrize(("count", "moved_from"), [(4, {}), (5, {"mail": "bulk"})])
def test_a_name_has_moved_only_if_several_of_its_tasks_came_by_another_queue(count, moved_from):
    earlier = [task("succeeded", 100, queue="bulk")] * count
    both = worker(queues=("orders", "bulk"))
    assert progress_of([*earlier, task("received", 10)], both).moved_from == moved_from


def batch_s(*others, size=20, depth=20):
    ended = [task("succeeded", 5, ended_at=NOW - 5, received_at=NOW - 6)] * 2
    return progress_of([*ended, *others], polled=[(30, 0), (20, size), (10, depth)]).batch_s


def test_a_batch_takes_as_long_as_the_ends_since_its_burst_predict():
    assert batch_s() == 200
    assert batch_s(task("succeeded", 50, ended_at=NOW - 50)) == 200
    assert batch_s(task("received", 50, received_at=NOW - 50, has_eta=True)) == 200


def test_a_few_tasks_or_a_steady_rise_are_no_batch():
    assert batch_s(size=5, depth=5) is None
    assert batch_s(depth=100) is None


def test_a_run_that_an_answer_and_the_events_both_show_counts_once():
    tasks = [task("started", 10, started_at=NOW - 10)]
    use = progress_of(tasks, worker("w1", active(10)), queue={"oldest_s": 40.0}).use
    assert (use.runs, use.busy_s) == (1, 10)


def test_tasks_that_were_only_sent_do_not_explain_a_removal():
    [removal] = progress_of([task("sent", 15)] * 20, polled=[(10, 20), (1, 0)]).removals
    assert removal.count == 20


def test_the_peak_leaves_out_old_polls_and_tasks_with_an_eta():
    delayed = task("started", 5, received_at=NOW - 9, started_at=NOW - 5, has_eta=True)
    assert progress_of([delayed] * 9, polled=[(500, 80), (10, 3)]).peak == 3


def test_a_task_of_an_unknown_queue_counts_for_the_queues_of_its_own_worker():
    tasks = [task("succeeded", 5, queue="")]
    assert progress_of(tasks, worker(), worker("w2", queues=("bulk",))).ended_at == NOW - 5


def test_a_task_counts_for_all_queues_if_those_of_its_worker_are_unknown():
    assert progress_of([task("succeeded", 5, queue="")], worker(queues=())).ended_at == NOW - 5


def test_only_an_outcome_or_a_retry_ends_a_run():
    assert progress_of([task("started", 5)]).ended_at is None
    assert progress_of([task("received", 5, retries=1)]).ended_at == NOW - 5


def test_the_failed_tasks_are_those_since_the_last_success():
    kinds = ("failed", "succeeded", "failed", "started")
    tasks = [task(kind, uuid=f"t{n}", heard=n) for n, kind in enumerate(kinds, start=1)]
    assert [each.uuid for each in progress_of(tasks).failed] == ["t3"]


def test_very_new_and_old_tasks_do_not_show_whether_senders_announce():
    tasks = [task("succeeded", 30, sent_at=NOW - 31), task("received", 1), task("succeeded", 700)]
    assert progress_of(tasks).is_announced


def test_a_lost_task_was_interrupted_if_it_had_started():
    tasks = [task("lost", started_at=NOW - 5), task("lost", uuid="t2")]
    assert [each.uuid for each in progress_of(tasks).interrupted] == ["t1"]


def test_only_the_outcomes_of_the_last_minute_count_as_ended():
    tasks = [task("succeeded", 5), task("started", 5), task("succeeded", 70)]
    assert accounts.ended_lately(facts(), tasks, None) == 1


def test_tasks_are_put_off_by_how_far_their_retries_exceed_those_of_the_successes():
    succeeded = [task("succeeded", retries=1)] * 5
    unfinished = [task("received", uuid=f"t{n}", retries=n) for n in (1, 2, 7)]
    found = accounts.put_off([*succeeded, *unfinished], NOW)["mail"]
    assert (found.retrying, found.circling) == (("t2", "t7"), ("t7",))


def test_an_earlier_peak_of_a_backlog_shows_nothing_about_its_trend():
    assert counted(50, 10, 20, every_s=50)["orders"].backlog.has_grown(60)
    assert not counted(100, 10, 10, 10, every_s=50)["orders"].backlog.is_shrinking


def test_old_flushes_of_redis_are_forgotten():
    drops = looks(*(RedisInfo(flushes=n) for n in range(3)), every_s=700)
    assert drops.flushes == ((700, 1400),)


def test_the_runs_and_the_idle_time_of_one_worker_or_name_leave_out_the_others():
    runs = (RunsOnWorker(worker="w1", runs_s=(1.0,)), RunsOnWorker(worker="w2", runs_s=(2.0,)))
    mail = replace(named(succeeded_at=NOW - 90), runs=runs)
    known = facts(names=(mail, named("report", succeeded_at=NOW)))
    assert known.runs_on("w1") == [(1.0,)]
    assert known.idle_s("mail") == 90


def test_a_task_that_has_ended_is_not_troubled_by_its_deliveries():
    tasks = [
        task("succeeded", deliveries=2, ended_at=NOW),
        task("started", uuid="t2", deliveries=2),
    ]
    assert [each.uuid for each in seen.troubled(tasks, NOW)] == ["t2"]


def test_a_task_without_a_sender_has_no_parent():
    assert seen.parents([task("sent"), task("sent", parent="p")]) == {"p"}


def test_open_tasks_do_not_shorten_the_time_for_which_the_tasks_are_complete():
    tasks = [task("received", 5)] * piles.ENDED_MAX
    assert piles.complete_s(facts(missed_at=NOW - 200), tasks) == 200


def arrivals(**fields):
    """Two tasks every ten seconds, each of which began at once."""
    ages = enumerate((25, 25, 15, 15, 5, 5))
    return [
        task("started", ago_s, f"t{n}", received_at=NOW - ago_s, started_at=NOW - ago_s, **fields)
        for n, ago_s in ages
    ]


def test_a_rise_to_two_tasks_is_no_pile():
    assert piles.of_queue(case(depth=2), [], [(25, 0), (15, 1)], 30) is None
    assert piles.of_queue(case(depth=4), [], [(25, 0), (15, 2)], 30).now == 4


def test_running_tasks_do_not_pile_up_in_their_queue():
    busy = worker("w1", *(active(5, uuid=each.uuid) for each in arrivals()))
    assert piles.of_queue(case(busy, depth=3), arrivals(), [(30, 3)], 30) is None


def test_the_pile_of_a_name_has_only_its_own_due_tasks_at_running_workers():
    held = [active(5, uuid=each.uuid) for each in arrivals()]

    def piled(tasks, build=worker):
        known = facts(build("w1", *held), periodic=frozenset({"mail"}))
        return list(dict(piles.of_names(known, tasks, 30)))

    assert piled(arrivals()) == ["mail"]
    assert piled(arrivals(), stopped_worker) == []
    assert piled(arrivals(name="report")) == []
    assert piled(arrivals(has_eta=True)) == []


PILE = Pile(before=2, ago_s=20.0, now=50)


def test_an_overload_that_would_drain_is_a_note_even_without_a_steady_rise():
    draining = progressed(shares={"mail": 1.0}, ended_at=NOW)
    found = piles.piling_queue(
        case(worker(), depth=50, queue={"is_growing": True}, progress=draining)
    )
    assert found == Note("the backlog of orders has grown to 50 tasks, which may be a batch")


def test_a_pile_is_a_doubt_unless_it_falls_or_would_drain():
    def statement(progress):
        return piles.piling_queue(case(worker(), depth=50, progress=progress))

    assert isinstance(statement(progressed(pile=PILE)), Doubt)
    assert statement(counted(70, 60, 50, pile=PILE)) is None
    assert isinstance(statement(progressed(pile=PILE, shares={"mail": 1.0}, ended_at=NOW)), Note)


@pytest.mark.parametrize(
    ("build", "cause", "periodic", "is_advised"),
    [
        (worker, Cause.SLOTS_BUSY, "mail", True),
        (stopped_worker, Cause.SLOTS_BUSY, "mail", False),
        (worker, Cause.TASKS_FAILING, "mail", False),
        (worker, Cause.SLOTS_BUSY, "report", False),
    ],
)
def test_overlap_is_advised_for_a_schedule_whose_runs_take_slots(
    build, cause, periodic, is_advised
):
    known = facts(build("w1", active(5), reserved()), periodic=frozenset({periodic}))
    advice = piles.with_schedule(known, finding(cause, name="mail")).advice
    assert ("overlap=skip" in advice) is is_advised


@pytest.mark.parametrize(("is_broadcast", "failed"), [(False, 1), (True, 0)])
def test_a_broadcast_counts_for_no_other_queue_of_its_worker(is_broadcast, failed):
    assert (
        len(progress_of([task("failed", queue="", heard=1, is_broadcast=is_broadcast)]).failed)
        == failed
    )
