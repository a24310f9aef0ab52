"""Tasks of a new release count as worse only if neither chance nor an outage explains them."""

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
