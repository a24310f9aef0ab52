"""Where new instances go, by what the branches tell of their machines."""

from collections import Counter

from cyme.brokers.keys import broker_key
from cyme.models.figures.vitals import InstanceVitals
from cyme.models.placement import Needs, Resources
from cyme.models.records import Broker, WorkerSpec
from tests.controller.house import BROKER
from tests.controller.town import put


def placed(town, count=4, **changes):
    """Create instances by asking b1, and count where they are."""
    for number in range(count):
        put(town, f"new{number}", branch=None, **changes)
    town.gossip()
    return Counter(town.owner(f"new{number}") for number in range(count))


def test_a_new_instance_goes_where_its_interpreter_is(three):
    for branch in ("b1", "b3"):
        three[branch].machine.missing = {"/srv/python"}
    assert placed(three, python="/srv/python") == {"b2": 4}


def test_a_branch_that_does_not_answer_gets_no_new_instance(three):
    three.cut.add("b2")
    three.slow.add("b3")
    assert placed(three) == {"b1": 4}


def test_only_branches_with_room_are_asked_and_only_if_there_is_a_choice(three):
    def asked():
        three.asked.clear()
        three["b1"].service.branches.place("w1", WorkerSpec(broker=BROKER), wanted=None)
        return [branch for branch, _ in three.asked]

    three.change("b2", instances_max=1)
    for closed in ({"drained": True}, {"drained": False, "instances_max": 0}):
        three.change("b3", **closed)
        assert asked() == ["b2"]
    three.change("b1", drained=True)
    assert asked() == []
    assert {sent["needs"] for _, _, sent in three["b1"].members.forwarded} == {(Needs(),)}


def test_a_branch_that_is_cut_off_from_the_broker_of_the_app_gets_no_instance(town):
    town["b1"].admin.apps.put("shop", {"celery_app": "shop"})
    town["b1"].service.telemetry.collecting.note_cut("b1", [broker_key(BROKER)], for_s=60.0)
    assert placed(town) == {"b2": 4}


def test_a_worker_that_has_not_reported_its_slots_counts_as_one(house):
    house.supervisor.instance_vitals = [
        InstanceVitals(name="w1", slots=4),
        InstanceVitals(name="w2"),
    ]
    assert house.service.branches.resources_here(()) == Resources(
        processors=4, load=2, memory_bytes=house.machine.free_bytes, slots=5
    )


def test_an_instance_with_its_own_broker_is_placed_by_that(town):
    own = Broker("redis://127.0.0.1:7001/0")
    town["b1"].service.telemetry.collecting.note_cut("b1", [broker_key(own)], for_s=60.0)
    assert placed(town, broker=own) == {"b2": 4}


def test_a_branch_that_is_not_asked_counts_as_the_busiest_of_the_others(three):
    three.change("b3", drained=True)
    three["b1"].machine.size, three["b1"].load_average = 2, 0.0
    for processors, load, busiest in ((7, 3, "b2"), (9, 3, "b1"), (1, 0, "b2")):
        three["b2"].machine.size, three["b2"].load_average = processors, load
        found = {it.branch: it.resources for it in three["b1"].service.branches.candidates_for([])}
        assert found["b3"] == found[busiest]
