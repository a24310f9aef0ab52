"""A new app does not get the embedded broker while its senders use Celery's default."""

from contextlib import contextmanager

import pytest

from cyme.errors import InvalidRequest
from cyme.models.application import Application
from cyme.models.bundles import StepState
from cyme.models.records import Broker
from tests.controller.house import ADMIN, BROKER, House

EMBEDDED = Broker(f"redis://:{'x' * 43}@127.0.0.1:21000/0")
SHOP = {"celery_app": "shop"}
REFUSAL = "sends its tasks to Celery's default"


@contextmanager
def house_with(*, ports=(5672,), broker_url=None, default_broker=EMBEDDED, **options):
    house = House(default_broker=default_broker, **options)
    house.machine.ports.update(ports)
    house.code.there["shop"] = Application(broker_url=broker_url)
    yield house
    house.stop()


def test_a_new_app_and_a_first_deploy_are_refused_beside_rabbitmq():
    with house_with() as house:
        with pytest.raises(InvalidRequest, match=REFUSAL):
            house.service.apps.check_broker("shop", SHOP, caller=ADMIN)
        plan = house.admin.hosting.plans.make("shop", SHOP)
        assert plan.state is StepState.FAILED
        assert REFUSAL in plan.detail


def test_an_existing_app_keeps_the_embedded_broker():
    with house_with() as house:
        house.admin.apps.put("shop", SHOP)
        assert house.admin.hosting.plans.make("shop", {}).state is StepState.DONE


@pytest.mark.parametrize(
    ("setup", "changes"),
    [
        ({"ports": ()}, {}),
        ({"broker_url": "redis://127.0.0.1:7000/3"}, {}),
        ({"default_broker": BROKER}, {}),
        ({"is_embedded_wanted": True}, {}),
        ({}, {"broker": Broker("amqp://localhost//")}),
    ],
)
def test_an_app_whose_tasks_reach_its_workers_is_accepted(setup, changes):
    with house_with(**setup) as house:
        assert house.admin.hosting.plans.make("shop", SHOP | changes).state is StepState.DONE
