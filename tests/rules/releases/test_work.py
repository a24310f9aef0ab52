"""A release whose tasks do other work gets a doubt with both figures."""

from random import Random

import pytest

from cyme.models.task_events import EXPIRED
from cyme.values import replace
from cyme.watching.accounts.samples import Sides
from cyme.watching.releases.rules.errors import judged
from cyme.watching.releases.rules.group_errors import GroupRuns, judged_in_group
from cyme.watching.releases.rules.task_comparison import Comparison, Tally
from tests.rules.accounts.shop import Shop


def verdict(shop, **sides):
    return judged(list(shop.record), Sides(release=2, **sides), shop.now)


def doubts(shop, *, has_backlog=False, **sides):
    return list(verdict(shop, **sides).work.doubts(has_backlog=has_backlog))


def is_open(shop, *, has_backlog=False):
    return verdict(shop).work.is_open(has_backlog=has_backlog)


@pytest.mark.parametrize(
    ("change", "doubt"),
    [
        ({"receipts": 0}, "order sent 1.0 receipt a run, and now sends none"),
        ({"receipts": 2}, "order sent 1.0 receipt at a time, and now sends 2.0"),
        ({"run_s": 0.6}, "order took about 0.1 s, and now takes about 0.6 s"),
        ({"kept_mb": 4}, "order kept 0.0 MB of memory a run, and now keeps 4.0 MB"),
        ({"countdown_s": 3600}, "order waits for a later ETA in 100 % of its tasks (before: 0 %)"),
    ],
)
def test_a_change_lengthens_the_trial_until_it_is_a_doubt(change, doubt):
    shop = Shop().orders(100).orders(5, release=2, **change)
    assert (doubts(shop), is_open(shop)) == ([], True)
    shop.orders(7, release=2, **change)
    assert (doubts(shop), is_open(shop)) == ([doubt], False)
    assert not verdict(shop).fault


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"receipts": 0}, {"receipts": 1}),
        ({"receipts": 7}, {"receipts": 8}),
        ({}, {"run_s": 0.27}),
        ({}, {"run_s": 0.01}),
        ({"run_s": 0.002}, {"run_s": 0.01}),
        ({"kept_mb": 4}, {"kept_mb": 4}),
        ({}, {"kept_mb": 0.1}),
        ({"kept_mb": None}, {"kept_mb": 4}),
    ],
)
def test_a_harmless_or_unknown_change_is_nothing(before, after):
    shop = Shop().orders(50, **before).orders(50, release=2, **after)
    assert verdict(shop).work.changes == ()


def test_one_large_input_is_no_leak():
    shop = Shop().orders(100)
    for _ in range(10):
        shop.orders(1, release=2, kept_mb=50).orders(3, release=2)
    assert not doubts(shop)


def test_a_new_share_of_discards_is_a_doubt_and_a_usual_one_is_not():
    expired = {"exception": EXPIRED}
    shop = Shop().orders(100).discards(10, release=2, **expired)
    assert doubts(shop) == ["order ends as expired in 100 % of its tasks (before: 0 %)"]
    assert not doubts(Shop().orders(50).discards(50).orders(9, release=2).discards(11, release=2))


def test_the_tasks_of_the_latest_runs_may_be_on_their_way():
    shop = Shop().orders(100).orders(9, release=2, receipts=0)
    assert not doubts(shop)
    shop.now += 3
    assert doubts(shop)


def test_a_backlog_may_hide_the_sent_tasks():
    shop = Shop().orders(100).orders(5, release=2).orders(15, release=2, receipts=0)
    assert is_open(shop, has_backlog=True)
    assert doubts(shop, has_backlog=True) == [
        "order sent 1.0 receipt a run, and now sends 0.25, unless they still wait in a queue"
    ]


def test_a_backlog_hides_no_doubled_task():
    shop = Shop().orders(100).orders(10, release=2, receipts=2).orders(10, release=2, receipts=0)
    assert doubts(shop, has_backlog=True) == ["order sent 1.0 receipt at a time, and now sends 2.0"]


def test_a_long_task_is_slow_at_a_smaller_factor():
    assert doubts(Shop().orders(50, run_s=1).orders(20, release=2, run_s=2.9))


