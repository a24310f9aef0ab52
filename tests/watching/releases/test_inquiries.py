"""When a release asks the diagnosis, and when it waits for the answer."""

from unittest.mock import Mock

import gevent
import pytest
from gevent.event import Event

from cyme.models.records import ReleaseState
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import Diagnosis
from cyme.watching.diagnosis.use_cases import Diagnoses
from cyme.watching.releases.inquiries import EXTRA_LOOKS_MAX, Inquiries
from cyme.watching.releases.rules.blame import GroupScope
from tests.rules.releases.test_group_queues import BUSY, LOSING
from tests.rules.releases.test_rollout import first
from tests.watching.shop import NOW


@pytest.fixture
def may_answer():
    event = Event()
    event.set()
    return event


@pytest.fixture
def diagnoses(may_answer):
    return Mock(
        spec=Diagnoses, **{"of_app.side_effect": lambda _app: may_answer.wait() and Diagnosis()}
    )


@pytest.fixture
def inquiries(shop, diagnoses):
    inquiries = Inquiries(shop.context, diagnoses, shop.service.telemetry)
    yield inquiries
    inquiries.stop(1.0)


@pytest.mark.parametrize("is_attached", [False, True])
def test_a_missing_task_needs_a_diagnosis_that_began_later(inquiries, may_answer, is_attached):
    def waits(tasks):
        if is_attached:
            return inquiries.health_of_group(first(), tasks, GroupScope()).is_unsettled
        return inquiries.health(first(), tasks).is_unsettled

    waits(BUSY)
    gevent.idle()
    may_answer.clear()
    assert not waits(BUSY)
    assert waits(LOSING)
    may_answer.set()
    gevent.idle()
    assert not waits(LOSING)


def test_each_new_queue_gets_a_diagnosis_up_to_a_bound(shop, inquiries, diagnoses):
    for number in range(2 * EXTRA_LOOKS_MAX):
        shop.ledger.destinations[f"reply-{number}"] = "w1@b1", NOW
        inquiries.health(first(), BUSY)
        gevent.idle()
    assert diagnoses.of_app.call_count == EXTRA_LOOKS_MAX


def test_the_groups_of_an_app_share_one_diagnosis(inquiries, diagnoses):
    for began_at in (100.0, 101.0):
        inquiries.health_of_group(first(created_at=began_at), BUSY, GroupScope())
        gevent.idle()
    assert diagnoses.of_app.call_count == 1


@pytest.mark.parametrize(
    ("workers", "unread", "count"), [(5, (), 9), (500, (), 1), (500, ("mail",), 9)]
)
def test_a_large_fleet_is_diagnosed_less_often_unless_there_is_a_sign(
    shop, inquiries, diagnoses, *, workers, unread, count
):
    for _ in range(9):
        inquiries.health_of_group(first(), BUSY, GroupScope(unread=frozenset(unread)))
        inquiries.follow_groups("shop", workers=workers)
        gevent.idle()
        shop.clock.advance(5.0)
    assert diagnoses.of_app.call_count == count


def test_a_verdict_needs_a_fresh_diagnosis(shop, inquiries, diagnoses):
    inquiries.follow_groups("shop", workers=500)
    gevent.idle()
    assert inquiries.take_last_look("shop", step_s=15.0)
    shop.clock.advance(30.0)
    assert not inquiries.take_last_look("shop", step_s=15.0)
    gevent.idle()
    shop.clock.advance(15.0)
    assert inquiries.take_last_look("shop", step_s=15.0)
    assert diagnoses.of_app.call_count == 2


def test_the_recorded_findings_of_a_release_need_no_diagnosis(inquiries, diagnoses):
    assert inquiries.known_findings(first(known_findings=("stuck",))) == ("stuck",)
    diagnoses.of_app.assert_not_called()


@pytest.mark.parametrize(("state", "count"), [("first", 3), ("running", 1)])
def test_the_deploy_of_a_large_app_is_diagnosed_less_often_after_its_trial(
    shop, inquiries, diagnoses, monkeypatch, state, count
):
    monkeypatch.setattr("cyme.watching.releases.inquiries.INQUIRY_PERIOD_S_EACH", 60.0)
    for _ in range(3):
        inquiries.health(replace(first(), state=ReleaseState(state)), BUSY)
        gevent.idle()
        inquiries.health(replace(first(), state=ReleaseState(state)), BUSY)
        shop.clock.advance(5.0)
    assert diagnoses.of_app.call_count == count
