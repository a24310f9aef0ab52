"""Accounts and their tests count only the runs that belong to a question."""

import pytest

from cyme.watching.accounts import precedents
from cyme.watching.accounts.arrivals import Arrivals, last_arrival_at
from cyme.watching.accounts.change_points import fails_more, only_fails
from cyme.watching.accounts.evidence import Bin, Count, bayes_factor, outlasts_burst, within
from cyme.watching.accounts.outages import without_outages
from cyme.watching.accounts.parents import Origin, Parents
from cyme.watching.accounts.periods import Errors, Period
from cyme.watching.accounts.record import Account, Accounts, Kind
from cyme.watching.accounts.share_changes import higher_share
from cyme.watching.accounts.work import SENT_NAMES_MAX, Work
from cyme.watching.accounts.work_changes import more_held
from cyme.watching.accounts.worker_counts import Interval, WorkerCounts
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.performance.runs import Series
from cyme.watching.tasks.failure_groups import grouped, release_behind
from tests.rules.accounts.story import Story, healthy


def runs(at, *, failed=0, succeeded=0):
    return Bin(at, at, failed, failed + succeeded, min(1, failed))


def test_only_periods_with_arrivals_show_when_tasks_arrived():
    arrived = {0: 1, 100: 1, 110: 1, 500: 0}
    periods = [Period(0, at, at, work=Work(arrived=count)) for at, count in arrived.items()]
    account = Account("shop", "pay", periods)
    arrivals = Arrivals.of(account)
    assert last_arrival_at(account) == arrivals.last_at == 110
    assert (arrivals.longest_gap_s(0), arrivals.longest_gap_s(101)) == (100, 10)


def test_a_streak_of_a_task_that_often_fails_is_no_change():
    story = Story().old(".K" * 100 + "KK").wait(100)
    assert only_fails(story.pay, story.now) is None


def test_the_pooled_errors_of_rare_tasks_are_listed_only_as_a_fault():
    story = Story()
    for name in "abc":
        story.old("." * 100, name=name)
    for name in "abc":
        story.new("V", name=name)
    assert [each.samples.names for each in story.results()] == [("a",), ("b",), ("c",)]
    assert story.wait(100).results()[0].samples.names == ("a", "b", "c")


def test_the_errors_of_a_time_without_a_broker_do_not_count():
    story = healthy().new("III")
    assert story.severity() == "FAULT"
    assert story.severity(outages=((story.now - 10, story.now + 1),)) == "USUAL"


def test_a_span_has_neither_earlier_nor_later_runs():
    assert within([runs(at, failed=1) for at in (1, 5, 9)], 4, 6) == Count(1, 1)


def test_a_lower_rate_is_no_evidence_of_a_higher_one():
    assert bayes_factor(Count(0, 100), Count(50, 100)) == 0


def test_one_later_error_shows_that_a_new_kind_outlasts_a_burst():
    bins = [runs(0, failed=5), runs(100, failed=1, succeeded=50)]
    assert outlasts_burst(bins, Count(0, 10), 30)


@pytest.mark.parametrize(
    ("own", "other", "is_excused"),
    [
        ([], [runs(9, failed=5)], True),
        ([runs(10, succeeded=5)], [runs(9, failed=5)], False),
        ([], [runs(50, failed=5)], False),
        ([], [runs(1, failed=5)], False),
        ([], [runs(1, failed=5), runs(9)], False),
    ],
    ids=["just before", "own code works", "later", "long before", "idle since"],
)
def test_another_task_excuses_errors_only_if_it_failed_just_before(own, other, is_excused):
    new = [runs(8, succeeded=5), runs(10, failed=3)]
    kept = without_outages(new, own, lambda: [[runs(0, succeeded=100), *other]])
    assert kept == (new[:1] if is_excused else new)


def test_a_time_without_runs_does_not_end_an_outage():
    new = [runs(10, failed=3), runs(20), runs(30, failed=3)]
    assert without_outages(new, [runs(10, failed=3)], list) == []


def test_a_run_is_credited_with_a_bounded_number_of_names():
    parents = Parents()
    for number in range(SENT_NAMES_MAX + 1):
        parents.note_child("u", f"task{number}")
    assert len(parents.note_success("u", Origin(Series("shop", "pay", 0)))) == SENT_NAMES_MAX


def test_the_runs_of_one_group_are_stored_once():
    period = Period(0, 1, 1, group="mails")
    assert period.counters("mails") == (period,)


def test_a_recovery_is_no_occurrence_of_its_error():
    assert precedents.kinds_in([Period(0, 1, 1, errors={"k": Errors(recovered=1)})]) == set()


