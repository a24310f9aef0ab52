"""The old worker gets its signal once, and only after its twin has answered."""

import pytest

from cyme.errors import Conflict, Forbidden, InvalidRequest, NotFound, Overloaded
from cyme.hosting.adoption.interfaces import ForeignWorkers
from cyme.hosting.adoption.rules.process_managers import ProcessManager
from cyme.hosting.adoption.rules.steps import TWIN_START_TIMEOUT_S, ForeignWorker
from cyme.hosting.adoption.use_cases import ADOPT_TIMEOUT_S, ADOPTION_RETENTION_S
from cyme.models.application import Application
from cyme.models.branches import BranchInfo
from cyme.models.command_lines import CeleryCommand
from cyme.models.requests.adoptions import AdoptionState, Wish
from cyme.models.running_workers import WorkerProfile
from cyme.models.worker_options import BEAT, runs_beat
from cyme.models.workers import Process
from cyme.values import replace
from tests.controller.house import ADMIN, OPERATOR, House
from tests.doubles import double, recorder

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
        self.workers = [OLD]
        self.shut_down = double(ForeignWorkers).shut_down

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
    return house.service.hosting.adoptions.adopt(wish=Wish(app="shop"), **usual | given)


def states(house, *pauses_s):
    """Take a step after each pause, and return the states after the steps."""
    seen = []
    for pause_s in pauses_s:
        house.clock.advance(pause_s)
        house.service.hosting.adoptions.look()
        seen += [each.state for each in house.service.hosting.adoptions.list()]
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
    house.service.hosting.adoptions._signalled.clear()  # as after a restart of the branch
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
    monkeypatch.setattr(
        house.service.instances,
        "put",
        recorder(house.service.instances.put, side_effect=Conflict("No room.")),
    )
    with pytest.raises(Conflict, match="No room"):
        adopt(house)
    assert (house.records.app("shop"), house.service.hosting.adoptions.list()) == (None, [])


def test_a_worker_that_comes_back_gets_no_second_twin_and_no_signal(house, machine):
    house.supervisor.runs(twin := adopt(house).instance, 9)
    states(house, 1, 1)
    machine.workers = [OTHER]
    assert (states(house, 1), machine.shut_down.call_count) == (["returned"], 1)
    (candidate,) = house.admin.hosting.adoptions.candidates()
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


@pytest.mark.parametrize("ended", [OLD, OTHER])
def test_no_other_worker_is_adopted_for_one_that_has_just_ended(house, machine, ended):
    machine.workers = [each for each in (OLD, OTHER) if each != ended]
    adopt(house)
    with pytest.raises(NotFound, match="has ended"):
        house.admin.hosting.adoptions.adopt_here(ended.process, Wish(), False)


def test_a_worker_that_nobody_sees_is_named(house):
    with pytest.raises(NotFound, match="sees a worker bills "):
        adopt(house, node="bills")


def test_two_workers_are_not_planned_at_once(house, monkeypatch):
    def adopt_another(*_):
        house.admin.hosting.adoptions.adopt_here(OTHER.process, Wish(), True, timeout_s=0.0)

    monkeypatch.setattr(house.service.hosting.twins, "plan", adopt_another)
    with pytest.raises(Overloaded):
        adopt(house)


@pytest.mark.parametrize(
    ("own", "theirs", "chosen"),
    [
        ({}, {}, "b1"),
        ({}, {"is_known": True, "obstacle": "It is replaced."}, "b0"),
        ({"difference": "It runs in a container"}, {}, "b0"),
        ({"difference": "It runs in a container"}, {"obstacle": "It runs as root."}, "b1"),
    ],
)
def test_the_best_branch_of_a_machine_is_offered(house, machine, own, theirs, chosen):
    (seen,) = house.admin.hosting.adoptions.candidates()
    house.members.change("b0")
    house.members.answer = lambda *_: [replace(seen, branch="b0", **theirs)]
    machine.workers = [replace(OLD, **own)]
    assert [each.branch for each in house.admin.hosting.adoptions.candidates()] == [chosen]
    machine.workers = [OLD]
    assert adopt(house, branch="b1", dry_run=True).branch == "b1"


def test_an_app_that_another_request_has_just_created_is_left_alone(house, monkeypatch):
    def plan(*arguments, original=house.service.hosting.twins.plan):
        twin = original(*arguments)
        house.declare()
        return twin

    monkeypatch.setattr(house.service.hosting.twins, "plan", plan)
    with pytest.raises(Conflict, match="just created"):
        adopt(house)
    assert (bool(house.records.app("shop")), house.service.hosting.adoptions.list()) == (True, [])


def test_a_failed_adoption_leaves_what_another_instance_uses(house):
    adopt(house)
    house.put("mine", queues=["mail"])
    assert states(house, TWIN_START_TIMEOUT_S + 1, ADOPTION_RETENTION_S + 1) == ["failed"]
    assert [each.name for each in house.records.instances()] == ["mine"]
    assert [each.name for each in house.records.queues_of("shop")] == ["mail"]


