"""An error fails a release only if neither chance, a burst nor an outage explains it."""

import pytest

from cyme.watching.accounts.kinds import LOST
from cyme.watching.accounts.samples import Sides
from cyme.watching.releases.rules.errors import excused_times, judged
from cyme.watching.releases.rules.task_comparison import Comparison, Tally
from tests.rules.accounts.story import Story, healthy


def test_the_verdict_begins_with_the_task_and_its_error():
    story = healthy().old("..", name="report").new("....K" * 5)
    verdict = judged(list(story.record), Sides(release=2), story.now)
    assert verdict.fault == (
        "pay raised KeyError('currency') in 5 of 25 runs of release 2 (before: 0 of 300)"
    )
    assert verdict.unseen == ("report",)


def test_a_task_that_only_rejected_code_has_run_is_not_missed():
    story = healthy().old("..", name="report", release=1).new(".")
    assert judged(list(story.record), Sides(release=2, rejected=(1,)), story.now).unseen == ()


def test_a_trial_does_not_wait_for_a_task_that_the_record_has_seen_succeed():
    story = healthy().new(".").new("c", name="mail")

    def awaited(**sides):
        errors = judged(list(story.record), Sides(release=2, **sides), story.now)
        tallies = {"w1": Tally(awaited=("mail", "pay"))}
        return Comparison(tallies=tallies, errors=errors).of("w1").awaited

    assert awaited() == ("mail",)
    assert awaited(since=story.now) == ("mail", "pay")


@pytest.mark.parametrize(
    ("outages_s", "severity"),
    [
        ([(20, 10)], "USUAL"),
        ([(20, 10), (2, 1)], "USUAL"),
        ([(2, 1)], "FAULT"),
        ([(60, 50), (2, 1)], "FAULT"),
    ],
)
def test_an_outage_discards_only_the_errors_that_arose_during_it(outages_s, severity):
    story = healthy().new("I").wait(15)
    assert story.severity(outages=excused_times(outages_s, story.now)) == severity


def test_one_bad_input_is_a_doubt_which_more_runs_settle():
    story = healthy(5000).new("K")
    assert story.wait(120).severity() == "OPEN"
    assert story.new("." * 30).severity() == "DOUBT"


def test_one_bad_input_stays_one_however_often_it_is_retried():
    story = healthy().new("kkk", uuid="a", every_s=20).new("K", uuid="a", place="t.py:1 in give_up")
    (result,) = story.results()
    assert (result.severity.name, len(result.samples.with_errors)) == ("OPEN", 1)


def test_a_new_kind_counts_however_flaky_the_task_is():
    assert Story().old("V.." * 100).new("V..K" * 6).severity() == "FAULT"
    story = Story().old("V.." * 100)
    for _ in range(10):
        story.new("V..").new("V", statement="int(total)")
    assert story.severity() == "FAULT"


def test_the_usual_errors_of_other_tasks_do_not_hide_a_new_one():
    story = healthy(100)
    for name in "abcdefgh":
        story.old("V..", name=name).new("V..", name=name)
    assert story.new("....K" * 4).severity() == "FAULT"


@pytest.mark.parametrize("letter", "Ii")
def test_a_failed_import_is_enough_once(letter):
    assert Story().old("V" + "." * 20).new(letter).severity() == "FAULT"
    assert Story().old("I...." * 4).new(letter).severity() == "USUAL"


def test_a_refused_message_is_enough_once_if_the_earlier_code_ran_its_task():
    assert healthy(2).new("U").severity() == "FAULT"
    assert Story().new("U").severity() == "OPEN"


def test_an_error_that_has_only_moved_fails_nothing():
    assert Story().old("V.." * 100).new("V.." * 40, place="t.py:77 in pay").severity() == "USUAL"
    assert Story().old("V.." * 100).new("V.." * 40, place="t.py:9 in send").severity() == "USUAL"


def test_an_outage_of_both_sides_stays_excused_when_it_is_over():
    story = healthy().both(".", ".").both("C", "C" * 90)
    assert story.severity() == "EXCUSED"
    assert story.both(".", "." * 200).severity() == "EXCUSED"


def test_an_outage_excuses_only_its_own_error():
    assert healthy().both("C", "K" * 10).severity() == "FAULT"


def test_the_earlier_code_beside_it_proves_a_fault_within_seconds():
    assert healthy().both(".....", "CCCC").severity() == "FAULT"


def test_the_only_worker_is_rolled_back_once_its_error_outlasts_a_burst():
    story = healthy().new("." + "C" * 45)
    assert story.severity() == "PENDING"
    assert story.new("C" * 20).severity() == "FAULT"
    assert healthy().new("." + "C" * 45 + "." * 50).severity() == "DOUBT"


@pytest.mark.parametrize("before", ["C", "C" * 30])
def test_an_outage_that_began_just_before_excuses_the_only_worker(before):
    assert healthy().old(before).wait(9).new("C" * 100).severity() == "EXCUSED"


def test_an_outage_excuses_a_task_that_the_earlier_code_has_not_run_since():
    story = healthy().old("." * 50 + "CCC", name="mail").old(".", name="report")
    assert story.wait(9).new("C" * 100).severity() == "EXCUSED"


