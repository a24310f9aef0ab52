"""A broker that is neither RabbitMQ nor Redis is treated as neither."""

import pytest

from cyme.brokers.queues.browser import KombuBrowser
from cyme.errors import NotSupported
from cyme.models import broker as brokers
from cyme.models.branches import BranchInfo
from cyme.models.inspection import HeldTask, WorkerAnswer
from cyme.models.records import BranchId, Broker
from cyme.watching.diagnosis.rules.findings import Cause
from cyme.watching.listing.filters import TaskFilter
from tests.controller.house import BROKER, House

MONGODB = Broker("mongodb://127.0.0.1:1/shop")
REFUSAL = "need RabbitMQ, Redis or Valkey; the broker is mongodb://"
EACH_MINUTE = {"task": "report", "queue": "orders", "every_s": 60.0}


@pytest.fixture
def house():
    house = House(BranchInfo(id=BranchId("b1"), instances_max=9), browser=KombuBrowser("b1"))
    house.declare("orders")
    yield house
    house.stop()


def use(house, broker):
    house.admin.apps.put("shop", {"broker": broker})


@pytest.mark.parametrize(
    ("broker", "causes"), [(BROKER, [Cause.VISIBILITY_TIMEOUT]), (MONGODB, [])]
)
def test_a_long_task_is_not_blamed_on_the_visibility_timeout_of_redis(house, broker, causes):
    use(house, broker)
    house.admin.instances.put("shop", "w1", {"queues": ("orders",)})
    house.supervisor.runs("w1", 7)
    task = HeldTask(uuid="t1", name="mail", queue="orders", began_at=house.clock.wall() - 7200)
    house.inspections.answers["w1@b1"] = WorkerAnswer(queues=("orders",), tasks=(task,), slots=2)
    found = house.service.diagnoses.why("orders")
    assert [each.cause for each in found.findings] == causes
    assert ("Redis" in repr(found)) == bool(causes)


def test_a_cancel_warns_that_it_cannot_search_the_queues(house):
    use(house, MONGODB)
    done = house.operator.task_cancelling.cancel_all(TaskFilter(apps=("shop",), limit=10))
    assert not done.is_complete
    assert any(REFUSAL in each for each in done.warnings)


def test_a_limit_is_refused_because_no_worker_would_apply_it(house):
    use(house, MONGODB)
    with pytest.raises(NotSupported, match=f"Limits {REFUSAL}"):
        house.operator.limits.put("shop", "mail", {"at_once": 1})
    assert house.service.limits.all("shop") == []


def test_a_new_schedule_is_refused_and_an_earlier_one_can_be_paused(house, monkeypatch):
    schedules = house.operator.schedules
    schedules.put("shop", "earlier", EACH_MINUTE)
    use(house, MONGODB)
    assert schedules.put("shop", "relayed", EACH_MINUTE).created
    monkeypatch.setitem(brokers._DRIVERS, "qpid", "json")  # as if the branch had its driver
    monkeypatch.setattr(brokers, "_kind_of", brokers._kind_of.__wrapped__)
    use(house, Broker("qpid://127.0.0.1:1"))
    with pytest.raises(NotSupported, match=r"Schedules need .* qpid://"):
        schedules.put("shop", "new", EACH_MINUTE)
    assert schedules.put("shop", "earlier", {"is_enabled": False}).changed
