"""The accounts of all names together stay within their bounds, and keep their runs."""

import pytest

from cyme.watching.accounts import room
from cyme.watching.accounts.periods import FINE_PERIODS_MIN, size_of
from cyme.watching.accounts.record import Accounts, Ending
from cyme.watching.accounts.worker_counts import Interval
from cyme.watching.performance.runs import Series

NAMES = [f"job{number}" for number in range(10)]


@pytest.fixture(autouse=True)
def _little_room(monkeypatch):
    monkeypatch.setattr(room, "ALL_PERIODS_MAX", 1000)
    monkeypatch.setattr(room, "ALL_WORKER_COUNTS_MAX", 100)
    monkeypatch.setattr(room, "CHANGES_UNMEASURED", 50)
    monkeypatch.setattr(room, "CHANGES_PER_STEP", 2)


def run(accounts, name, second, group, exception=""):
    series = Series("shop", name, 0)
    accounts.take(
        Ending(series, f"{name}{second}{group}", exception=exception, group=group), second
    )
    accounts.of("shop", name).count_for_worker(group, 0, Interval(second, second, ended=1))


def test_names_that_run_in_many_groups_stay_within_the_bounds_and_keep_their_runs():
    accounts = Accounts()
    for second in range(300):
        for name in NAMES:
            run(accounts, name, second, f"pod{second % 40}")
            run(accounts, name, second, "mail", "KeyError()")
    assert sum(size_of(each.periods) for each in accounts) <= 1100
    assert sum(len(each.workers) for each in accounts) <= 130
    for each in accounts:
        assert (each.succeeded, sum(it.runs for it in each.periods)) == (300, 600)
        latest = each.periods[-FINE_PERIODS_MIN:]
        assert [it.first_at for it in latest] == list(range(300 - FINE_PERIODS_MIN, 300))
        assert {it.group for it in latest[-1].by_group()} == {"mail", "pod19"}
        assert list(each.workers)[-2:] == [("pod19", 0), ("mail", 0)]


def test_a_small_account_gives_nothing_up():
    accounts = Accounts()
    for second in range(300):
        for name in NAMES:
            run(accounts, name, second, f"pod{second % 40}")
        if second % 10 == 0:
            run(accounts, "rare", second, "mail")
            run(accounts, "rare", second, "reports")
    rare = accounts.of("shop", "rare")
    assert [len(each.parts) for each in rare.periods] == [2] * 30
    assert len(rare.workers) == 2


def test_one_change_measures_at_most_one_account(monkeypatch):
    accounts = Accounts()
    measured = []
    monkeypatch.setattr(room, "size_of", lambda periods: measured.append(periods) or 0)
    most = 0
    for second in range(20):
        for name in NAMES:
            run(accounts, name, second, "mail")
            most = max(most, len(measured))
            measured.clear()
    assert most == 1
