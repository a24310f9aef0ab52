import pytest

from cyme.brokers.interfaces import Control
from cyme.controller.application.launch import launch_of
from cyme.controller.application.specs import WorkerDefaults
from cyme.errors import Conflict, InvalidRequest, NotFound
from tests.controller.town import put
from tests.doubles import double, stub


@pytest.mark.parametrize(
    ("pool", "steps"),
    [("prefork", [((5, 2), (5, 2)), ((7, None), (7, 2))]), ("threads", [((7, None), (7, 7))])],
)
def test_limits_are_read_and_changed_as_the_pool_can(house, pool, steps):
    house.put("w1", pool=pool)
    workers = house.operator.workers
    assert workers.autoscale("shop", "w1") == (1, 1)
    for (maximum, minimum), limits in steps:
        assert workers.set_autoscale("shop", "w1", maximum=maximum, minimum=minimum).changed
        assert workers.autoscale(None, "w1") == limits


def test_limits_are_checked_by_the_names_that_the_caller_used(house):
    house.put("w1")
    with pytest.raises(InvalidRequest) as caught:
        house.operator.workers.set_autoscale("shop", "w1", maximum=2, minimum=5)
    assert caught.value.faults[0].parameter == "min"


def test_statistics_come_from_the_running_worker(house):
    record = house.put("w1")
    stats = house.operator.workers.stats
    with pytest.raises(Conflict, match="is pending"):
        stats("shop", "w1")
    house.supervisor.runs("w1")
    defaults = WorkerDefaults(branch="b1", python="/p")
    house.workers.start(launch_of(record, house.service.find.effective(record), (), defaults))
    house.clock.advance(5.0)
    assert stats("shop", "w1")["pool"]
    assert house.controls.calls == [("stats", "w1@b1")]


def test_only_a_running_worker_is_asked_for_its_tasks(house):
    house.put("w1")
    control = double(Control)
    house.controls.control = lambda _broker: control
    assert house.service.workers.running_tasks("w1", "shop") is None
    house.supervisor.runs("w1")
    assert house.service.workers.running_tasks("w1", "shop") is control.running_tasks.return_value


def test_a_deleted_instance_is_not_mistaken_for_one_that_does_not_answer(town):
    put(town)
    town["b2"].admin.instances.delete("w1")
    with pytest.raises(NotFound):
        town["b1"].service.workers.running_tasks("w1", None)
    town.cut.add("b2")
    assert town["b1"].service.workers.running_tasks("w1", None) is None


def test_the_stop_of_a_deleted_instance_is_limited_while_its_worker_is_there(town):
    put(town)
    operator, owner = town["b1"].operator, town["b2"]
    operator.instances.delete("w1")
    for name, app in (("w9", None), ("w1", "blog")):
        with pytest.raises(NotFound):
            operator.workers.limit_stop(name, app, within_s=3.0)
    operator.workers.limit_stop("w1", "shop", within_s=3.0)
    assert owner.supervisor.limited == [("w1", 3.0)]
    stub(owner.supervisor, "limit_stop", return_value=False)
    operator.workers.limit_stop("w1", within_s=1.0)
    assert owner.last_event().reason == "its tasks were given 3 s to finish if it stops by otto"
