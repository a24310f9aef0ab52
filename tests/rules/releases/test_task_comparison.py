"""Tasks of a new release hang only if the earlier code needed far less time."""

import pytest

from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.accounts.worker_counts import Interval
from cyme.watching.releases.rules.group_errors import GroupRuns, sides_in_group
from cyme.watching.releases.rules.task_comparison import Tally
from cyme.watching.releases.rules.task_sides import EARLIER_S, sides_of
from tests.rules.releases.sides import NOW, compared, counts, every, running, task, took

QUICK = took(0.2, 500)


def fault(sides, *seconds, **more):
    return compared(sides, running=running(*seconds), watch_s=0.0, **more).fault


def test_tasks_hang_if_none_ends_in_many_times_the_usual_time():
    found = compared(task(took(0.2, 3)), running=running(26.0, 20.0))
    assert found.fault == (
        "hangs in m: none of 2 has ended after 26 s on w1 (before: up to about 0.2 s)"
    )
    assert found.hung == "w1"
    early = compared(task(took(0.2, 3)), running=running(5.0))
    assert (early.fault, early.is_undecided) == ("", True)


@pytest.mark.parametrize("fails", [False, True])
def test_where_some_runs_are_long_only_many_long_ones_hang(fails):
    mixed = task(QUICK, took(120.0, 10, fails=fails))
    assert not fault(mixed, 100.0)
    assert fault(mixed, *[26.0] * 8)


def test_a_long_task_does_not_hang():
    assert fault(task(QUICK), 100.0)
    assert not fault(task(QUICK, new=[counts("w2", ended=1)]), 100.0)
    assert not fault(task(QUICK), 100.0, beside=running(90.0))
    assert not fault(task(QUICK), 100.0, known_to_end={"m"})
    assert not fault(task(took(0.2, 2)), 100.0)


def test_one_outlier_in_a_long_past_excuses_no_hang():
    assert fault(task(QUICK, took(120.0, 1)), 100.0)
    assert task().usual_longest_s() == 0


def test_tasks_that_wait_on_old_workers_too_do_not_hang():
    assert not fault(task(took(0.2, 9000)), *[30.0] * 4, beside=running(*[30.0] * 4))


def test_tasks_that_are_always_long_do_not_hang_beside_many_that_have_just_begun():
    assert not fault(task(took(60.0, 100)), *[26.0] * 100, beside=running(*[1.0] * 100))


def test_a_worker_awaits_the_tasks_that_it_usually_runs():
    def usual(period_s, name, since_s=0.0, worker="w1", **more):
        return task(
            name=name, old=[every(period_s, worker, since_s, since_s + 5 * period_s)], **more
        )

    found = compared(
        usual(20, "report"),
        usual(600, "hourly"),
        usual(1, "batch", 900),
        usual(1, "mail", new=[counts("w1", ended=20)]),
        usual(1, "elsewhere", worker="w2"),
        usual(1, ""),  # the events with their names were lost
    )
    assert found.of("w1").awaited == ("report",)


def test_each_worker_has_its_own_tally_from_the_end_of_an_outage_on():
    own = [counts("w1", 60, ended=9), counts("w1", ended=300, failed=2), counts("w2", retried=4)]
    found = compared(task(new=own, since=NOW - 30), running=running(1.0))
    assert found.tallies == {"w1": Tally(ended=300, failed=2, running=1), "w2": Tally(retried=4)}
    assert [found.of(each).is_idle for each in ("w1", "w2", "w3")] == [False, False, True]


def test_an_app_has_a_baseline_while_it_has_run_a_task_lately():
    assert compared(task(QUICK)).has_baseline
    assert not compared(task(took(0.2, 9, ago_s=EARLIER_S + 1))).has_baseline


def test_one_long_run_is_a_doubt_unless_it_blocks_its_worker_for_the_whole_watch():
    def found(run_s, *others):
        return compared(task(QUICK), *others, running=running(run_s))

    assert (found(60.0).fault, found(60.0).is_undecided) == ("", True)
    assert found(120.0, task(name="mail", new=[counts("w1", 119.5, ended=1)])).fault
    kept = found(120.0, task(name="mail", new=[counts("w1", ended=1)]))
    assert (kept.fault, kept.is_undecided, kept.hung) == ("", False, "w1")
    assert kept.long_runs == ("m has not ended after 120 s on w1 (before: up to about 0.2 s)",)


def test_a_hang_stands_only_if_its_worker_confirms_it():
    found = compared(task(QUICK), running=running(26.0, 20.0))
    answers = [found.confirmed(hangs) for hangs in (True, None, False)]
    assert [(each.hung, len(each.long_runs)) for each in answers] == [("w1", 1), ("", 1), ("", 0)]


def account(name, *workers, queue="a"):
    result = Account("shop", name, queues={queue})
    for worker, release in workers:
        result.count_for_worker(worker, release, Interval(NOW, NOW, ended=1))
    return result


def test_a_rejected_release_is_on_neither_side():
    sides = sides_of(account("m", ("w1", 1), ("w2", 2), ("w3", 3)), Sides(release=3, rejected={2}))
    assert [each.worker for each in (*sides.old, *sides.new)] == ["w1", "w3"]


@pytest.mark.parametrize(
    ("group", "new", "old"),
    [("a", ["own"], ["own"]), ("fresh", ["unanswered"], ["own", "wide"])],
)
def test_a_group_without_runs_of_its_own_has_those_of_its_queues(group, new, old):
    accounts = [
        account("own", ("a", 1), ("a", 3)),
        account("rejected", ("a", 2)),
        account("wide", ("a+b", 0), ("a+b", 3)),
        account("unanswered", ("", 3)),
        account("elsewhere", ("b", 1), ("", 3), queue="b"),
    ]
    runs = GroupRuns(group=group, new={3}, earlier={1}, since=0.0, nodes=(), queues=("a",))
    tasks = sides_in_group(accounts, runs, 0.0)
    assert [each.name for each in tasks if each.new] == new
    assert [each.name for each in tasks if each.old] == old


def test_tasks_that_are_only_slow_so_far_are_neither_a_fault_nor_a_doubt():
    found = compared(task(QUICK), running=running(20.0, 20.0))
    assert (found.fault, found.long_runs, found.is_undecided) == ("", (), True)


def test_running_tasks_are_compared_only_with_those_of_their_name():
    assert not compared(task(QUICK), running=running(100.0, 100.0, name="report")).fault
    assert fault(task(QUICK), 100.0, beside=running(90.0, name="report"))


def test_a_task_blocks_its_worker_whatever_other_workers_begin():
    runs = running(120.0) + running(1.0, name="mail", worker="w2")
    assert compared(task(QUICK), running=runs).fault.startswith("hangs in m")


def test_the_many_runs_of_a_long_past_do_not_make_a_task_usual():
    past = counts("w1")
    past.intervals = (Interval(NOW - 86_400, NOW, ended=10_000),)
    assert compared(task(old=[past])).of("w1").awaited == ()


def test_earlier_code_that_runs_beside_without_retries_excuses_no_polling():
    polls = task(took(0.2, 9, ago_s=0), new=[counts("w2", 39.0, retried=9)])
    assert compared(polls).polling == {"m"}
