"""The counts of each worker are exact in total, and have a bound."""

from cyme.watching.accounts import record
from cyme.watching.accounts.record import Account, Accounts
from cyme.watching.accounts.worker_counts import INTERVALS_MAX, Interval
from tests.rules.accounts.story import Story
from tests.rules.releases.sides import NOW, every


def test_an_hour_of_runs_takes_few_intervals_and_loses_none():
    counts = every(0.5, "w1", 0, 3600)
    assert len(counts.intervals) == INTERVALS_MAX
    assert counts.within(0.0).ended == 7200
    assert counts.within(NOW - 64.75).ended == 130
    assert counts.within(NOW - 1000, NOW - 900).ended == 200


def test_the_counts_of_two_leaders_add_up_and_a_copy_does_not():
    def of_leader(*ages_s):
        account = Story().old(".").pay
        account.workers["w1", 0] = every(1, "w1", *ages_s)
        return account

    accounts = Accounts()
    accounts.adopt([of_leader(30, 60), of_leader(0, 20), of_leader(30, 60)])
    assert accounts.of("shop", "pay").workers["w1", 0].within(0.0).ended == 50


def test_the_workers_that_have_been_idle_for_longest_are_forgotten(monkeypatch):
    monkeypatch.setattr(record, "WORKER_COUNTS_MAX", 2)
    account = Account("shop", "pay")
    for at, worker in enumerate("abac"):
        account.count_for_worker(worker, 0, Interval(at, at, ended=1))
    assert list(account.workers) == [("a", 0), ("c", 0)]
    account.forget_workers(3)
    assert list(account.workers) == [("c", 0)]
