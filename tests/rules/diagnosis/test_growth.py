"""A backlog that grows gets an answer, and one that passes is no finding."""

import pytest

from tests.rules.diagnosis.shop import Shop


def busy():
    return Shop(slots=4).every("mail", 1, 1).every("order", 1, 1).run(120)


def test_a_task_that_has_changed_its_queue_is_named_while_the_backlog_is_small():
    shop = busy().ran_in("exports", "export", 3, 20).every("export", 1, 3).run(90)
    (found,) = shop.looks[-1].findings
    assert found.reason.startswith("export floods orders")
    assert "it used to arrive in exports" in str(found.evidence)


def test_three_minutes_of_growth_are_a_finding_that_names_the_largest_task():
    (found,) = busy().every("export", 2, 6).run(180, 30).looks[-1].findings
    assert any(each.text.startswith("export took ") for each in found.evidence)
    assert found.command.startswith("cyme scale")


def test_three_minutes_of_growth_that_nobody_feels_are_a_note():
    verdict = busy().every("export", 4, 9).run(180).looks[-1].verdict(has_muted=False)
    assert verdict.startswith("Nothing is stuck, but orders has had a backlog for ")


def test_other_tasks_may_pile_up_behind_a_short_batch():
    for times, is_found in ((96, False), (300, True)):
        shop = Shop(slots=4).flow("mail", 3, 0.1).run(120)
        shop.send("job", 4, times)
        assert any(shop.run(240).story()) is is_found


def test_one_task_may_wait_behind_long_ones():
    shop = Shop()
    shop.send("export", 250, times=2)
    shop.send("mail", 0.1)
    assert shop.run(300).story() == [""]


@pytest.mark.parametrize("sending_s", [30, 75])
@pytest.mark.parametrize("mails_per_s", [0, 1])
def test_a_batch_that_is_still_being_sent_fails_no_status(sending_s, mails_per_s):
    shop = Shop(slots=4).flow("mail", mails_per_s, 0.1).run(120)
    shop.flow("digest", 10, 1).run(sending_s).flow("digest", 0, 1).run(240)
    assert shop.story() == [""]
    assert all(each.is_whole for each in shop.looks)


def test_a_sender_that_does_not_stop_is_a_note_and_then_a_finding():
    shop = Shop().flow("digest", 8, 1)
    assert "which may be a batch" in shop.run(60).looks[-1].verdict(has_muted=False)
    assert [each.may_pass for each in shop.run(40).looks[-1].findings] == [False]


def test_a_batch_that_would_delay_others_for_long_is_a_finding_at_once():
    shop = Shop().flow("mail", 1, 0.1).run(120)
    shop.flows.clear()
    assert [each.may_pass for each in shop.flow("digest", 80, 1).run(50).looks[-1].findings] == [
        True
    ]


def test_a_batch_is_no_doubt_once_its_peak_has_passed():
    shop = Shop(slots=4).flow("mail", 1, 0.1).run(240).flow("digest", 12, 1).run(40)
    looks = shop.flow("digest", 0, 1).run(70).looks[-5:]
    assert all(each.is_whole and not each.findings for each in looks)
