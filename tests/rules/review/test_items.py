"""The order of a review, and what counts as passed."""

from cyme.values import replace
from cyme.watching.mutes.rules import CAUSES, Mute, mutes_of_item
from cyme.watching.review.rules.checks import RULES, review
from cyme.watching.review.rules.items import (
    ITEMS_MAX,
    Check,
    Item,
    Passed,
    Review,
    Unknown,
    together,
)
from cyme.watching.review.rules.rule import rounded_up
from tests.rules.review.builders import Past, facts, outcome, task


def item(check, subject="mail", **more):
    texts = dict.fromkeys(("reason", "distance", "cure", "advice"), "")
    return Item(check=check, subject=subject, evidence=(), **texts, **more)


def test_the_greatest_harm_is_first_and_an_item_of_a_later_release_last():
    items = (
        item("of-tomorrow"),
        item(Check.NO_TIME_LIMIT, "a", weight=1),
        item(Check.NO_TIME_LIMIT, "b", weight=2),
        item(Check.EARLY_ACK),
    )
    assert together([Review(items=items), Review(items=items)]).items == items[::-1]


def test_a_check_keeps_its_gravest_items():
    items = tuple(item(Check.EARLY_ACK, f"t{n}", weight=-n) for n in range(ITEMS_MAX + 5))
    assert together([Review(items=items)]).items == items[:ITEMS_MAX]


def test_a_check_has_passed_only_if_no_broker_has_an_item_or_a_doubt():
    passed = tuple(Passed(each, "") for each in list(Check)[:3])
    other = Review(items=(item(passed[0].check),), unknown=(Unknown(passed[1].check, "why"),))
    assert together([Review(passed=passed), other]).passed == passed[2:]


def test_nothing_passes_without_a_task_or_a_broker():
    assert not review(facts()).passed
    assert outcome(Check.SENT_BEFORE_COMMIT, facts()) == "Cyme has seen no task yet"
    away = review(facts(task(Past().runs(1)), broker={"failure": "it refuses"}))
    assert away == Review(unknown=(Unknown("", "amqp://mq// cannot be used: it refuses"),))


def test_a_check_of_options_needs_the_answers_of_the_workers():
    mail = task(Past().runs(1))
    without = replace(mail, workers=())
    assert "no worker runs" in outcome(Check.EARLY_ACK, facts(without))
    assert "w2 has not reported" in outcome(Check.EARLY_ACK, facts(mail, silent=["w2"]))


def test_each_check_has_a_rule_and_can_be_muted():
    assert RULES.keys() == set(Check)
    assert set(Check) <= CAUSES
    mutes = [Mute(cause="early-ack", subject="mail"), Mute(cause="early-ack", app="other")]
    assert mutes_of_item(item(Check.EARLY_ACK, app="shop"), mutes) == mutes[:1]
    assert not mutes_of_item(item(Check.EARLY_ACK, "export", app="shop"), mutes)


def test_a_proposed_number_is_round_and_never_less():
    assert list(map(rounded_up, (0.2, 7, 61, 3600, 3001))) == [1, 7, 70, 4000, 4000]
