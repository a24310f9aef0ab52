"""Who may change limits and pause tasks."""

import pytest

from cyme.errors import BrokerRefused, Forbidden, InvalidRequest, PreconditionFailed, TooLarge
from cyme.models.limits import LimitUsage
from cyme.watching.limits import use_cases
from tests.doubles import spy
from tests.watching.shop import RABBIT, made_shop  # noqa: F401 - the fixture "shop"


def test_a_viewer_may_neither_change_nor_delete_a_limit(shop):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    with pytest.raises(Forbidden, match="change limits"):
        shop.viewer.limits.put("shop", "pay", {"at_once": 2})
    with pytest.raises(Forbidden, match="delete limits"):
        shop.viewer.limits.delete("shop", "pay")
    assert shop.service.limits.stored("shop", "pay").at_once == 1


def test_a_change_of_another_version_is_refused(shop):
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    with pytest.raises(PreconditionFailed):
        shop.admin.limits.put("shop", "pay", {"at_once": 2}, if_match=987654)


def test_a_pause_that_the_broker_would_refuse_is_not_stored(shop):
    shop.service.parts.limit_reader.check.side_effect = BrokerRefused("NOPERM")
    with pytest.raises(BrokerRefused, match="NOPERM"):
        shop.admin.limits.pause("shop", "pay", None)
    assert shop.service.limits.in_effect("shop") == []


def test_a_pause_needs_room_among_the_limits(shop, monkeypatch):
    monkeypatch.setattr(use_cases, "LIMITS_PER_APP_MAX", 1)
    shop.admin.limits.put("shop", "mail", {"at_once": 1})
    with pytest.raises(TooLarge, match="limits already"):
        shop.admin.limits.pause("shop", "pay", None)


def test_a_repeated_pause_or_resume_is_recorded_once(shop):
    limits = shop.admin.limits
    for change in (limits.pause, limits.pause, limits.resume, limits.resume):
        change("shop", "pay", None)
    assert [it for it in shop.kinds() if it.startswith("limit.")] == [
        "limit.paused",
        "limit.resumed",
    ]


def test_a_resume_for_a_value_without_its_argument_is_refused(shop):
    with pytest.raises(InvalidRequest, match="an argument and its value"):
        shop.admin.limits.resume("shop", "pay", "acme")


def test_the_lines_on_redis_are_not_measured_for_a_policy(shop):
    reader = shop.service.parts.limit_reader
    reader.usage.return_value = [LimitUsage(task="pay", waiting={"orders": 3})]
    reader.lines_of_queue.return_value = []
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    shop.service.line_upkeep.step()
    reader.lines_of_queue.assert_not_called()


def test_no_worker_is_surveyed_for_a_limit_without_lines(shop):
    shop.service.parts.limit_reader.usage.return_value = [LimitUsage(task="pay")]
    shop.admin.limits.put("shop", "pay", {"at_once": 1})
    surveyed = spy(shop.service.running_workers, "unsupervised_on")
    shop.service.line_upkeep.step()
    surveyed.assert_not_called()
