"""Two branches: whichever is asked, the owner does it."""

import pytest

from cyme.errors import (
    NotFound,
    NotOwner,
    NotSupported,
    OwnerUnreachable,
    PreconditionFailed,
    ProtocolError,
    StorageUnavailable,
    Unavailable,
)
from cyme.hosting.cluster.codec import calls as encoding
from cyme.models.branches import BranchState
from cyme.models.records import Broker
from cyme.models.status import InstanceState
from cyme.models.task_ids import CHANCE_BYTES, task_id
from cyme.models.tasks import TaskOutcome, TaskState
from cyme.peers.remote import CALLS
from tests.controller.house import OPERATOR, Acting
from tests.controller.town import TIMEOUT_S, Town, put
from tests.waiting import eventually

# --- the table -----------------------------------------------------------------------------------


def test_every_call_declares_what_it_is_made_of():
    for name, call in CALLS.items():
        assert name.endswith("_here")
        assert call.required <= call.arguments.keys()
        assert object not in call.arguments.values()
        assert "timeout_s" not in call.arguments
        with pytest.raises(ProtocolError):
            encoding.decode(b"\xc1", call.returns)
    reading = {"events_here", "history_here", "outcome_here", "stats_here", "vitals_here"}
    assert not any(CALLS[name].writes for name in reading)


def test_only_what_is_in_the_table_is_performed(town):
    perform = Acting(town["b1"].peers, timeout_s=5.0).perform
    for method in ("stop", "later", "put_app", "_commit", "nothing"):
        with pytest.raises(NotSupported, match="Branch 'b1' does not know the call"):
            perform(method, {})


def test_who_asks_hears_why_before_it_gives_up(town, monkeypatch):
    given, service = [], town["b1"].service
    monkeypatch.setattr(
        service.branches, "vitals_here", lambda *, timeout_s: given.append(timeout_s)
    )
    for timeout_s in (1.0, 5.0, 60.0):
        town["b1"].peers.perform("vitals_here", {}, timeout_s=timeout_s)
    assert given == [0.9, 4.5, 59.5]


# --- writing -------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_disk_gone", [False, True])
def test_who_wrote_through_a_branch_reads_there_what_it_wrote(town, is_disk_gone):
    here, there = town["b1"], town["b2"]
    here.store.failure = StorageUnavailable("The disk is gone.") if is_disk_gone else None
    changes = {"pool": "solo", "env": {"KEY": "hush"}, "broker": Broker("redis://:hush@h/1")}
    written = here.admin.instances.put("shop", "w1", changes, branch="b2")
    assert (written.created, written.record.owner, written.record.pinned) == (True, "b2", True)
    assert there.last_event().reason == "created by anna"
    for house in (here, there):  # without any gossip
        assert house.service.find.instance("w1") == written.record
    assert here.service.find.app("shop") == there.service.find.app("shop")
    if not is_disk_gone:
        eventually(lambda: len(here.store.load()) == 2)


def test_an_app_that_is_only_implied_gives_way_to_one_that_was_declared(town):
    town["b2"].operator.apps.put("shop", {"pool": "threads"})
    town["b1"].clock.advance(60.0)
    put(town)  # b1 has not heard of the app yet
    town.gossip()
    for house in town:
        assert house.service.find.app("shop").spec.pool == "threads"


def test_an_app_that_was_deleted_meanwhile_is_created_again(town):
    put(town, "w0")
    town["b2"].operator.apps.delete("shop", force=True)
    put(town)  # b1 knows the app as it was before
    town.gossip()
    for house in town:
        assert house.service.instances.names("shop") == ["w1"]


def test_changes_reach_the_owner_which_learns_of_the_queues_that_it_has_not_heard_of(town):
    operator = town["b1"].operator
    town["b1"].declare("tasks", "mail")
    put(town, queues=["tasks"])
    assert operator.consumers.add("shop", "w1", "mail")
    assert not operator.consumers.add("shop", "w1", "mail")
    operator.consumers.cancel("shop", "w1", "tasks")
    assert operator.workers.set_autoscale("shop", "w1", maximum=7, minimum=None).changed
    for house in town:
        assert house.service.consumers.of("shop", "w1") == ["mail"]
        assert house.service.workers.autoscale("shop", "w1") == (7, 1)
    operator.instances.restart("w1")
    assert town["b2"].supervisor.restarted == ["w1"]
    operator.instances.delete("w1")
    for house in town:
        with pytest.raises(NotFound):
            house.service.find.instance("w1")


def test_an_instance_of_a_branch_that_is_gone_is_deleted_by_force_alone(town):
    put(town)
    delete = town["b1"].operator.instances.delete
    town.change("b2", state=BranchState.SUSPECT)
    town.asked.clear()
    delete("w1", force=True)
    assert ("b2", "delete_instance_here") in town.asked, "who may be there is asked"
    town.change("b2", state=BranchState.ALIVE)
    put(town, "w2")
    town.change("b2", state=BranchState.FAILED)
    with pytest.raises(OwnerUnreachable):
        delete("w2")
    with pytest.raises(PreconditionFailed):
        delete("w2", force=True, if_match=7)
    delete("w2", force=True)
    assert town["b1"].service.instances.names() == []


# --- changing hands ------------------------------------------------------------------------------


def hand_over(town, source, target):
    """Have a branch own the instance w1, as those two know and no other does."""
    instance = town[source].service.find.instance("w1")
    taken = town[target].members.take(instance, timeout_s=TIMEOUT_S)
    town[source].records.merge([taken], TIMEOUT_S)


