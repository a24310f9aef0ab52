"""A restored branch uses a broker only when it has looked for the earlier cluster there."""

from contextlib import closing

import pytest

from cyme.brokers.schedules.interfaces import Lease
from cyme.errors import BrokerUnavailable
from cyme.hosting.backups import loop
from cyme.hosting.backups.check_file import CheckState, read_state, write_state
from cyme.models.application import Application
from cyme.models.records import Broker
from cyme.models.running_workers import WorkerProfile
from tests.controller.town import Town, put
from tests.doubles import double, recorder, spy

BROKER, QUIET_S = Broker("redis://mq:6379/0"), 35.0
RIVAL = {"w1@m2": WorkerProfile(queues=("dq.w1",))}


@pytest.fixture
def town():
    with closing(Town(1)) as made:
        made["b1"].admin.apps.put("shop", {"broker": BROKER})
        put(made, branch="b1")
        yield made


@pytest.fixture
def check(town, tmp_path):
    house = town["b1"]
    write_state(tmp_path / "check", CheckState(["m1"]))
    made = loop.RestoreCheck(
        path=tmp_path / "check",
        records=house.records,
        applications=house.known,
        machine=house.machine,
        peers=house.peers,
        surveys=house.surveys,
        lease_of=recorder(lambda _broker: None, return_value=double(Lease)),
        connected_branches=lambda _: {"m2"},
        clock=house.clock,
        default_broker=Broker("redis://default:6379/0"),
        quiet_s=QUIET_S,
    )
    made.load()
    return made


def test_nothing_starts_before_the_first_look(check):
    assert "first looks" in check.why_wait(BROKER)
    assert not check.allows_schedules("shop")
    check.check()
    assert (check.why_wait(BROKER), check.allows_schedules("shop")) == ("", True)
    assert not check.path.exists()


def test_a_rival_that_restarts_does_not_end_the_wait(check):
    check.surveys.workers = RIVAL
    check.check()
    check.surveys.workers = {}
    check.check()
    assert "w1@m2 answers" in check.why_wait(BROKER)
    assert "w1@m2 answers" in read_state(check.path).evidence
    check.clock.advance(QUIET_S)
    check.check()
    assert check.why_wait(BROKER) == ""


def test_the_user_ends_the_wait(check):
    check.surveys.workers = RIVAL
    check.check()
    check.path.unlink()
    check.check()
    assert (check.why_wait(BROKER), check.path.exists()) == ("", False)


def test_workers_get_time_to_reconnect_to_a_broker_that_was_down(check, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(
            check.surveys,
            "nodes",
            recorder(check.surveys.nodes, side_effect=BrokerUnavailable("It is down.")),
        )
        check.check()
    assert read_state(check.path).obstacle == "It is down."
    check.check()
    assert "must first answer for 35 s" in check.why_wait(BROKER)
    check.clock.advance(QUIET_S)
    check.check()
    assert check.why_wait(BROKER) == ""


def test_a_rival_at_the_broker_of_an_application_holds_all_brokers(town, check, monkeypatch):
    house = town["b1"]
    house.admin.apps.put("mail", {"celery_app": "mail"})
    house.admin.instances.put("mail", "w2", {})
    house.code.there["mail"] = Application(broker_url="redis://own:6379/0")
    house.surveys.workers = {"w2@m2": WorkerProfile(queues=("dq.w2",))}
    monkeypatch.setattr(
        house.surveys, "nodes", lambda broker, **_: {"w2@m2"} if "own" in broker.url else set()
    )
    check.check()
    assert "at redis://own:6379/0, the worker w2@m2" in check.why_wait(BROKER)


@pytest.mark.parametrize(("denials", "is_held"), [(3, False), (100, True)])
def test_only_a_lease_that_is_never_shared_is_evidence(town, check, monkeypatch, denials, is_held):
    monkeypatch.setattr(loop, "LEASE_POLL_S", 0.0)
    town["b1"].declare("q")
    town["b1"].admin.schedules.put("shop", "tick", {"task": "t", "every_s": 5.0, "queue": "q"})
    lease = check.lease_of.return_value

    def take(_request):
        check.clock.advance(1)
        return None if lease.take.call_count <= denials else object()

    lease.take.side_effect = take
    check.check()
    assert ("sends the schedules" in check.why_wait(BROKER)) is is_held
    assert (lease.send.called, lease.close.called) == (False, True)


def test_a_broker_without_workers_gets_no_second_question(check):
    profiles = spy(check.surveys, "profiles")
    check.check()
    assert (check.why_wait(BROKER), profiles.called) == ("", False)
