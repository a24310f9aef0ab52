"""A new kind of error may be an old one with another class, in another place or in another task."""

import pytest

from cyme.watching.accounts.change_points import fails_more
from cyme.watching.accounts.samples import Sides
from cyme.watching.releases.rules.errors import judged
from tests.rules.accounts.story import Story, healthy

ELSEWHERE = "bank.py:3 in call"
USUAL = "." * 9 + "V"
RENAMED = "." * 9 + "K"


def flaky():
    return Story().old(USUAL * 30)


def severities(story, pattern, **more):
    """Return the severity after each run."""
    return [story.new(letter, **more).severity() for letter in pattern]


@pytest.mark.parametrize(
    ("place", "first"), [("t.py:9 in pay", "UNCONFIRMED"), (ELSEWHERE, "OPEN")]
)
def test_a_renamed_error_is_that_error_once_the_old_one_is_overdue(place, first):
    seen = severities(flaky(), RENAMED * 10, place=place)
    assert (seen[9], seen[-1]) == (first, "USUAL")
    assert max(seen.count("PENDING"), seen.count("FAULT")) == 0


def test_a_few_runs_at_the_rate_of_a_related_error_lengthen_a_trial_without_a_doubt():
    def verdict(story):
        found = judged(list(story.record), Sides(release=2), story.now)
        return found.is_open, len(found.doubts)

    assert verdict(flaky().new("...K")) == (True, 0)
    assert verdict(Story().old(("." * 49 + "V") * 6).new("...K")) == (True, 1)


def test_an_unrelated_error_needs_more_evidence_that_the_old_one_has_stopped():
    assert flaky().new(RENAMED * 3).severity() == "USUAL"
    assert flaky().new(RENAMED * 3, place=ELSEWHERE).severity() == "OPEN"


def test_an_error_beside_the_old_one_is_new():
    story = flaky().new(RENAMED * 10)
    assert story.new("V").severity() == "FAULT"


def test_a_replacement_with_a_far_higher_rate_is_a_fault():
    assert flaky().new(".KK" * 10).severity() == "FAULT"


def test_an_error_with_a_far_lower_rate_replaces_nothing():
    assert Story().old(".V" * 100).new("." * 60 + "K").severity() == "OPEN"


def test_a_defect_replaces_nothing():
    assert flaky().new(("." * 9 + "I") * 10).severity() == "FAULT"


def test_a_replacement_that_is_no_longer_retried_is_a_fault():
    assert Story().old(USUAL.lower() * 30).new(RENAMED * 10).severity() == "FAULT"


def test_one_bad_input_is_no_precedent_for_an_unrelated_error():
    assert Story().old(USUAL + "." * 15).new("....K" * 6, place=ELSEWHERE).severity() == "FAULT"


def test_an_outage_is_no_precedent():
    assert healthy().old("C" * 40 + "." * 20).new(RENAMED * 10).severity() == "FAULT"


def test_an_error_that_an_earlier_release_has_mended_is_no_precedent():
    assert flaky().old("." * 100, release=1).new(RENAMED * 10).severity() == "FAULT"
    assert flaky().old("." * 9, release=1).new(RENAMED * 10, place=ELSEWHERE).severity() == "FAULT"


def test_the_releases_before_an_error_came_do_not_dilute_its_rate():
    story = healthy(900).old(RENAMED * 5, release=1)
    assert story.new(RENAMED * 30).severity() == "USUAL"


def test_a_task_that_only_fails_has_no_precedent():
    assert flaky().new("KK", every_s=20).wait(40).severity() == "FAULT"


def test_an_error_that_moves_to_a_new_task_is_usual_there():
    assert flaky().new(USUAL * 10, name="second_half").severity() == "USUAL"
    assert flaky().new(".VV" * 20, name="second_half").severity() == "FAULT"


def test_the_error_of_an_inlined_task_is_at_most_a_doubt():
    story = healthy().old(USUAL * 30, name="receipt")
    assert story.new(USUAL * 10).severity() == "OPEN"


def test_an_error_of_shared_code_is_no_doubt_in_a_task_with_a_short_past():
    assert healthy(10).old(USUAL * 30, name="mail").new(USUAL * 2).severity() == "USUAL"


def test_errors_without_a_place_are_not_the_same_in_two_tasks():
    story = healthy().old(USUAL * 30, name="mail", place="")
    assert story.new(USUAL * 10, place="").severity() == "FAULT"


def test_an_error_that_was_renamed_and_then_moves_keeps_its_rate():
    story = Story().old("....V" * 160, place="t.py:9 in pay")
    story.old("....K" * 20, release=1, place="t.py:9 in pay")
    story.new("....K" * 20, place="bank.py:3 in decline")
    assert story.severity() == "USUAL"
    assert not any(fails_more(story.pay, story.pay.kinds, story.now))