def test_a_call_follows_an_instance_to_its_next_owner_and_no_further():
    town = Town(4)
    put(town)
    hand_over(town, "b2", "b3")
    town.asked.clear()
    put(town, branch=None, pool="solo")
    assert town.asked == [("b2", "put_instance_here"), ("b3", "put_instance_here")]
    assert town["b1"].service.find.instance("w1") == town["b3"].service.find.instance("w1")
    hand_over(town, "b3", "b4")
    hand_over(town, "b4", "b2")
    with pytest.raises(NotOwner) as refused:
        town["b1"].operator.instances.restart("w1")
    assert isinstance(refused.value, Unavailable)
    assert (refused.value.owner, refused.value.epoch) == ("b2", 4)
    town.close()


def test_a_call_that_follows_an_instance_home_is_performed_here(town):
    put(town)

    def meanwhile(branch, call, arguments):
        hand_over(town, "b2", "b1")
        return town.carry(branch, call, arguments)

    town["b1"].members.answer = meanwhile
    town["b1"].operator.instances.restart("w1")
    assert town["b1"].supervisor.restarted == ["w1"]
    assert town["b2"].supervisor.restarted == []


def test_every_call_about_an_instance_is_refused_by_who_does_not_own_it(town):
    put(town)
    app = town["b1"].service.find.app("shop")
    of_app, matching = {"app": "shop", "instance": "w1"}, {"name": "w1", "if_match": None}
    calls = {
        "put_instance_here": {
            **matching,
            "home": app,
            "changes": {},
            "context": (),
            "pinned": False,
        },
        "delete_instance_here": {**matching, "app": "shop"},
        "delete_instances_here": {"app": "shop", "names": ("w1",)},
        "restart_instance_here": {"name": "w1", "app": "shop"},
        "add_consumer_here": {**of_app, "queue": "q", "context": ()},
        "cancel_consumer_here": {**of_app, "queue": "q"},
        "cancel_consumers_here": {"app": "shop", "names": ("w1",), "queue": "q"},
        "move_instance_here": {"name": "w1", "app": "shop", "branch": None},
        "stats_here": of_app,
        "wait_here": {"name": "w1", "wait_s": 1.0},
    }
    for method, arguments in calls.items():
        caller = {"caller": OPERATOR} if CALLS[method].writes else {}
        with pytest.raises(NotOwner) as refused:
            town["b1"].peers.perform(method, {**arguments, **caller}, timeout_s=5.0)
        assert (refused.value.owner, refused.value.epoch) == ("b2", 1), method


# --- reading -------------------------------------------------------------------------------------


def test_how_an_instance_elsewhere_is_comes_from_the_gossip_or_from_its_owner(town):
    put(town)
    house = town["b1"]
    town["b2"].supervisor.runs("w1", 7)
    record = house.service.find.instance("w1")
    house.members.statuses["w1"] = (town["b2"].supervisor.status("w1"), 2.5)
    status = house.service.statuses.of(record)
    assert (status.status.pids, status.age_s) == ((7,), 2.5)
    assert status.as_of == house.clock.wall() - 2.5
    status = house.service.statuses.wait_until_running(record, 3.0)
    assert (status.status.state, status.age_s) == (InstanceState.RUNNING, 0.0)
    assert town["b2"].supervisor.waited == ["w1"]
    town.cut.add("b2")
    assert house.service.statuses.wait_until_running(record, 3.0).age_s == 2.5


@pytest.mark.parametrize("owner", ["b1", "b2"])
def test_the_history_is_the_owners_and_outlives_the_instance(town, owner):
    put(town, branch=owner)
    operator = town["b1"].operator
    operator.instances.delete("w1")
    for app in ("shop", None):
        kinds = [event.kind for event in operator.events.history(app, "w1")]
        assert kinds[-2:] == ["instance.created", "instance.deleted"]
    town["b1"].declare(app="bar")
    for app, name in (("shop", "w9"), ("bar", "w1")):
        with pytest.raises(NotFound):
            operator.events.history(app, name)
    town.cut.add("b2")
    if owner == "b2":
        with pytest.raises(OwnerUnreachable):
            operator.events.history("shop", "w1")


@pytest.fixture
def sent(town):
    """A task that b2 sent and whose result b2 alone has; its app is known to both."""
    sent = task_id("b2", bytes(CHANCE_BYTES))
    town["b1"].admin.apps.put("shop", {"broker": Broker("amqp://h")})
    done = TaskOutcome(state=TaskState.SUCCESS, result={"status_code": 200})
    town["b2"].tasks.outcomes[sent] = done
    return sent


def test_the_result_of_a_task_is_asked_of_the_branch_that_sent_it(town, sent):
    tasks = town["b1"].operator.tasks
    for outcome in (tasks.outcome("shop", sent), tasks.wait("shop", sent, wait_s=1.0)):
        assert (outcome.state, outcome.result) == (TaskState.SUCCESS, {"status_code": 200})
    assert town.asked == [("b2", "outcome_here"), ("b2", "wait_for_task_here")]
    town.change("b2", state=BranchState.FAILED)
    with pytest.raises(OwnerUnreachable):
        tasks.outcome("shop", sent)


def test_results_that_all_can_reach_and_tasks_of_nobody_are_looked_up_here(town, sent):
    admin = town["b1"].admin
    ids = [task_id(branch, bytes(CHANCE_BYTES)) for branch in ("b9", "b1")]
    for unknown in (*ids, "ours-it-is-not"):
        assert admin.tasks.outcome("shop", unknown).state is TaskState.PENDING
    for changes in ({"broker": Broker("redis://h")}, {"result_backend": "redis://r"}):
        admin.apps.put("shop", changes)
        assert admin.tasks.outcome("shop", sent).state is TaskState.PENDING
    assert {call for _, call in town.asked} == {"task_sightings_here"}
    admin.apps.put("shop", {"result_backend": "rpc://"})
    assert admin.tasks.outcome("shop", sent).state is TaskState.SUCCESS
