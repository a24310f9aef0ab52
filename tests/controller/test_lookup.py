"""What follows from the records of an instance and its app."""

import pytest

from cyme.errors import Conflict, InvalidRequest, NotFound
from cyme.models.application import Application, Declaration
from cyme.models.records import Broker
from cyme.worker_protocol.additions import DISABLED, described
from tests.controller.house import BROKER


def test_a_worker_has_the_secrets_of_its_application_and_the_replaced_ones_of_its_app(house):
    house.find_application.answer_with(
        lambda *_: Application(broker_url="redis://:only-in-the-code@shop/0")
    )
    for key in ("the-replaced-key", "the-present-key"):
        house.admin.apps.put("shop", {"celery_app": "shop", "env": {"API_KEY": key}})
    secrets = house.service.find.secrets_of_worker(house.put())
    assert secrets >= {"only-in-the-code", "the-replaced-key", "the-present-key"}


def test_a_task_is_sent_only_to_a_queue_in_which_it_reaches_a_worker_of_the_app(house):
    for app in ("blog", "shop", "wiki"):
        house.put(app, app=app)
    house.put("apart", broker=Broker("redis://127.0.0.1:7001/0"))
    destination = house.service.find.destination
    assert destination("shop", "dq.shop").name == "dq.shop"
    for queue in ("dq.blog", "dq.wiki", "dq.nobody"):
        with pytest.raises(NotFound, match="has no instance of that name"):
            destination("shop", queue)
    with pytest.raises(Conflict, match="uses a different broker"):
        destination("shop", "dq.apart")
    with pytest.raises(InvalidRequest, match="is required"):
        destination("shop", None)


def test_a_task_is_sent_as_the_application_declares_its_queue(house):
    house.declare("mails")
    mails = Declaration(name="mails", exchange="post", exchange_type="topic", routing_key="m")
    house.find_application.answer_with(lambda *_: Application(queues=(mails,)))
    assert house.service.find.destination("shop", "mails").exchange == "post"


def test_the_workers_that_lack_an_addition_are_named_with_the_reason(house):
    house.put("w1")
    house.put("w2", disabled_additions=("limits",))
    house.code.there["blog"] = Application(missing_additions=(("limits", "Celery is old"),))
    house.known.load_for(house.admin.apps.put("blog", {"celery_app": "blog"}).record.spec)
    assert house.service.find.missing_addition("limits", ["shop", "blog", "unknown"]) == (
        f"In w2, {described('limits', DISABLED)}. "
        f"In the workers of blog, {described('limits', 'Celery is old')}."
    )


def test_the_brokers_in_use_are_those_of_all_records_or_of_some(house):
    own = Broker("redis://127.0.0.1:7001/0")
    house.put(broker=own)
    in_use = house.service.find.brokers_in_use
    assert set(in_use()[0].values()) == {BROKER, own}
    assert set(in_use(instances=[])[0].values()) == {BROKER}
