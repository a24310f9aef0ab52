"""A task is sent by its name only if a worker can get it, and can run it."""

import pytest

from cyme.errors import Conflict, InvalidRequest, NotSupported
from cyme.models.records import Broker
from cyme.models.tasks import SendOptions, WebhookRequest
from tests.controller.house import House
from tests.doubles import stub


def test_a_countdown_with_an_eta_is_refused(house):
    house.declare("mail")
    with pytest.raises(InvalidRequest, match="cannot be combined with countdown"):
        house.operator.task_sending.send("shop", "pay", queue="mail", countdown_s=1.0, eta=2.0)
    assert house.tasks.requests == []


def test_nothing_is_sent_for_an_app_with_the_embedded_broker_of_another_machine(house):
    house.declare("mail")
    stub(house.service.task_sending._embedded, "reaches", return_value=False)
    stub(house.service.tasks._embedded, "reaches", return_value=False)
    request = WebhookRequest(method="GET", url="http://127.0.0.1/")
    with pytest.raises(Conflict, match="no other machine reaches"):
        house.operator.task_sending.send("shop", "pay", queue="mail")
    with pytest.raises(Conflict, match="no other machine reaches"):
        house.operator.tasks.send_url("shop", "mail", request, SendOptions())
    assert house.tasks.requests == house.tasks.sent == []


def test_a_declared_queue_is_sent_to_with_its_own_options(house):
    house.declare("mail")
    send_task = stub(house.tasks, "send_task")
    house.operator.task_sending.send("shop", "pay", queue="mail")
    assert send_task.call_args.kwargs["queue"] == house.records.queue("shop", "mail")


def test_a_task_that_no_watched_worker_has_is_refused(watched):
    watched.declare("mail")
    watched.joins(queues=("mail",), registered=("shop.pay",))
    watched.listed()
    with pytest.raises(InvalidRequest, match=r"no watched worker has the .*mean shop\.pay\?"):
        watched.operator.task_sending.send("shop", "pay", queue="mail")
    assert watched.tasks.requests == []


def test_an_app_without_a_result_backend_cannot_abort(request):
    house = House(default_result_backend=None)
    request.addfinalizer(house.stop)
    house.admin.apps.put("shop", {"broker": Broker("amqp://127.0.0.1//")})
    stub(house.service.applications, "results_of", return_value=None)
    with pytest.raises(NotSupported, match="no result backend to store an abort in"):
        house.operator.tasks.abort("shop", "u1")
