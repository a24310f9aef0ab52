"""A task has turned to failing if its errors are unusual for it, and more than a burst."""

from random import Random

import pytest

from cyme.watching.accounts import change_points
from cyme.watching.accounts.samples import Sides
from cyme.watching.ledger.baselines import DAY_S
from tests.rules.accounts.story import Story, healthy


def change(story):
    record, now = story.pay, story.now
    rises = change_points.fails_more(record, record.kinds, now)
    return change_points.only_fails(record, now) or next(filter(None, rises), None)


def at_random(random, rate, runs):
    return ["V" if random.random() < rate else "." for _ in range(runs)]


@pytest.mark.parametrize("before", [".", "V...." * 20, "." * 500], ids=["young", "flaky", "old"])
@pytest.mark.parametrize("letter", "KVCc")
def test_a_task_that_only_raises_is_named_within_five_runs(before, letter):
    assert change(Story().old(before).old(letter * 5, every_s=20)).is_total


@pytest.mark.parametrize("streak", ["V" * 12, "K" + "V" * 11])
def test_the_baseline_has_the_onsets_before_the_streak_whichever_kind_began_it(streak):
    story = Story().old("....V" * 20 + ".").old(streak, every_s=20)
    assert change_points.only_fails(story.pay, story.now).baseline.hits == 20


def test_two_errors_are_too_few_but_one_failed_import_is_not():
    assert not change(healthy().old("KK", every_s=100))
    assert change(healthy().old("I")).is_lasting


def test_a_new_task_may_poll():
    assert not change(Story().old("v" * 100))
    assert change(Story().old("v" * 100, uuid="a"))


def test_a_provider_that_is_away_for_a_moment_is_no_change():
    story = healthy()
    assert not any(
        change(story.old(letter)) for letter in "C" * 45 + "." * 30 + "C" * 45 + "." * 30
    )


def test_a_burst_is_not_known_to_last_until_a_later_run_fails():
    story = healthy().old("V" * 60, every_s=0.05).wait(40)
    assert not change(story).is_lasting
    assert change(story.old("V")).is_lasting


def test_a_burst_that_keeps_recurring_becomes_usual_at_its_length():
    story = Story()
    found = [bool(change(story.old("." * 300 + "C" * 100))) for _ in range(4)]
    assert found == [True, True, False, False]
    assert change(story.old("C" * 110))


@pytest.mark.parametrize("rate", [0.01, 0.05, 0.3, 0.6])
def test_a_steady_rate_is_no_change(rate):
    random, story = Random(7), healthy(1)
    assert not any(change(story.old(at_random(random, rate, 40), every_s=0.3)) for _ in range(100))


def test_a_higher_rate_does_not_come_and_go_and_ends_with_its_fault():
    random = Random(7)
    story = Story().old(at_random(random, 0.02, 2000), every_s=30).old(at_random(random, 0.4, 150))
    assert all(change(story.old(at_random(random, 0.4, 20), every_s=30)) for _ in range(60))
    assert not change(story.old("." * 25))


def test_a_higher_rate_is_usual_after_a_day():
    story = healthy().old("..V" * 20)
    assert change(story).count == (20, 58)
    assert not change(story.old("..V" * 300, every_s=DAY_S / 600))


def test_a_renamed_error_is_no_change_until_its_rate_rises():
    story = Story().old("....V" * 100).new("....K" * 1000)
    assert not change(story)
    assert change(story.new(".KK" * 100))


def test_retries_that_succeed_are_no_change():
    assert not change(healthy().old("c." * 200))


def test_errors_are_usual_unless_they_were_one_outage():
    assert change_points.fails_now_and_then(Story().old("..V" * 20).pay)
    assert not change_points.fails_now_and_then(healthy().old("V" * 20 + "." * 20).pay)


@pytest.mark.parametrize(
    ("runs", "is_of_release"),
    [
        ("....K" * 8, True),
        ("." * 500 + "I", True),
        ("." * 100 + "C" * 100, False),
        ("....K" * 8 + "." * 60, False),
        ("K" + "." * 9, False),
    ],
    ids=["from its start", "a defect", "a later outage", "over", "one input"],
)
def test_a_release_is_named_for_an_error_that_it_has_had_all_along(runs, is_of_release):
    story = healthy().new(runs)
    assert (
        bool(change_points.since_release(story.pay, Sides(release=2), story.now)) is is_of_release
    )
