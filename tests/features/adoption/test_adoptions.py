"""The old worker gets its signal once, and only after its twin has answered."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from cyme.errors import Conflict, Forbidden, InvalidRequest, NotFound
from cyme.features.adoption.rules.steps import TWIN_START_TIMEOUT_S, AdoptionState, ForeignWorker
from cyme.features.adoption.twins import Wish
from cyme.features.adoption.use_cases import ADOPTION_RETENTION_S
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.command_lines import CeleryCommand
from cyme.models.unmanaged_workers import WorkerProfile
from cyme.models.workers import Process
from tests.controller.house import ADMIN, OPERATOR, House

OLD = ForeignWorker(
    process=Process(4711, 1.0, "boot"),
    reported_pid=7,
    node="mail@web1",
    command=CeleryCommand(action="worker", parameters={"celery_app": "shop"}),
    python="/usr/bin/python",
    workdir="/srv/shop",
    env={"API_KEY": "hush-hush-hush"},
)
OTHER = replace(OLD, process=Process(4712, 2.0, "boot"))


class Machine:
    def __init__(self):
        self.workers, self.shut_down = [OLD], Mock()

    def find(self):
        return self.workers

    def is_alive(self, process):
        return any(each.process == process for each in self.workers)


@pytest.fixture
def machine():
    return Machine()


@pytest.fixture
def house(machine):
    house = House(BranchInfo(id="b1", instances_max=9), foreign_workers=machine)
    house.code.there["shop"] = Application()
    house.surveys.workers[OLD.node] = WorkerProfile(queues=("mail",), pid=7, slots=2)
    yield house
    house.stop()


def adopt(house, **given):
    usual = {"node": "mail", "pid": None, "branch": None, "dry_run": False, "caller": ADMIN}
    return house.service.adoptions.adopt(wish=Wish(app="shop"), **usual | given)


def states(house, *pauses_s):
    """Take a step after each pause, and return the states after the steps."""
    seen = []
    for pause_s in pauses_s:
        house.clock.advance(pause_s)
        house.service.adoptions.look()
        seen += [each.state for each in house.service.adoptions.list()]
    return seen


@pytest.mark.parametrize("is_term_cold", [False, True])
def test_the_twin_replaces_the_old_worker(house, machine, is_term_cold):
    if is_term_cold:
        machine.workers = [replace(OLD, env={"REMAP_SIGTERM": "SIGQUIT"})]
    adoption = adopt(house)
    assert adopt(house) == adoption
    assert (states(house, 1, 1), machine.shut_down.called) == (["starting"] * 2, False)
    house.supervisor.runs(adoption.instance, 9)
    assert states(house, 1, 1, 1) == ["starting", "stopping", "stopping"]
    machine.shut_down.assert_called_once_with(OLD.process, by_interrupt=is_term_cold)
    house.service.adoptions._signalled.clear()  # as after a restart of the branch
    states(house, 1)
    assert machine.shut_down.call_count == (1 if is_term_cold else 2)
    machine.workers = []
    assert states(house, 1, 2, ADOPTION_RETENTION_S, 1) == ["stopped", "done", "done"]
    assert house.records.instance(adoption.instance).queues == ("mail",)
    assert house.kinds()[-3:] == ["adoption.stopping", "adoption.stopped", "adoption.done"]
    assert "hush" not in repr((adoption, house.journal.recent(99)))


@pytest.mark.parametrize("had_app", [False, True])
def test_a_twin_that_never_answers_leaves_nothing_behind(house, machine, had_app):
    if had_app:
        house.declare("orders")
    adopt(house)
    assert states(house, TWIN_START_TIMEOUT_S + 1, 1) == ["failed"] * 2
    assert (machine.shut_down.called, list(house.records.instances())) == (False, [])
    assert bool(house.records.app("shop")) is had_app
    assert [each.name for each in house.records.queues_of("shop")] == ["orders"] * had_app


def test_a_refused_twin_leaves_nothing_behind(house, monkeypatch):
    monkeypatch.setattr(house.service.instances, "put", Mock(side_effect=Conflict("No room.")))
    with pytest.raises(Conflict, match="No room"):
        adopt(house)
    assert (house.records.app("shop"), house.service.adoptions.list()) == (None, [])


def test_a_worker_that_comes_back_gets_no_second_twin_and_no_signal(house, machine):
    house.supervisor.runs(twin := adopt(house).instance, 9)
    states(house, 1, 1)
    machine.workers = [OTHER]
    assert (states(house, 1), machine.shut_down.call_count) == (["returned"], 1)
    (candidate,) = house.admin.adoptions.candidates()
    assert (candidate.is_known, "Stop it yourself" in candidate.obstacle) == (True, True)
    with pytest.raises(Conflict, match="has replaced it already"):
        adopt(house)
    house.put(twin, is_enabled=False)
    assert states(house, 1) == [], "the user has rolled back"


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({}, Conflict),
        ({"pid": 7}, Conflict),
        ({"node": None}, InvalidRequest),
        ({"node": None, "pid": 7}, NotFound),
        ({"pid": 4712, "branch": "b2"}, NotFound),
        ({"pid": 4712, "caller": OPERATOR}, Forbidden),
    ],
)
def test_an_admin_must_name_exactly_one_worker(house, machine, given, error):
    machine.workers = [OLD, OTHER]
    with pytest.raises(error):
        adopt(house, **given)
    planned = adopt(house, pid=4712, dry_run=True)
    assert (planned.process, planned.state, house.writes) == (
        OTHER.process,
        AdoptionState.PLANNED,
        0,
    )
