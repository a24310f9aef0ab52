"""Tasks of a new release hang only if the earlier code needed far less time."""

from cyme.features.releases.rules.task_comparison import TaskRun, compare

ERROR = "KeyError('currency')"


def ran(failed, of, name="shop.charge"):
    return [
        TaskRun(name=name, error=ERROR if n < failed else None, runtime_s=0.2) for n in range(of)
    ]


def running(*seconds, name="shop.charge"):
    return [TaskRun(name=name, instance="w1", has_ended=False, runtime_s=each) for each in seconds]


def fault(new, beside=(), earlier=()):
    return compare(new, beside, earlier).fault


def test_tasks_hang_if_none_ends_in_many_times_the_usual_time():
    found = compare(running(26.0, 20.0), [], ran(0, 3))
    assert found.fault == (
        "hangs in shop.charge: none of 2 has ended after 26 s on w1 (before: at most 0.2 s)"
    )
    assert found.hung == "w1"
    early = compare(running(5.0), [], ran(0, 3))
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


def test_a_worker_awaits_the_tasks_that_it_usually_runs():
    def every(period_s, name, since_s=0.0):
        return [TaskRun(name=name, age_s=since_s + n * period_s) for n in range(5)]

    earlier = every(20, "report") + every(600, "hourly") + every(1, "batch", 900) + every(1, "mail")
    earlier += every(1, "")  # the events with their names were lost
    found = compare(ran(0, 20, "mail"), [], earlier, watch_s=120.0)
    assert found.of("").awaited == ("report",)


def test_one_long_run_is_a_doubt_unless_it_blocks_its_worker_for_the_whole_watch():
    def found(run_s, *others):
        return compare([*running(run_s), *others], [], ran(0, 9), watch_s=120.0)

    assert (found(60.0).fault, found(60.0).is_undecided) == ("", True)
    assert found(120.0).fault.startswith("hangs in")
    kept = found(120.0, TaskRun(name="mail", instance="w1"))
    assert (kept.fault, kept.is_undecided, kept.hung) == ("", False, "w1")
    assert kept.long_runs == (
        "shop.charge has not ended after 120 s on w1 (before: at most 0.2 s)",
    )


def test_a_hang_stands_only_if_its_worker_confirms_it():
    found = compare(running(26.0, 20.0), [], ran(0, 3))
    answers = [found.confirmed(hangs) for hangs in (True, None, False)]
    assert [(each.hung, len(each.long_runs)) for each in answers] == [("w1", 1), ("", 1), ("", 0)]