def test_the_releases_before_an_error_do_not_dilute_its_rate():
    periods = [Period(0, 1, 1, 100), Period(1, 2, 2, 90, {"k": Errors(tasks=10)})]
    assert precedents.usual_count(["k"], periods) == Count(10, 100)


def test_an_error_of_a_task_without_a_past_has_replaced_none():
    account = Story().new("V" + "." * 200).pay
    [key] = account.kinds
    assert not precedents.has_replaced(account, key, [], account.periods)


def test_an_outage_of_another_task_is_no_precedent():
    account = healthy().old("V" * 20).pay
    [key] = account.kinds
    assert precedents.everyday_count(key, account.periods) == Count()


def test_the_runs_of_two_releases_in_one_second_are_both_adopted():
    accounts = Accounts()
    accounts.adopt([Story().old(".").pay, Story().new(".").pay])
    assert accounts.of("shop", "pay").succeeded == 2


def test_a_period_with_only_arrivals_is_no_sample():
    story = healthy(50).new("V")
    story.record.add_work(Origin(Series("shop", "pay", 0)), Work(arrived=1), story.now + 1)
    assert len(story.results()[0].samples.old) == 50


def test_a_share_was_usual_until_the_last_period_that_had_runs():
    counts = [Count(0, 10)] * 20 + [Count()] + [Count(10, 10)] * 20
    periods = [Period(0, at, at) for at in range(len(counts))]
    change = higher_share(periods, lambda period: counts[period.first_at])
    assert (change.usual_until, change.since) == (19, 21)


def test_a_share_that_is_low_lately_has_not_risen():
    counts = [Count(0, 100)] * 20 + [Count(30, 100)] * 200 + [Count(11, 100)] * 30
    periods = [Period(0, at, at) for at in range(len(counts))]
    assert higher_share(periods, lambda period: counts[period.first_at]) is None


@pytest.mark.parametrize("old", [Work(), Work(arrived=100, held=40)])
def test_held_tasks_are_no_change_without_a_past_or_a_large_rise(old):
    assert more_held(old, Work(arrived=100, held=50)) is None


def test_the_runs_of_a_few_seconds_share_an_interval():
    counts = WorkerCounts("w1", 0)
    for at in (1, 2, 30):
        counts.add(Interval(at, at, ended=1))
    assert [each.ended for each in counts.intervals] == [2, 1]


@pytest.mark.parametrize(
    ("app", "name", "exception"),
    [("bank", "pay", "KeyError()"), ("shop", "mail", "KeyError()"), ("shop", "pay", "OSError()")],
)
def test_an_earlier_error_of_another_app_task_or_class_hides_no_release(app, name, exception):
    def account(app, name, exception, release):
        kind = Kind("", 1, release, exception=exception)
        return Account(app, name, [Period(0, 1, 1, succeeded=1)], {"k": kind})

    task = TaskSnapshot(uuid="u", app="shop", name="pay", state="FAILURE", exception="KeyError()")
    accounts = [account("shop", "pay", "KeyError()", 2), account(app, name, exception, 1)]
    assert release_behind(grouped([task])[0], accounts) == 2


def test_clean_runs_of_the_earlier_code_after_a_burst_do_not_prove_a_fault():
    assert Story().old(".V").new("V" * 30).old("." * 10).severity() == "PENDING"


def test_a_known_error_is_not_compared_with_its_class_in_another_place():
    story = Story().old("C", place="bank.py:1 in call").old("C.")
    [result] = story.new("....C", place="bank.py:1 in call").results()
    assert result.samples.baseline == Count(1, 3)


def test_the_same_error_in_another_place_of_the_task_is_no_outage():
    story = Story().old("V" * 10, every_s=10).old("V" * 10, place="bank.py:1 in call")
    assert not story.new("V" * 10, every_s=10).results()[0].samples.has_outage


def test_another_error_of_another_task_is_no_outage():
    story = Story().old("C", name="mail", place="mail.py:1 in send").new(".V" * 3)
    assert story.results()[0].samples.count == Count(3, 6)


def test_errors_that_began_on_the_earlier_code_are_no_fault_of_a_release():
    story = Story().old("." * 60).old("V", every_s=100).old("...")
    assert story.new("V" * 30, every_s=10).severity() != "FAULT"


def test_an_earlier_outage_does_not_hide_a_higher_rate():
    story = healthy().old("V" * 600).old("." * 300).old("...V" * 60)
    [key] = story.pay.kinds
    assert next(fails_more(story.pay, [key], story.now)).since > story.now - 300
