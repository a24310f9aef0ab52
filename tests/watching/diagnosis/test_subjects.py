"""Which queues the subject of a diagnosis stands for."""

import pytest

from cyme.controller.leaders.queue_plan import BrokerQueues
from cyme.models.application import Application
from cyme.models.inspection import HeldTask
from cyme.values import replace
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.diagnosis.facts.question import joined
from cyme.watching.diagnosis.rules.scope import Scope
from tests.controller.house import BROKER
from tests.watching.shop import IDLE, RABBIT, past, stranger


@pytest.mark.parametrize(
    ("subject", "expected"),
    [
        ("mail", [({"mail"}, ())]),
        ("w1", [({"orders", "dq.w1"}, ("w1",))]),
        ("shop", [({"orders", "mail", "dq.w1"}, ())]),
        ("b@h", [({"mail"}, ()), ({"foreign"}, ())]),
        ("ended@h", [({"mail"}, ("ended@h",))]),
        ("idle@h", [(None, ("idle@h",))]),
        ("nobody@h", []),
        ("nothing", []),
    ],
)
def test_a_name_stands_for_its_queues(shop, subject, expected):
    workers = [stranger("a@h", "a"), stranger("b@h", "mail", "foreign"), stranger("c@h", "c")]
    shop.service.running_workers.unsupervised = lambda: workers
    shop.watch(past("ended@h", "mail"), past("idle@h"))
    assert [(each.queues, each.instances) for each in shop.subjects.named(subject)] == expected


def test_a_queue_of_the_same_name_on_another_broker_is_not_asked_about(shop):
    shop.admin.apps.put("payroll", {"broker": RABBIT})
    shop.declare("orders", app="payroll")
    subjects = shop.subjects
    orders = subjects.wherever(frozenset({"orders", "unknown"}), "shop")
    for questions in (subjects.named("shop"), subjects.named("w1"), orders):
        assert {each.broker for each in questions} == {BROKER}
    assert {each.broker for each in subjects.named("orders")} == {BROKER, RABBIT}


def test_a_shared_queue_depends_on_the_workers_of_the_chosen_app(shop):
    shop.declare("orders", app="blog")
    shop.declare("orders", app="wiki")
    shop.put("w2", app="blog", queues=("orders",))
    asked = shop.subjects.named("orders")
    one = Scope(apps={"blog"}, queues={"orders"}, owners={"w2": "b1"}, brokers={BROKER.masked_url})
    assert shop.subjects.scope("orders", asked, "blog") == one
    assert shop.subjects.scope("blog", asked) == replace(one, is_app=True)
    assert shop.subjects.scope("orders", asked) == replace(
        one, apps={"shop", "blog", "wiki"}, owners={"w1": "b1", "w2": "b1"}
    )


@pytest.mark.parametrize(
    ("seen", "held_in", "expected"),
    [
        ({"queue": "mail", "instance": "w1"}, "other", {"mail"}),
        ({"instance": "w1"}, "other", {"orders", "dq.w1"}),
        ({"instance": "deleted"}, "other", None),
        ({}, "other", {"other"}),
        ({}, "", {"orders", "dq.w1"}),
    ],
)
def test_the_queue_of_a_task_comes_from_its_events_or_else_its_worker(
    shop, seen, held_in, expected
):
    held = (
        HeldTask(uuid="t1", name="pay", queue=held_in),
        HeldTask(uuid="t2", name="x", queue="x"),
    )
    shop.inspections.answers["w1@b1"] = replace(IDLE, tasks=held)
    assert shop.subjects.queues_of("t1", [TaskSnapshot(uuid="t1", **seen)]) == expected


def test_a_task_name_is_one_that_an_application_has(shop):
    assert not shop.subjects.is_task_name("pay")
    shop.has_application(Application(tasks=("pay",)))
    assert [shop.subjects.is_task_name(each) for each in ("pay", "pa")] == [True, False]


def test_an_unconsumed_queue_names_the_own_workers_that_wait_on_another_broker(shop):
    shop.put("w2", queues=("mail", "orders"), broker=RABBIT)
    shop.declare("mail", app="blog")
    shop.admin.apps.put("bank", {"broker": RABBIT})
    shop.declare("mail", app="bank")
    shop.put("w3", app="bank", queues=("mail",))
    for queues in (None, frozenset({"mail", "orders"})):
        assert {it.broker: it.consumed_at for it in shop.subjects.questions(queues)} == {
            BROKER: {"mail": (f"w2 on {RABBIT.masked_url}",)},
            RABBIT: {},
        }
    assert [each.broker for each in shop.subjects.named("dq.w1")] == [BROKER]
    assert [each.broker for each in shop.subjects.named("dq.w2")] == [RABBIT]


def test_a_plain_worker_with_one_queue_has_its_tasks_from_there(shop):
    asked = shop.question(watched={"one@h": {"a"}, "two@h": {"a", "b"}})
    assert [asked.queue_of(node, "") for node in ("one@h", "two@h", "w1@b1")] == ["a", "", ""]
    assert asked.queue_of("one@h", "c") == "c"
    assert [asked.name_of(node) for node in ("one@h", "w1@b1")] == ["one@h", "w1"]


def test_a_question_that_names_every_queue_is_about_all(shop):
    named = (["mail"], ["mail", "x"], ["mail", "orders"], ["mail", "orders", "x"])
    assert [shop.question(*each).is_about_all for each in named] == [False, False, True, True]


def test_the_queues_of_a_relayed_app_concern_no_other_app(shop):
    asked = shop.question(broker=replace(BROKER, options=replace(BROKER.options, app="shop")))
    assert [asked.may_concern(each) for each in (None, "shop", "blog")] == [True, True, False]


def test_joined_questions_have_the_queues_and_workers_of_all(shop):
    there = BrokerQueues(queues={"mail": ("blog",)}, consumers={"w2": {"mail"}})
    other = shop.question("mail", there=there, instances=("w2",), broker=RABBIT)
    both = BrokerQueues(
        queues={"mail": ("blog", "shop"), "orders": ("shop",)},
        consumers={"w1": {"orders"}, "w2": {"mail"}},
    )
    expected = shop.question("orders", "mail", there=both, instances=("w2",))
    assert joined([shop.question("orders"), other]) == expected
