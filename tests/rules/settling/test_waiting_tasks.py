"""What becomes of a task that should be at the broker."""

import pytest

from cyme.models.inspection import DeliveredTask, Holding
from cyme.models.task_events import Statement
from cyme.watching.settling.rules.deliveries import is_same_delivery
from cyme.watching.settling.rules.inputs import QueueContent
from tests.rules.settling.scene import NODE, Scene


def sent(**more):
    return Scene().report("sent", node="web@pod", **more).wait(40)


def test_a_task_that_nothing_holds_has_ended():
    scene = sent()
    assert scene.state(scene.answer()) == "UNRECEIVED"
    assert scene.state(scene.answer(), cancelled={"u"}) == "CANCELLED"
    assert scene.state(scene.answer(), signs={"purged_at": {"orders": scene.now}}) == "PURGED"
    assert scene.state(scene.answer(), signs={"purged_at": {"mails": scene.now}}) == "UNRECEIVED"
    assert scene.gap().state(scene.answer()) == "UNHEARD"


@pytest.mark.parametrize(
    "more",
    [
        {"queues": {"orders": QueueContent(is_empty=False)}},
        {"queues": {"mails": QueueContent(is_empty=True)}},
        {"queues": {"orders": QueueContent(is_empty=True, consumers=2)}},
        {"delivered": {"u"}},
        {"delivered": None},
        {"limited": {"pay"}},
        {"signs": {"shared": {NODE}}},
        {"signs": {"delayed": {NODE}}},
        {"queues_of": {NODE: {"orders"}, "w2@pod": {"orders"}}, "signs": {"connected": {"w2@pod"}}},
        {"queues_of": {"w2@pod": ()}, "signs": {"connected": {"w2@pod"}}},
    ],
    ids=[
        *("filled", "unread", "stranger consumes", "delivered", "deliveries unread", "limit"),
        *("namesake", "events wait", "silent consumer", "unknown consumer"),
    ],
)
def test_a_place_that_may_have_the_message_keeps_the_task_open(more):
    scene = sent()
    assert scene.state(scene.answer(), **more) == "stays"


def test_a_silent_worker_of_other_queues_hides_nothing():
    scene = sent()
    others = {"queues_of": {"w2@pod": {"mails"}}, "signs": {"connected": {"w2@pod"}}}
    assert scene.state(**others) == "UNRECEIVED"


def test_a_worker_without_events_may_have_taken_it():
    scene = sent()
    assert scene.state(scene.answer("u", holding=Holding.SCHEDULED)) == "stays"
    assert scene.state(scene.answer(scheduled=1)) == "stays"


def test_a_task_without_a_known_queue_may_be_in_any_queue_of_its_worker():
    assert sent(queue="").state(sent().answer()) == "stays"
    scene = Scene().start(queue="a.routing.key").report("retried", queue="").wait(40)
    both = {NODE: {"orders", "mails"}}
    assert scene.state(scene.answer()) == "UNHEARD"
    assert scene.state(scene.answer(), queues_of=both) == "stays"


def test_a_delayed_task_may_wait_outside_of_its_queue():
    retried = Scene().start().report("retried").wait(40)
    postponed = sent(has_eta=True, eta=Scene().now + 600)
    for scene in (retried, postponed):
        assert scene.state(scene.answer(), has_delay_queues=True) == "stays"
    assert sent().state(sent().answer(), has_delay_queues=True) == "UNRECEIVED"


def test_only_a_purge_ends_a_task_that_waits_for_a_limit():
    scene = Scene().report("received", "parked").wait(40)
    assert scene.state(scene.answer()) == "stays"
    assert scene.state(scene.answer(), signs={"purged_at": {"orders": scene.now}}) == "PURGED"


@pytest.mark.parametrize(
    ("statement", "delivered_s", "is_same"),
    [(Statement(), 0, True), (Statement(), 50, False), (Statement("a"), 50, True)],
)
@pytest.mark.parametrize("later", [(), ("requeued",)])
def test_a_later_delivery_is_that_of_another_worker(statement, delivered_s, is_same, later):
    scene = Scene().report("received", statement=statement)
    delivered = DeliveredTask(uuid="u", name="pay", queue="q", delivered_at=scene.now + delivered_s)
    task = scene.wait(60).report(*later).quiet().task
    assert is_same_delivery(task, delivered) is is_same
