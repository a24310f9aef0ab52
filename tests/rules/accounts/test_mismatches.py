"""Waiting messages that the new code cannot take fail a release, and a stranger's do not."""

from tests.rules.accounts.story import Story, healthy


def test_several_refused_messages_are_a_fault_although_others_succeed():
    story = healthy().new("....U")
    assert story.severity() == "OPEN"
    assert story.new("U", every_s=0.0).severity() == "FAULT"


def test_a_few_among_very_many_stay_a_doubt():
    assert healthy().new(("." * 200 + "U") * 2).severity() == "OPEN"


def test_old_workers_that_refuse_the_new_messages_excuse_nothing():
    def story():
        return healthy().new(".", name="order").old("....U....")

    assert story().new("U").severity() == "FAULT"
    assert story().new(".U").severity() == "OPEN"


def test_messages_that_fit_neither_code_are_no_fault():
    story = healthy().new(".").old("U...." * 2).new("....U" * 2)
    assert story.severity() == "OPEN"


def test_a_mismatch_from_before_the_release_is_usual():
    assert Story().old("U...." * 20).new("U....U").severity() == "USUAL"
