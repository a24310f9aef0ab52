import functools

import pytest

from cyme.controller import consumers, queues
from cyme.errors import Conflict, InvalidRequest, NotFound, TooLarge
from cyme.models.application import Application, Declaration
from cyme.models.policies import policy_name
from cyme.models.scaling import MARK, Mark
from cyme.store.scaling import mark_of
from cyme.values import replace
from tests.controller.house import ADMIN


@pytest.fixture(autouse=True)
def _app(house):
    house.declare()


def _put(house, name="tasks", **declaration):
    return house.operator.queues.put("shop", name, **declaration)


def test_what_is_not_given_stays_and_none_resets(house):
    first = _put(house, exchange="e", routing_key="r", options='{"durable":false}')
    assert house.last_event().reason == "queue 'tasks' declared by otto"
    before = house.writes
    assert not _put(house, exchange="e", options='{ "durable" : false }').changed
    assert not _put(house).changed
    assert house.writes == before
    second = _put(house, routing_key=None)
    queue = second.record
    assert (second.created, second.changed, queue.version) == (False, True, 2)
    assert (queue.exchange, queue.routing_key, queue.options) == ("e", None, '{"durable": false}')
    assert queue.stamp > first.record.stamp
    assert house.last_event().kind == "queue.changed"


def test_refuses_declarations_that_cannot_be(house, monkeypatch):
    with pytest.raises(InvalidRequest, match="direct queues"):
        _put(house, "dq.w1")
    with pytest.raises(NotFound, match="no app named 'nope'"):
        house.operator.queues.put("nope", "tasks")
    assert house.service.queues.names("shop") == []
    monkeypatch.setattr(queues, "QUEUES_PER_APP_MAX", 1)
    _put(house)
    with pytest.raises(TooLarge):
        _put(house, "more")
    assert _put(house, exchange="e").changed


# --- consumers -----------------------------------------------------------------------------------


def test_an_instance_consumes_from_declared_queues_once_each(house, monkeypatch):
    add = house.operator.consumers.add
    house.put("w1")
    with pytest.raises(NotFound, match="PUT /shop/queues/tasks/ declares it"):
        add("shop", "w1", "tasks")
    house.declare("tasks", "more")
    assert add("shop", "w1", "tasks")
    event = house.last_event()
    assert (event.kind, event.data["queue"]) == ("instance.consumer-added", "tasks")
    assert not add("shop", "w1", "tasks")
    assert not add("shop", "w1", "dq.w1")
    monkeypatch.setattr(consumers, "QUEUES_PER_INSTANCE_MAX", 1)
    with pytest.raises(TooLarge):
        add("shop", "w1", "more")
    assert house.service.consumers.of("shop", "w1") == ["tasks"]
    assert house.service.find.instance("w1").version == 2


def test_an_instance_stops_consuming(house):
    cancel = house.operator.consumers.cancel
    house.declare("a", "b")
    house.put("w1", queues=["a", "b"])
    cancel("shop", "w1", "a")
    assert house.service.consumers.of("shop", "w1") == ["b"]
    assert house.last_event().kind == "instance.consumer-cancelled"
    with pytest.raises(NotFound, match="does not consume"):
        cancel("shop", "w1", "a")
    with pytest.raises(Conflict, match="direct queue"):
        cancel("shop", "w1", "dq.w1")


def test_a_queue_is_paused_and_resumed_for_all_instances(house):
    house.declare("tasks")
    house.operator.queues.pause("shop", "tasks")
    house.operator.queues.pause("shop", "tasks")
    assert house.service.find.app("shop").paused_queues == ("tasks",)
    assert house.last_event().kind == "queue.paused"
    house.operator.queues.resume("shop", "tasks")
    assert house.service.find.app("shop").paused_queues == ()
    assert house.last_event().kind == "queue.resumed"
    with pytest.raises(NotFound):
        house.operator.queues.pause("shop", "nope")
    house.operator.queues.pause("shop", "tasks")
    house.operator.queues.delete("shop", "tasks")
    assert house.service.find.app("shop").paused_queues == (), "one that is declared anew is not"


def test_a_slip_in_the_name_of_a_queue_is_reported(house):
    house.declare("mails")
    for create in (
        lambda: house.operator.instances.put("shop", "w1", {"queues": ["mials"]}),
        lambda: house.service.find.queue("shop", "mials"),
    ):
        with pytest.raises((InvalidRequest, NotFound), match="; did you mean mails\\?"):
            create()


def test_an_instance_that_is_given_a_queue_keeps_those_of_its_application(house):
    admin = house.admin
    admin.apps.put("shop", {"celery_app": "shop"})
    house.declare("mails")
    orders = Declaration(name="orders", exchange="", exchange_type="direct", routing_key="orders")
    house.code.there["shop"] = Application(queues=(orders,), consumed=("orders",))
    admin.instances.put("shop", "w1", {})
    admin.consumers.add("shop", "w1", "mails")
    assert admin.consumers.of("shop", "w1") == ["orders", "mails"]


