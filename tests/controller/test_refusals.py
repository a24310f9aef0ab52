"""A request that cannot succeed is refused early, with its reason and without an effect."""

import pytest

from cyme.controller import branches
from cyme.errors import (
    DeadlineExceeded,
    Forbidden,
    InvalidRequest,
    NotFound,
    Overloaded,
    OwnerUnreachable,
    PreconditionFailed,
    StorageUnavailable,
    TooLarge,
    Unavailable,
)
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from tests.controller.house import ADMIN
from tests.controller.town import put
from tests.doubles import stub

HOURLY = {"task": "mail", "every_s": 3600.0, "queue": "dq.w1"}


def broker(number):
    return Broker(f"redis://127.0.0.1:7001/{number}")


@pytest.fixture
def spread(town):
    """Both branches know the instance w1 of b2."""
    put(town)
    town.gossip()
    town.asked.clear()
    return town


@pytest.mark.parametrize(
    ("attempt", "words"),
    [
        (lambda trial: trial.put_app("shop", {"colour": "red"}), "colour"),
        (lambda trial: trial.put_app("shop", {"unset_env": ["HOME"]}), "is for instances"),
        (lambda trial: trial.put_instance("shop", "w1", {"colour": "red"}, branch=None), "colour"),
        (lambda trial: trial.put_instance("shop", "w 1", {}, branch=None), "name"),
        (lambda trial: trial.put_schedule("shop", "s/1\n", HOURLY), "name"),
    ],
)
def test_a_trial_refuses_bad_names_and_parameters(house, attempt, words):
    with pytest.raises(InvalidRequest, match=words):
        attempt(house.service.dry_run(ADMIN))


@pytest.mark.parametrize(
    ("app", "changes", "words"), [("my shop", {}, "name"), ("shop", {"colour": "red"}, "colour")]
)
def test_a_bad_instance_is_refused_before_a_branch_is_asked(town, app, changes, words):
    with pytest.raises(InvalidRequest, match=words):
        town["b1"].admin.instances.put(app, "w1", changes, branch="b2")
    assert town.asked == []


def test_an_owner_that_does_not_know_a_parameter_stores_nothing(house):
    home = house.service.apps.implied("shop", {})
    with pytest.raises(InvalidRequest, match="colour"):
        house.admin.instances.put_instance_here(
            home, "w1", {"colour": "red"}, context=(home,), pinned=None, if_match=None
        )
    assert house.writes == 0


def test_an_instance_may_change_its_broker_but_add_none_beyond_the_limit(house, monkeypatch):
    monkeypatch.setattr(branches, "BROKERS_MAX", 2)
    house.put("w1", broker=broker(1))
    assert house.put("w1", broker=broker(2)).spec.broker == broker(2)
    with pytest.raises(TooLarge, match="2 brokers already"):
        house.put("w2", broker=broker(3))


@pytest.mark.parametrize(
    ("node", "words"),
    [("w1@b1", "the worker of the instance 'w1'"), ("celery@pod", "the name of a worker")],
)
def test_a_node_name_in_place_of_an_instance_is_explained(house, node, words):
    house.put("w1")
    with pytest.raises(NotFound, match=words):
        house.service.find.instance(node)


def test_a_change_of_an_instance_whose_owner_has_failed_says_what_to_do_with_it(spread):
    spread["b1"].members.change("b2", state=BranchState.FAILED)
    with pytest.raises(OwnerUnreachable, match=r"Nothing was sent to it\..*w1"):
        put(spread, branch=None, pool="solo")


def test_an_earlier_worker_is_ended_only_by_an_operator_on_an_unfenced_branch(house):
    with pytest.raises(Forbidden, match="end workers"):
        house.viewer.earlier_workers.end_earlier_worker_here("w1", 7)
    house.members.fenced = True
    with pytest.raises(Unavailable, match="synchronizing"):
        house.operator.earlier_workers.end_earlier_worker_here("w1", 7)


def test_an_app_at_another_version_loses_no_instance_on_other_branches(spread):
    with pytest.raises(PreconditionFailed):
        spread["b1"].admin.apps.delete("shop", force=True, if_match=9)
    assert spread.owner("w1") == "b2"


def test_an_app_that_changes_while_other_branches_are_asked_is_not_deleted(spread):
    house = spread["b1"]

    def change_and_carry(*call):
        house.admin.apps.put("shop", {"show_arguments": True})
        return spread.carry(*call)

    house.members.answer = change_and_carry
    with pytest.raises(PreconditionFailed, match="at version 2 now"):
        house.admin.apps.delete("shop", force=True, if_match=1)
    assert house.service.apps.names() == ["shop"]


def test_an_app_is_deleted_although_the_tombstones_of_others_come_only_by_sync(spread):
    stub(spread["b1"].records, "learn", side_effect=Overloaded("Later."))
    spread["b1"].admin.apps.delete("shop", force=True)
    assert spread["b1"].service.apps.names() == []


def test_a_queue_that_cannot_be_stored_is_neither_known_nor_recorded(house):
    house.declare()
    house.store.failure = StorageUnavailable("The disk is gone.")
    with pytest.raises(StorageUnavailable):
        house.admin.queues.put("shop", "mails")
    assert (house.service.queues.names("shop"), house.kinds()) == ([], ["app.created"])


def test_a_write_waits_for_the_lock_of_its_record_and_a_read_does_not(house):
    house.declare("mails")
    house.put("w1")
    context = house.service.context
    with context.writes.holding("instance", "shop", "w1", context.deadlines.after(5.0)):
        assert house.service.queues.names("shop") == ["mails"]
        assert house.service.instances.names("shop") == ["w1"]
        with pytest.raises(DeadlineExceeded):
            house.admin.instances.delete("w1", timeout_s=0.001)
