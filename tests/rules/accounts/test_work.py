"""The account counts each task once, and credits it to the run that has sent it."""

from itertools import permutations

import msgspec
import pytest

from cyme.models.task_events import EXPIRED, SUCCEEDED, TaskEvent
from cyme.watching.accounts.parents import Origin
from cyme.watching.accounts.periods import PERIODS_MAX, Period
from cyme.watching.accounts.record import Accounts
from cyme.watching.accounts.work import SENT_NAMES_MAX, Sends, Work
from cyme.watching.accounts.work_counter import WorkCounter
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.performance.run_times import RunTimes
from cyme.watching.performance.runs import Series
from tests.rules.accounts.shop import Shop
from tests.rules.accounts.story import healthy


@pytest.mark.parametrize("order", list(permutations(["end", "a", "b", "c"]))[::5])
def test_sends_count_for_the_release_of_the_parent_in_any_order_of_events(order):
    shop = Shop()
    shop.report("received", "p", name="order", release=2)
    for step in order:
        if step == "end":
            shop.report("succeeded", "p", release=2)
        else:
            shop.report("received", step, name="receipt", parent="p")
    assert shop.work("order", 2).sent == {"receipt": Sends(3, (1, 1))}
    assert shop.work("order", 0) == Work()


def test_neither_a_redelivery_nor_a_retry_arrives_again():
    shop = Shop().orders(1, receipts=0)
    for _ in range(2):
        shop.report("received", "r", name="receipt", parent="0", queue="mail")
    shop.report("revoked", "r", name="receipt", parent="0")
    shop.report("received", "unknown", name="receipt", retries=1)
    assert shop.work("receipt") == Work(arrived=1, revoked=1)
    assert shop.work("order").sent["receipt"].tasks == 1
    assert shop.record.of("shop", "receipt").queues == {"mail"}


def test_an_id_that_is_used_again_is_another_task():
    shop = Shop()
    for number in range(3):
        shop.report("received", "p", name="order")
        shop.report("succeeded", "p")
        shop.report("received", f"r{number}", name="receipt", parent="p")
    work = shop.work("order")
    assert (work.arrived, work.sent) == (3, {"receipt": Sends(3, (3,))})


def test_the_sends_of_a_failed_run_do_not_count():
    shop = Shop()
    shop.report("received", "p", name="order")
    shop.report("failed", "p")
    shop.report("received", "e", name="apologise", parent="p")
    assert shop.work("order") == Work(arrived=1, other_durations=RunTimes.of([0]).buckets)


def test_a_task_that_is_discarded_at_once_has_arrived():
    work = Shop().discards(2).discards(3, exception=EXPIRED).work("order")
    assert work == Work(arrived=5, revoked=2, expired=3)


def test_without_a_name_only_a_discard_counts():
    shop = Shop()
    shop.report("revoked", "a")
    shop.report("succeeded", "b")
    assert shop.work("") == Work(revoked=1)


def test_only_a_late_eta_holds_a_task():
    assert Shop().orders(2, countdown_s=30).orders(3, countdown_s=90).work("order").held == 3


def test_the_names_that_a_task_sends_have_a_bound():
    shop = Shop().orders(2, receipts=0)
    for number in range(100):
        shop.report("received", f"c{number}", name=f"task{number}", parent=str(number % 2))
    assert len(shop.work("order").sent) == SENT_NAMES_MAX


def test_coarser_periods_keep_the_work_of_each_group():
    runs = 2 * PERIODS_MAX
    shop = Shop().orders(runs, kept_mb=1, group="a").orders(5, group="b")
    periods = shop.record.of("shop", "order").periods
    parts = [it.work for each in periods for it in each.by_group() if it.group == "a"]
    assert len(periods) <= PERIODS_MAX
    assert sum(each.grown for each in parts) == runs
    assert shop.work("order").sent["receipt"] == Sends(runs + 5, (runs + 5,))


def test_arrivals_do_not_push_the_latest_runs_out_of_an_excerpt():
    story = healthy(50).old("CC")
    for _ in range(20):
        story.record.add_work(Origin(Series("shop", "pay", 0)), Work(arrived=1), story.wait(1).now)
    periods = story.pay.excerpt(story.now).periods
    assert [each.runs for each in periods if each.errors] == [1, 1]


def test_an_excerpt_without_errors_has_the_earlier_work_in_one_period():
    shop = Shop().orders(50)
    (period,) = shop.record.of("shop", "order").excerpt(shop.now + 1).periods
    assert period.work == shop.work("order")


def test_a_period_of_an_earlier_cyme_has_no_work():
    period = msgspec.convert([3, 1.0, 2.0, 40, {}], Period)
    assert (period.succeeded, period.work) == (40, Work())


def test_the_memory_of_a_run_that_had_its_process_to_itself_counts():
    shop = Shop()
    shop.report("succeeded", "t1", name="order", kept_alone_bytes=2**20)
    shop.report("succeeded", "t2", name="order")
    assert (shop.work("order").weighed, shop.work("order").kept_bytes) == (1, 2**20)


def test_periods_with_one_run_share_a_histogram_until_one_of_them_changes():
    one, other, whole = Work(), Work(), Work()
    one.count_success(0.1, None)
    other.count_success(0.1, None)
    whole.add(one)
    assert one.durations is other.durations is whole.durations
    whole.add(other)
    other.count_success(9.0, None)
    assert [each.run_times.runs for each in (one, other, whole, Work())] == [1, 2, 2, 0]


def test_work_counts_in_the_periods_that_the_caller_has():
    periods = [Period(0, 1.0, 1.0), Period(0, 1.0, 1.0, group="mail")]
    accounts = Accounts()
    end = TaskEvent(SUCCEEDED, "u", "w1", 1.0, runtime_s=0.1)
    reported = [(SeenTask("u", SUCCEEDED, name="pay"), end)]
    WorkCounter(accounts).take(reported, Origin(Series("shop", "pay", 0)), 1.0, periods)
    assert ([each.work.done for each in periods], list(accounts)) == ([1, 1], [])
