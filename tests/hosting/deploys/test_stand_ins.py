"""Which stand-ins a deploy gets, and when they are created."""

import pytest

from cyme.hosting.deploys.stand_ins import StandIns
from cyme.models.names import stand_in_name
from cyme.models.records import ReleaseState, WorkerSpec
from cyme.values import replace

STAND_IN = stand_in_name("w1")


@pytest.fixture
def stand_ins(shop):
    """The shop's only instance is stopped."""
    shop.put("w1", is_enabled=False, pool="threads")
    return StandIns(shop.context, shop.service.branches, shop.service.instances)


@pytest.fixture
def app(shop):
    return shop.records.app("shop")


def test_a_stopped_app_gets_no_stand_in_even_for_a_gate(stand_ins, app):
    assert stand_ins.needed(app, has_gate=True) == (STAND_IN,)
    stopped = replace(app, spec=replace(app.spec, is_enabled=False))
    assert stand_ins.needed(stopped, has_gate=True) == ()


def test_the_stand_in_of_an_earlier_deploy_is_no_worker_of_its_group(shop, stand_ins, app):
    stand_ins.follow(app, shop.release(state=ReleaseState.CHECKING, trial=(STAND_IN,)))
    assert stand_ins.needed(app, has_gate=True) == (STAND_IN,)


def test_an_instance_of_another_app_keeps_its_name(shop, stand_ins, app):
    shop.put(STAND_IN, app="blog")
    assert stand_ins.needed(app, has_gate=True) == ()


def test_a_stand_in_that_was_deleted_during_its_trial_is_not_created_again(shop, stand_ins, app):
    stand_ins.follow(app, shop.release(state=ReleaseState.FIRST, trial=(STAND_IN,)))
    assert stand_ins.of("shop") == []


def test_a_stand_in_has_the_parameters_of_its_model(shop, stand_ins, app):
    shop.put("w0", is_enabled=False, pool="solo")
    stand_ins.follow(app, shop.release(state=ReleaseState.CHECKING, trial=(STAND_IN,)))
    assert shop.records.instance(STAND_IN).spec.pool == "threads"


def test_two_drivers_create_a_stand_in_once(shop, stand_ins, app):
    release = shop.release(state=ReleaseState.CHECKING, trial=(STAND_IN,))
    first, second = (
        stand_ins.create_stand_in_here(app, release, STAND_IN, WorkerSpec(), timeout_s=5.0)
        for _ in range(2)
    )
    assert first == second
