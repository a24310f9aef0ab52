"""What a broker, a worker or a limit reports reaches the rule that needs it."""

import pytest

from cyme.brokers.surveys import LimitReader
from cyme.errors import BrokerRefused, BrokerUnavailable
from cyme.models.branches import BranchInfo
from cyme.models.figures.vitals import InstanceVitals
from cyme.models.inspection import HeldTask, Inspection, RedisInfo, WorkerAnswer
from cyme.models.limits import LimitUsage
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.values import replace
from cyme.watching.diagnosis.facts import queues, stacks
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.vitals.use_cases import Vitals
from tests.controller.house import BROKER, House
from tests.doubles import double, stub

MIB = 1024**2
IDLE = WorkerAnswer(queues=("orders", "dq.w1"), slots=1)


@pytest.fixture
def house(monkeypatch):
    """One branch, whose worker w1 consumes from the queue orders."""
    monkeypatch.setattr(queues, "BETWEEN_READINGS_S", 0.0)
    house = House(BranchInfo(id="b1", instances_max=9), limit_reader=double(LimitReader))
    house.declare("orders", "mail")
    house.put(queues=("orders",))
    house.supervisor.runs("w1", 7)
    house.inspections.answers["w1@b1"] = IDLE
    house.service.telemetry.collecting.judge()
    yield house
    house.stop()


def findings(house, subject=""):
    return {each.cause: each for each in house.service.diagnoses.why(subject).findings}


def report(house, **figures):
    inspection = Inspection(workers=house.inspections.answers, redis=RedisInfo(**figures))
    stub(house.inspections, "inspect", return_value=inspection)


@pytest.mark.parametrize(("used_part", "is_found_at_once"), [(0.95, True), (0.5, False)])
def test_the_memory_of_redis_reaches_its_rule(house, used_part, is_found_at_once):
    report(house, evicted=5, policy="allkeys-lru", used_part=used_part)
    assert (Cause.BROKER_DROPS in findings(house)) is is_found_at_once
    house.clock.advance(10)
    report(house, evicted=6, policy="allkeys-lru", used_part=used_part)
    found = findings(house)[Cause.BROKER_DROPS]
    assert "Redis is full" in found.reason
    assert "hush" not in repr(found)


def test_a_restart_without_data_counts_the_tasks_of_all_queues(house):
    house.queue_monitor.depths = {"orders": 7, "mail": 8}
    findings(house)
    findings(house, "orders")
    house.clock.advance(30)
    house.queue_monitor.depths = {}
    report(house, empty_start_s=5.0)
    assert "15 waited" in repr(findings(house)[Cause.BROKER_DROPS].evidence)


def test_the_memory_of_a_worker_reaches_its_rule(house, monkeypatch):
    instances = {}
    vitals = double(Vitals, **{"cluster.return_value.instances": instances})
    monkeypatch.setattr(house.service.areas.diagnosis.cluster_facts, "_vitals", vitals)
    for minute in range(1, 6):
        house.clock.advance(60)
        instances["w1"] = InstanceVitals(
            name="w1", processes=2, keeper="render keeps it", proportional_bytes=minute * 200 * MIB
        )
        for kind in (TaskEventKind.RECEIVED, TaskEventKind.STARTED, TaskEventKind.SUCCEEDED):
            event = TaskEvent(kind, f"t{minute}", "w1@b1", house.clock.wall(), name="render")
            house.listeners.deliver(BROKER, event)
        leak = findings(house).get(Cause.MEMORY_GROWING)
        assert bool(leak) is (minute == 5)
    assert "render keeps it" in leak.reason


@pytest.mark.parametrize(
    ("depth", "slots", "age_s", "reads"),
    [(5, 1, 900, 2), (0, 1, 900, 0), (5, 2, 900, 0), (5, 1, 1, 0)],
)
def test_only_a_task_that_blocks_its_queue_has_its_stack_read(house, depth, slots, age_s, reads):
    house.queue_monitor.depths = {"orders": depth}
    for _ in range(3):
        task = HeldTask(uuid="t1", name="pay", began_at=house.clock.wall() - age_s, pid=7)
        house.inspections.answers["w1@b1"] = replace(IDLE, tasks=(task,), slots=slots)
        findings(house, "orders")
        house.clock.advance(0.6 * stacks.STACK_KEPT_S)
    assert house.stacks.read_pids == [7] * reads


@pytest.fixture
def usage(house):
    house.admin.limits.put("shop", "pay", {"at_once": 1})
    return house.service.parts.limit_reader.usage


@pytest.mark.parametrize(
    ("subject", "is_concerned"), [("shop", True), ("mail", True), ("orders", False)]
)
def test_tasks_that_wait_for_a_limit_without_a_worker_are_found(
    house, usage, subject, is_concerned
):
    usage.return_value = [LimitUsage(task="pay", waiting={"mail": 4})]
    assert house.service.diagnoses.why(subject).stuck is is_concerned


@pytest.mark.parametrize("subject", ["", "orders", "w1"])
def test_a_refused_limit_is_a_finding_and_an_unread_one_is_unknown(house, usage, subject):
    usage.side_effect = BrokerUnavailable("It is away.")
    assert "limits" in " ".join(house.service.diagnoses.why(subject).unknown)
    usage.side_effect = BrokerRefused("NOPERM")
    found = house.service.diagnoses.why(subject)
    assert ("NOPERM" in repr(found.findings), found.unknown) == (True, ())
