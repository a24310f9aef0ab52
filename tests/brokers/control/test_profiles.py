"""The timeout of a survey may fall between any two answers of a worker."""

import pytest

from cyme.brokers.control.surveys import CelerySurveys
from cyme.models.records import Broker
from cyme.worker_protocol.additions import ANNOUNCEMENT_KEY

ANSWERS = {
    "active_queues": [{"name": "invoices"}],
    "registered": ["billing.charge"],
    "stats": {ANNOUNCEMENT_KEY: {"app": "billing", "release": "v1", "additions": []}},
    "active": [],
}


@pytest.mark.parametrize(
    ("in_time", "apps"), [(1, []), (2, []), (3, ["billing"]), (4, ["billing"])]
)
def test_a_slow_attached_worker_is_not_taken_for_a_plain_one(monkeypatch, in_time, apps):
    def ask(_broker, commands, _timeout_s):
        for each in commands[:in_time]:
            each.answers["w@box"] = ANSWERS[each.command]

    surveys = CelerySurveys("test")
    monkeypatch.setattr(surveys, "_ask", ask)
    profiles = surveys.profiles(Broker("redis://127.0.0.1:1/0"), ["w@box"], timeout_s=1)
    assert [each.announcement.app for each in profiles.values()] == apps
