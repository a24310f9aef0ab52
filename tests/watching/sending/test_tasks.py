import pytest

from cyme.errors import Conflict, InvalidRequest, NotFound
from cyme.models.records import Broker
from cyme.models.tasks import SendOptions, WebhookRequest
from tests.controller.house import BROKER, RESULTS

REQUEST = WebhookRequest(method="GET", url="http://m/import_contacts?user=133")
SOON = SendOptions(countdown_s=5.0)


def _send(house, queue="tasks"):
    return house.operator.tasks.send_url("shop", queue, REQUEST, SOON)


def test_a_url_goes_to_a_declared_queue_of_the_apps_broker(house):
    house.declare("tasks")
    task_id = _send(house)
    (sent,) = house.tasks.sent
    assert (sent.task_id, sent.request, sent.options) == (task_id, REQUEST, SOON)
    assert (sent.broker, sent.result_backend) == (BROKER, RESULTS)
    assert sent.queue == house.service.find.queue("shop", "tasks")
    house.put("w1")
    _send(house, "dq.w1")
    assert house.tasks.sent[-1].queue.name == "dq.w1"


def test_refuses_queues_that_nobody_declared(house):
    with pytest.raises(NotFound, match="no app"):
        _send(house)
    house.declare()
    house.put("other", app="bar")
    for queue in ("tasks", "dq.w9", "dq.other"):
        with pytest.raises(NotFound, match="no queue"):
            _send(house, queue)
    assert house.tasks.sent == []


def test_an_instance_on_another_broker_is_not_reached_through_the_app(house):
    house.put("w1", broker=Broker("amqp://other//"))
    with pytest.raises(Conflict, match="a different broker"):
        _send(house, "dq.w1")


def test_refuses_what_can_be_no_task(house):
    house.declare()
    with pytest.raises(NotFound):
        house.operator.tasks.outcome("nope", "id")
    for task_id in ("", "x" * 300, "a\nb"):
        with pytest.raises(InvalidRequest):
            house.operator.tasks.wait("shop", task_id, wait_s=1.0)
