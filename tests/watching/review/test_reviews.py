"""A review changes nothing, and says when it has nothing to look at."""

from cyme.watching.diagnosis.facts.subjects import SubjectFinder
from cyme.watching.review.rules.items import Review, Unknown


def test_a_review_without_a_queue_or_a_worker_has_not_passed(shop, monkeypatch):
    monkeypatch.setattr(SubjectFinder, "places", lambda _self: [])
    review = shop.service.reviews.review("shop")
    assert review == Review(unknown=(Unknown("", "no queue or worker is known yet"),))


def test_a_branch_that_does_not_read_the_events_reviews_nothing(shop):
    key = shop.subjects.key_for_leader([shop.question()])
    shop.set_leaders(is_here=lambda _broker: False)
    review = shop.service.reviews.review_here(key, "shop", timeout_s=5.0)
    (unknown,) = review.unknown
    assert unknown.why.endswith("does not review them (it is away)")
    assert review.passed == ()


def test_a_review_writes_nothing_and_raises_no_alert(shop):
    shop.hear("a", "received started succeeded")
    before = shop.kinds(), shop.writes
    assert shop.service.reviews.review("shop").passed
    assert (shop.kinds(), shop.writes) == before
