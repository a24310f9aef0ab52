"""Tasks of a new release count as worse only if neither chance nor an outage explains them."""

from dataclasses import replace
from random import Random

import pytest

from cyme.features.releases.rules.task_comparison import TaskRun, chance_of, compare

ERROR = "KeyError('currency')"


def ran(failed, of, name="shop.charge"):
    return [
        TaskRun(name=name, error=ERROR if n < failed else None, runtime_s=0.2) for n in range(of)
    ]


def running(*seconds, name="shop.charge"):
    return [TaskRun(name=name, instance="w1", has_ended=False, runtime_s=each) for each in seconds]


def fault(new, beside=(), earlier=(), *, is_strict=True):
    return compare(new, beside, earlier, is_strict=is_strict).fault


def test_the_fault_names_the_task_the_rates_and_the_error():
    found = compare(ran(9, 20), [], ran(1, 1000)[::-1], is_strict=True)
    assert found.fault == f"failed 9 of 20 shop.charge (before: 0.1 %): {ERROR}"
    assert (found.ended, found.of("").failed, found.has_baseline) == (20, 9, True)


def test_chance_is_that_of_fishers_tea_tasting():
    assert chance_of(4, 4, 0, 4) == pytest.approx(1 / 70)
    assert chance_of(3, 4, 1, 4) == pytest.approx(17 / 70)


@pytest.mark.parametrize("rate", [0.01, 0.1, 0.5, 1.0])
def test_tasks_that_fail_as_often_as_ever_pass(rate):
    random = Random(1)

    def some(count):
        return ran(sum(random.random() < rate for _ in range(count)), count)

    assert not any(fault(some(20), some(40), some(500)) for _ in range(100))


def test_two_failures_are_too_few():
    assert not fault(ran(2, 2), earlier=ran(0, 500))
    assert fault(ran(3, 3), earlier=ran(0, 500))


def test_an_outage_that_hits_the_old_workers_too_is_not_the_fault_of_the_release():
    assert not fault(ran(20, 20), ran(30, 40), ran(0, 500))


def test_a_task_is_compared_with_tasks_of_its_own_name():
    assert not fault(ran(10, 20, "flaky"), earlier=ran(50, 100, "flaky") + ran(0, 400))
    assert "4 of 4 rare" in fault(ran(4, 4, "rare") + ran(0, 196), earlier=ran(0, 30, "rare"))


def test_a_fault_that_many_tasks_share_is_found():
    new = [run for name in "abcdef" for run in ran(1, 1, name)]
    assert fault(new, earlier=ran(0, 9, "a")).startswith("failed 6 of 6 tasks")


def test_only_a_deploy_expects_a_task_without_history_to_succeed():
    assert "(before: none ran)" in fault(ran(5, 5))
    assert not fault(ran(5, 5), is_strict=False)


def test_tasks_hang_if_none_ends_in_many_times_the_usual_time():
    found = compare(running(26.0, 20.0), [], ran(0, 3), is_strict=True)
    assert found.fault == (
        "hangs in shop.charge: none of 2 has ended after 26 s on w1 (before: at most 0.2 s)"
    )
    assert found.hung == "w1"
    early = compare(running(5.0), [], ran(0, 3), is_strict=True)
    assert (early.fault, early.is_undecided) == ("", True)


def test_a_long_task_does_not_hang():
    mixed = ran(0, 490) + [TaskRun(name="shop.charge", runtime_s=120.0)] * 10
    assert not fault(running(100.0), earlier=mixed)
    assert not fault(running(100.0) + ran(0, 1), earlier=ran(0, 500))
    assert not fault(running(100.0), running(90.0), ran(0, 500))
    assert not fault(running(100.0, name="new"), earlier=ran(0, 500))
    assert fault(running(*[26.0] * 8), earlier=mixed)


def test_tasks_that_are_always_long_do_not_hang_beside_many_that_have_just_begun():
    always_long = [TaskRun(name="shop.charge", runtime_s=60.0)] * 100
    assert not fault(running(*[26.0] * 100), running(*[1.0] * 100), always_long)


def test_an_outage_that_began_just_before_excuses_the_only_worker():
    for count in (1, 30):
        found = compare(ran(20, 20), [], ran(count, 500), is_strict=True)
        assert (found.fault, found.doubt, found.of("").excused) == ("", "", 20)


def test_an_outage_excuses_only_its_own_error():
    other = [replace(run, error="TypeError('bad')") for run in ran(20, 20)]
    assert "TypeError" in fault(other, ran(30, 30), ran(0, 500))
    assert "TypeError" in fault(other, earlier=ran(5, 500))


def test_an_outage_excuses_a_task_that_the_earlier_code_has_not_run_since():
    assert not fault(ran(5, 5, "rare"), earlier=ran(9, 400) + ran(0, 50, "rare"))


def test_a_flaky_task_whose_last_run_failed_is_no_outage():
    flaky = [run for _ in range(50) for run in ran(1, 10)]
    assert fault(ran(20, 20), earlier=flaky)


def test_a_rare_task_that_only_fails_is_not_outvoted():
    def found(*ages_s, **how):
        reports = [TaskRun(name="report", error=ERROR, age_s=each, **how) for each in ages_s]
        earlier = ran(0, 400) + ran(0, 2, "report")
        return compare(ran(0, 199) + reports, [], earlier, is_strict=True)

    assert (found(1.0).fault, found(1.0).is_doubt_due) == ("", False)
    assert found(1.0).doubt == f"failed 1 of 1 report (before: 0.0 %): {ERROR}"
    assert (found(31.0).fault, found(31.0).is_doubt_due) == ("", True)
    assert found(31.0, 2.0).fault.startswith("failed 2 of 2 report")
    assert not found(31.0, 2.0, is_retried=True).doubt


def test_a_worker_awaits_the_tasks_that_it_usually_runs():
    def every(period_s, name, since_s=0.0):
        return [TaskRun(name=name, age_s=since_s + n * period_s) for n in range(5)]

    earlier = every(20, "report") + every(600, "hourly") + every(1, "batch", 900) + every(1, "mail")
    found = compare(ran(0, 20, "mail"), [], earlier, is_strict=True, watch_s=120.0)
    assert found.of("").awaited == ("report",)