def test_queues_that_an_application_declares_are_known_without_a_record(house):
    admin = house.admin
    admin.apps.put("shop", {"celery_app": "shop"})
    mail = Declaration(name="mail", exchange="post", exchange_type="topic", routing_key="m.#")
    news = replace(mail, name="news")
    house.code.there["shop"] = Application(queues=(mail, news), consumed=("mail",))
    admin.instances.put("shop", "w1", {"queues": ["mail"]})
    house.code.loaded.clear()
    assert admin.consumers.add("shop", "w1", "news")
    assert house.service.find.queue("shop", "mail").exchange == "post"
    with pytest.raises(NotFound):
        house.service.queues.explicit("shop", "mail")
    with pytest.raises(Conflict, match="declares the queue 'mail'"):
        admin.queues.delete("shop", "mail")
    tried = house.service.dry_run(ADMIN).put_instance
    tried("shop", "w2", {"queues": ["mail"]}, branch=None)
    for put in (admin.instances.put, functools.partial(tried, branch=None)):
        with pytest.raises(InvalidRequest, match="no queue 'other'"):
            put("shop", "w2", {"queues": ["other"]})


@pytest.mark.parametrize(("usual", "named"), [(("orders",), ": orders"), ((), "")])
def test_an_instance_that_loses_its_last_queue_is_named_with_what_it_takes_then(
    house, usual, named
):
    house.find_application.answer_with(lambda *_: Application(consumed=usual))
    house.declare("a", "b", "c")
    house.put("w1", celery_app="shop", queues=["a", "b", "c"])
    house.put("plain", queues=["c"])
    cancel = functools.partial(house.operator.consumers.cancel, "shop")
    assert cancel("w1", "b") == cancel("w1", "a") == cancel("plain", "c") == ""
    assert (
        cancel("w1", "c") == f"Without 'c', w1 consumes from the queues of the application{named}."
    )
    assert "(its last; it now consumes" in house.last_event().reason
    assert house.service.consumers.all()["w1"] == list(usual)


def test_each_queue_is_paused_by_itself_up_to_a_limit(house, monkeypatch):
    monkeypatch.setattr(queues, "QUEUES_PAUSED_MAX", 3)
    house.declare(*"abcd")
    for name in "bac":
        house.operator.queues.pause("shop", name)
    assert house.last_event().reason == "queue 'c' paused by otto"
    with pytest.raises(TooLarge):
        house.operator.queues.pause("shop", "d")
    house.operator.queues.delete("shop", "d")
    house.operator.queues.delete("shop", "b")
    app = house.records.app("shop")
    assert (app.paused_queues, app.version) == (("a", "c"), 5)


OWN = Declaration(name="mails", exchange="e", exchange_type="direct", routing_key="k")


@pytest.mark.parametrize(
    ("application", "paused", "note"),
    [
        (Application(), (), "The pause of 'mails' has ended"),
        (Application(queues=(OWN,)), ("mails",), "so the queue stays, and stays paused"),
        (Application(consumed=("mails",)), ("mails",), "stays paused until you resume it"),
        (None, ("mails",), "stays paused until you resume it"),
    ],
)
def test_a_pause_outlasts_a_deletion_if_the_queue_may(house, application, paused, note):
    house.admin.apps.put("shop", {"celery_app": "shop"})
    house.find_application.answer_with(lambda *_: application)
    house.declare("mails")
    house.put("w1", queues=["mails"])
    house.operator.queues.pause("shop", "mails")
    assert note in house.operator.queues.delete("shop", "mails", force=True).note
    assert house.records.app("shop").paused_queues == paused


def test_queues_are_listed_for_one_app_or_all(house):
    house.declare("mails")
    house.declare("posts", app="blog")
    assert house.service.queues.names("shop") == ["mails"]
    assert [each.name for each in house.service.queues.all()] == ["posts", "mails"]


def test_a_deleted_queue_retires_only_the_workers_that_were_added_for_it_alone(house):
    house.declare("a", "b")
    writes, app = house.service.context.writes, house.records.app("shop")
    workers = {"alone": (["a"], True), "both": (["a", "b"], True), "own": (["a"], False)}
    for name, (consumed, is_added) in workers.items():
        mark = replace(Mark.blank(house.put(name, queues=consumed)), is_added=is_added)
        house.records.apply([writes.policy_with(app, policy_name(MARK, name), mark)])
    house.operator.queues.delete("shop", "a", force=True)
    marks = [mark_of(house.records, each) for each in house.records.instances()]
    assert [each.instance for each in marks if each.is_retiring] == ["alone"]


def test_a_late_cleanup_spares_a_queue_that_was_declared_again(house):
    house.declare("mails")
    house.put("w1", queues=["mails"])
    house.admin.queues.cancel_left("shop", "mails", by=ADMIN)
    assert house.service.consumers.of("shop", "w1") == ["mails"]
