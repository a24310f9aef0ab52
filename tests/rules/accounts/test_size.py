"""The tests of a task's errors cost what its errors do, whatever else the accounts have."""

from random import Random

import pytest

from cyme.watching.accounts import change_points, periods
from cyme.watching.accounts.comparison import Severity, may_have_fault
from cyme.watching.accounts.evidence import ERRORS_MIN, Count, total
from cyme.watching.accounts.samples import Sides
from tests.rules.accounts.story import Story, healthy


@pytest.fixture
def bins(monkeypatch):
    """Return a list that has an entry for each bin that is made of a period."""
    made, make = [], periods.Bin
    monkeypatch.setattr(periods, "Bin", lambda *fields: made.append(fields) or make(*fields))
    return made


def pattern(random, runs):
    rate, letters = random.choice([0.01, 0.05, 0.3, 1]), random.choice(["V", "Vv", "KCc", "VIU"])
    return [random.choice(letters) if random.random() < rate else "." for _ in range(runs)]


def test_usual_errors_make_no_bins(bins):
    story = Story().old(("." * 30 + "V" + "." * 30 + "K") * 2).new("." * 30 + "V" + "." * 30)
    assert not any(change_points.fails_more(story.pay, story.pay.kinds, story.now))
    assert not change_points.since_release(story.pay, Sides(release=2), story.now)
    assert not bins


def test_twice_the_tasks_with_one_error_take_twice_the_bins(bins):
    def made_for(names):
        story = Story()
        for name in map(str, range(names)):
            story.old("..V" * 5, name=name).new("..V" * 5, name=name)
        bins.clear()
        assert len(story.results()) == names
        return len(bins)

    assert made_for(20) <= 2.2 * made_for(10)


@pytest.mark.parametrize("seed", range(40))
def test_the_splits_are_those_of_all_bins(seed):
    random = Random(seed)
    record = Story().old(pattern(random, 150), every_s=0.4).old(pattern(random, 50)).pay
    positions = change_points._positions_of_onsets(record.periods)
    successes = [
        sum(each.succeeded for each in record.periods[:at]) for at in range(len(record.periods) + 1)
    ]
    for key in record.kinds:
        every = [each.onsets(key) for each in record.periods]
        splits = ((at, total(every[:at]), total(every[at:])) for at in range(len(every)))
        higher = [
            (at, before, after)
            for at, before, after in splits
            if every[at].hits and after.hits >= ERRORS_MIN and after.rate >= before.rate
        ]
        assert list(change_points._splits(record.periods, key, positions[key], successes, 0)) == [
            (at, Count(*before), after) for at, before, after in higher
        ]


def test_the_quick_test_rules_out_no_fault():
    outcomes = set()
    for random in map(Random, range(150)):
        story = healthy(random.choice([0, 100])).old(pattern(random, random.choice([0, 30])))
        story.new(pattern(random, random.choice([2, 10, 80])), every_s=2).wait(300)
        has_fault = any(each.severity is Severity.FAULT for each in story.results())
        outcomes.add((has_fault, may_have_fault(story.pay, Sides(release=2))))
    assert outcomes == {(True, True), (False, True), (False, False)}
