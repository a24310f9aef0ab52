"""What a request for a mute may ask, and what is recorded of it."""

import pytest

from cyme.errors import InvalidRequest
from cyme.models.records import ReleaseState
from cyme.watching.mutes.rules import MUTE_S_MAX
from tests.watching.shop import NOW


def mute(shop, cause="no-consumer", subject="", *, app="", for_s=60, note=""):
    return shop.operator.mutes.put(cause, subject, app=app, until=NOW + for_s, note=note)


def test_a_mute_ends_within_a_bounded_future(shop):
    for for_s in (1, MUTE_S_MAX):
        assert mute(shop, for_s=for_s).until == NOW + for_s
    for for_s in (-1, 0, MUTE_S_MAX + 1):
        with pytest.raises(InvalidRequest, match="must be in the next"):
            mute(shop, for_s=for_s)


def test_a_mistyped_cause_gets_one_suggestion(shop):
    with pytest.raises(InvalidRequest) as refusal:
        mute(shop, "broker-los")
    assert refusal.value.detail.count("Did you mean") == 1


def test_the_event_of_a_mute_has_its_app_and_its_note(shop):
    mute(shop, app="shop", note="we\nmove")
    assert (shop.last_event().app, "(we move)" in shop.last_event().reason) == ("shop", True)


def test_only_the_mute_of_a_release_that_has_failed_has_its_number(shop):
    shop.release(1)
    assert mute(shop, "release-failed", "shop").release == 0
    shop.release(2, state=ReleaseState.FAILED)
    causes = ("no-consumer", "release-failed", "tasks-failing")
    assert [mute(shop, each, app="shop").release for each in causes] == [0, 2, 0]