def test_a_trial_does_not_wait_for_a_task_that_is_no_longer_sent():
    errors = verdict(Shop().orders(100).orders(20, release=2, receipts=0))
    tasks = Comparison(tallies={"w1": Tally(awaited=("mail", "receipt"))}, errors=errors)
    assert tasks.of("w1").awaited == ("mail",)


@pytest.mark.parametrize(("old_run_s", "count"), [(0.1, 1), (1.0, 0)])
def test_a_slowdown_that_the_earlier_code_shares_is_no_doubt(old_run_s, count):
    shop = Shop().orders(200)
    for _ in range(20):
        shop.orders(1, release=2, run_s=1.0).orders(1, run_s=old_run_s)
    assert len(doubts(shop)) == count


def test_a_later_eta_is_a_doubt_although_old_workers_get_such_tasks_too():
    shop = Shop().orders(200)
    for release in [2, 0] * 10:
        shop.orders(1, release=release, countdown_s=900)
    assert doubts(shop)


def test_only_the_release_that_brought_a_change_is_doubted():
    shop = Shop().orders(200).orders(20, release=1, receipts=0).orders(20, release=2, receipts=0)
    assert not doubts(shop)
    assert doubts(shop, rejected=(1,))


def test_the_runs_during_an_outage_of_the_broker_do_not_count():
    shop = Shop().orders(100).orders(20, release=2, run_s=5)
    assert not doubts(shop, since=shop.now + 1)


def test_a_task_with_hardly_a_past_has_nothing_to_differ_from():
    assert verdict(Shop().orders(2).orders(20, release=2, run_s=9)).work.changes == ()


@pytest.mark.parametrize(("group", "count"), [("small", 1), ("large", 0)])
def test_a_group_is_compared_with_its_own_work(group, count):
    shop = Shop().orders(200, group="small").orders(20, group="large", run_s=5)
    shop.orders(20, release=2, group=group, run_s=5)
    runs = GroupRuns(group=group, new={2}, earlier={0}, since=0, nodes=())
    found = judged_in_group(list(shop.record), runs, Sides(release=2), shop.now)
    assert len(found.work.changes) == count


def test_the_work_of_a_worker_that_has_not_named_its_group_counts_for_no_other_group():
    shop = Shop().orders(50, group="orders").orders(20, release=2, run_s=5)
    runs = GroupRuns(group="mail", new={2}, earlier={0}, since=0, nodes=())
    assert not judged_in_group(list(shop.record), runs, Sides(release=2), shop.now).work.changes


def test_untidy_but_unchanged_work_gets_no_doubt():
    for seed in range(20):
        chance = Random(seed)
        shop = Shop()
        for release in [0] * 60 + [2] * 20:
            receipts = int(chance.expovariate(0.7))
            shop.orders(1, release=release, receipts=receipts, run_s=chance.lognormvariate(0, 1.4))
        assert not doubts(shop), seed


@pytest.mark.parametrize(
    ("runs", "change"), [(5, {"receipts": 0}), (20, {"run_s": 0.6})], ids=["thin", "slower"]
)
def test_no_task_is_missing_without_a_certain_loss(runs, change):
    work = verdict(Shop().orders(100).orders(runs, release=2, **change)).work
    assert work.changes
    assert work.missing == set()


def test_a_task_that_more_runs_send_is_a_doubt_and_is_not_missing():
    shop = Shop().orders(90, receipts=0).orders(10).orders(20, release=2)
    assert doubts(shop) == ["order sent 0.1 receipt a run, and now sends 1.0"]
    assert verdict(shop).work.missing == set()


def test_tasks_whose_names_were_lost_are_not_compared():
    shop = Shop().orders(100).orders(20, release=2, run_s=0.6)
    nameless = [replace(each, name="") for each in shop.record]
    assert judged(nameless, Sides(release=2), shop.now).work.changes == ()


def test_a_change_that_chance_explains_does_not_lengthen_the_trial():
    shop = Shop().orders(90).discards(10).orders(1, release=2).discards(1, release=2)
    assert not is_open(shop)
