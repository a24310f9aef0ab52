"""A backup has current data, and a restored branch waits only for its own earlier cluster."""

from unittest.mock import create_autospec

import pytest

from cyme.brokers.schedules.interfaces import Lease
from cyme.errors import AWAIT_LOAD, BrokerUnavailable, NotFound, Unavailable
from cyme.hosting.backups import loop
from cyme.hosting.backups.volumes import VolumeReader
from cyme.models.records import Broker
from cyme.models.running_workers import WorkerProfile
from tests.controller.house import House
from tests.hosting import test_restore_check
from tests.hosting.test_restore_check import BROKER, RIVAL

town = test_restore_check.town
check = test_restore_check.check

OTHER = Broker("redis://other:6379/0")


@pytest.fixture
def house(town):
    return town["b1"]


def answer_only_at(check, broker, workers):
    check.surveys.workers = workers
    check.surveys.nodes = lambda asked, **_: set(workers) if asked == broker else set()


def test_a_branch_that_is_out_of_date_makes_no_backup():
    house = House(backup_members=lambda _: [])
    house.members.fenced = True
    with pytest.raises(Unavailable, match="synchronizing"):
        house.admin.hosting.backups.stream(with_history=False)
    house.stop()


def test_a_backup_does_not_go_on_without_its_snapshot(house):
    with pytest.raises(NotFound, match="paused for too long"):
        VolumeReader(house.service.context, house.service.telemetry).volume_piece_here("gone", 0)


def test_a_queue_of_the_same_name_at_another_broker_is_no_evidence(house, check):
    house.put("w2", "blog", broker=OTHER)
    answer_only_at(check, OTHER, RIVAL)
    check.check()
    assert (check.why_wait(BROKER), check._pause_s()) == ("", None)


def test_a_worker_on_the_queue_of_a_schedule_is_evidence(house, check):
    house.declare("ticks")
    house.admin.schedules.put("shop", "tick", {"task": "t", "every_s": 5.0, "queue": "ticks"})
    answer_only_at(check, BROKER, {"w9@m2": WorkerProfile(queues=("dq.w9", "ticks"))})
    check.check()
    assert "w9@m2" in check.why_wait(BROKER)


def test_a_broker_that_is_no_longer_used_holds_no_other(house, check):
    answer_only_at(check, BROKER, RIVAL)
    check.check()
    house.put("w1", broker=OTHER)
    check.check()
    assert check.why_wait(OTHER) == ""


def test_the_default_broker_is_not_cleared_for_an_application_that_has_not_loaded(house, check):
    house.admin.apps.put("blog", {"celery_app": "missing"})
    house.put("w2", "blog")
    check.check()
    assert (check.why_wait(BROKER), check.surveys.pings, check.path.exists()) == ("", 1, True)


def test_an_application_that_still_loads_is_no_outage_of_its_broker(check):
    loading = BrokerUnavailable("It still loads.").suggesting(AWAIT_LOAD)
    check.surveys.nodes = create_autospec(check.surveys.nodes, side_effect=[loading, set()])
    for _ in range(2):
        check.check()
    assert check.why_wait(BROKER) == ""


def test_the_lease_of_others_is_no_evidence_for_an_app_without_schedules(check, monkeypatch):
    monkeypatch.setattr(loop, "LEASE_WAIT_S", -1.0)
    lease = create_autospec(Lease, instance=True)
    lease.take.return_value = None
    check.lease_of = lambda _: lease
    check.check()
    assert check.why_wait(BROKER) == ""


def test_a_broker_without_remote_control_is_not_asked(check):
    sqs = Broker("sqs://127.0.0.1:1")
    assert "first looks" in check.why_wait(sqs)
    check.check()
    assert (check.why_wait(sqs), check.surveys.pings) == ("", 1)