def test_a_task_that_has_always_failed_is_not_the_fault_of_the_release():
    assert Story().old("K" * 9).wait(600).new("K" * 20).severity() == "EXCUSED"


def test_a_flaky_task_whose_last_run_failed_is_no_outage():
    assert Story().old(".........V" * 30).wait(9).new("V" * 40).severity() == "FAULT"


def test_a_busy_task_with_an_error_in_each_second_is_no_outage():
    story = Story().old(("V" + "." * 19) * 60, every_s=0.05).wait(9)
    assert story.new("V" * 800, every_s=0.05).severity() == "FAULT"


def test_a_clump_among_successes_is_no_fault():
    story = healthy().both("...", "...").new("K" * 50, every_s=0.01).both("...", "." * 40)
    assert story.severity() == "DOUBT"
    flaky = "V" + "." * 49
    assert Story().old(flaky * 9).new(flaky + "V" * 20 + flaky).severity() == "DOUBT"


@pytest.mark.parametrize(("runs", "every_s"), [(50, 0.01), (2, 20)], ids=["batch", "rare"])
def test_a_task_that_only_fails_has_some_time_to_succeed(runs, every_s):
    story = healthy(4).new("K" * runs, every_s=every_s)
    assert (story.severity(), story.wait(40).severity()) == ("PENDING", "FAULT")


def test_a_fault_that_many_rare_tasks_share_is_found():
    story = Story()
    for name in "abc":
        story.new("K", name=name, every_s=4)
    assert (
        story.results()[0]
        .samples.text(2)
        .startswith("a, b and c raised KeyError('currency') in 3 of")
    )


def test_only_a_deploy_expects_a_task_without_history_to_succeed():
    story = Story().new("K" * 9)
    assert (story.severity(), story.severity(expects_success=False)) == ("FAULT", "OPEN")


def test_a_task_without_a_past_may_have_any_rate_of_errors():
    assert Story().new("...K" * 30).severity() == "OPEN"
    assert healthy(3).new("...K" * 30).severity() == "FAULT"


def test_a_declared_exception_is_an_outcome():
    assert Story().new("..V" * 40, is_expected=True).severity() == "USUAL"
    assert Story().old("..V" * 40).new("..V" * 40, is_expected=True).severity() == "USUAL"


def test_a_new_share_of_a_declared_exception_is_a_doubt_that_needs_no_more_runs():
    assert healthy().new("..V" * 40, is_expected=True).severity() == "DOUBT"
    assert Story().new("V" * 90, is_expected=True).severity() == "DOUBT"


def test_a_declaration_excuses_no_defect():
    assert healthy().new("I", is_expected=True).severity() == "FAULT"


def test_a_rate_that_has_drifted_on_both_sides_is_no_doubt():
    def severity(beside):
        story = Story().old(("V" + "." * 99) * 10)
        for _ in range(2):
            story.new("..V..").old(beside)
        return story.severity()

    assert severity("....V..") == "USUAL"
    assert severity(".......") == "OPEN"


def test_a_usual_retry_has_not_failed_wherever_it_succeeds():
    assert Story().old("cc." * 50).both("cc.", "cc." * 40).severity() in {"USUAL", "EXCUSED"}
    assert Story().old("c..." * 50).both("...", "cc." * 40).severity() == "DOUBT"


def test_retries_that_all_go_to_an_old_worker_raise_no_doubt():
    story = Story()
    for number, first_try in enumerate([story.old] * 150 + [story.new] * 60):
        first_try("c" if number % 3 else ".", uuid=str(number))
        story.old("." if number % 3 else "", uuid=str(number))
    assert story.severity() == "USUAL"


def test_a_bug_inside_a_retry_counts_before_the_retry_is_due():
    assert healthy().new("k" * 8).severity() == "FAULT"


@pytest.mark.parametrize(("pause_s", "due_s"), [(5, 30), (40, 160), (180, 200)])
def test_a_task_that_may_poll_has_a_few_of_its_own_pauses(pause_s, due_s):
    story = healthy().new("v", uuid="a").both(".....", "vvvv")
    story.old(".", uuid="a", every_s=pause_s - 4)  # an old worker rescues it
    assert story.wait(due_s - pause_s - 1).severity() == "PENDING"
    assert story.wait(1).severity() == "FAULT"


def test_a_task_that_polls_and_recovers_on_the_new_code_is_a_doubt():
    assert healthy().new("v", uuid="a").new("v" * 90).new(".", uuid="a").severity() == "DOUBT"


def test_the_errors_of_a_rejected_or_long_mended_release_excuse_nothing():
    story = healthy().old("I" * 9, release=1).wait(60).new("I")
    assert (story.severity(), story.severity(rejected={1})) == ("EXCUSED", "FAULT")
    assert Story().old("I" * 9).old("." * 1000, release=1).new("I").severity() == "FAULT"


def test_tasks_that_were_lost_or_failed_without_their_broker_do_not_count():
    assert healthy().new("K" * 90, exception=LOST).severity() == "USUAL"
    story = healthy().new("K" * 9)
    assert story.severity(outages=((story.now - 9, story.now + 1),)) == "USUAL"