@pytest.mark.parametrize("app", ["blog", "tours"])
def test_a_namesake_in_another_app_is_no_twin(house, machine, app):
    twin = adopt(house).instance
    house.admin.instances.delete(twin, "shop")
    house.put(twin, app=app)
    assert (states(house, 1), house.records.instance(twin).app) == (["failed"], app)


@pytest.mark.parametrize("fault", [PermissionError, Conflict])
def test_a_signal_that_was_refused_is_sent_again(house, machine, fault):
    machine.shut_down.side_effect = [fault("It is refused."), None]
    house.supervisor.runs(adopt(house).instance, 9)
    assert (states(house, 1, 1, 1, 1)[-1], machine.shut_down.call_count) == ("stopping", 2)


def test_a_namesake_that_ran_all_along_has_not_come_back(house, machine):
    machine.workers = [OLD, OTHER]
    house.supervisor.runs(adopt(house, pid=4711).instance, 9)
    assert [each.is_known for each in house.admin.hosting.adoptions.candidates()] == [True, False]
    states(house, 1, 1)
    machine.workers = [OTHER]
    assert states(house, 1, 2) == ["stopped", "done"]
    assert [each.obstacle for each in house.admin.hosting.adoptions.candidates()] == [""]


def every_step(house, machine, old, **changes):
    """Adopt a worker that ends and comes back; yield the state and the twin after each step."""
    machine.workers = [old]
    twin = adopt(house).instance
    house.put(twin, **changes)
    house.supervisor.runs(twin, 9)
    for machine.workers in ([old], [old], [], [], [], [replace(old, process=OTHER.process)]):
        (state,) = states(house, 10)
        yield state, house.records.instance(twin)


@pytest.mark.parametrize("follows_beat", [False, True])
def test_the_twin_runs_beat_only_while_nothing_else_does(house, machine, follows_beat):
    house.declare()
    changed = house.service.context.writes.next_version
    house.records.apply([changed(house.records.app("shop"), follows_beat=follows_beat)])
    old = replace(OLD, command=replace(OLD.command, beat_options={BEAT: None}))
    steps = list(every_step(house, machine, old, arguments="--max-tasks-per-child=5"))
    with_beat = [state for state, twin in steps if runs_beat(twin.spec.arguments)]
    assert with_beat == ([] if follows_beat else ["done", "done"])
    assert all("--max-tasks-per-child" in twin.spec.arguments for _, twin in steps)


@pytest.mark.parametrize(
    ("command", "order", "restarts"),
    [("shop work", "stop-first", 1), ("shop work", "start-first", 0), (None, "stop-first", 0)],
)
def test_a_command_that_may_have_lacked_the_old_workers_port_runs_again(
    house, machine, monkeypatch, command, order, restarts
):
    monkeypatch.setattr(
        house.service.instances, "restart", restart := recorder(house.service.instances.restart)
    )
    steps = every_step(house, machine, OLD, worker_command=command, restart_order=order)
    assert [restart.call_count for _ in steps] == [0] * 3 + [restarts] * 3


def test_the_user_learns_how_to_stop_the_old_worker_for_good(house, machine):
    old = replace(OLD, manager=ProcessManager(name="systemd", line="systemctl disable mail"))
    list(every_step(house, machine, old))
    advising = [it.kind for it in house.journal.recent(99) if "run: systemctl" in it.reason]
    assert advising == ["adoption.done", "adoption.returned"]


def test_the_machine_is_checked_less_often_as_an_ended_adoption_ages(house, machine):
    pause_s = house.service.hosting.adoptions.watch._period_s
    assert pause_s() is None
    house.supervisor.runs(adopt(house).instance, 9)
    assert (states(house, 1, 1, 3600)[-1], pause_s()) == ("stopping", 1)
    machine.workers = []
    states(house, 1, 2)
    assert [house.clock.advance(seconds) or pause_s() for seconds in (1, 100, 1000)] == [1, 5, 60]


def test_the_branch_of_the_machine_checks_the_caller_too(house):
    with pytest.raises(Forbidden):
        house.operator.hosting.adoptions.candidates_here()
    with pytest.raises(Forbidden):
        house.operator.hosting.adoptions.adopt_here(OLD.process, Wish(), True)


def test_the_worker_of_an_instance_is_no_candidate(house, machine):
    house.put("w1")
    machine.workers = [OLD, replace(OTHER, node="w1@b1")]
    assert [each.node for each in house.admin.hosting.adoptions.candidates()] == [OLD.node]


def test_a_failed_adoption_may_be_tried_again(house):
    adopt(house)
    assert states(house, TWIN_START_TIMEOUT_S + 1) == ["failed"]
    assert adopt(house).state is AdoptionState.STARTING


def test_a_failed_adoption_stays_failed_when_its_worker_is_restarted(house, machine):
    adopt(house)
    states(house, TWIN_START_TIMEOUT_S + 1)
    machine.workers = [OTHER]
    adopt_here = house.admin.hosting.adoptions.adopt_here
    adopt_here(OTHER.process, Wish(name="second"), False, timeout_s=ADOPT_TIMEOUT_S)
    assert sorted(states(house, 1)) == ["failed", "starting"]
