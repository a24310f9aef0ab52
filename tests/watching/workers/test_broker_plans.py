"""Which apps a task on a broker may belong to."""

import pytest

from cyme.models.application import Application
from cyme.watching.workers.broker_plans import broker_plans


@pytest.mark.parametrize(
    ("queue", "task", "apps"),
    [
        ("shared", "shop.work", {"shop"}),
        ("shared", "unknown", {"shop", "blog"}),
        ("dq.w1", "blog.work", {"shop"}),
        ("unknown", "blog.work", {"blog"}),
        ("unknown", "unknown", set()),
    ],
)
def test_a_task_belongs_to_the_apps_of_its_queue_that_have_registered_it(house, queue, task, apps):
    house.find_application.answer_with(lambda _, app: Application(tasks=(f"{app.name}.work",)))
    for app in ("shop", "blog"):
        house.declare("shared", app=app)
    instance = house.put("w1")
    (plan,) = broker_plans(house.service.context)
    assert (plan.apps_of(queue, task), plan.instances) == (apps, {"w1@b1": instance})
