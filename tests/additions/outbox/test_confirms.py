"""An item leaves the outbox only when RabbitMQ has confirmed it, or can never take it."""

from collections import defaultdict
from contextlib import nullcontext

import amqp
import pytest
from amqp.exceptions import AccessRefused, PreconditionFailed
from kombu import Connection

from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.outbox import connection
from cyme.inside.worker.outbox.backlog import Backlog, new_item
from cyme.inside.worker.outbox.connection import BrokerRoute, Confirms, Routing, TooLarge
from cyme.inside.worker.outbox.event_routes import EventsToBroker
from cyme.inside.worker.outbox.events import item_of, successes_first, with_short_texts
from cyme.inside.worker.outbox.outbox import Outbox
from cyme.inside.worker.outbox.sender import Sender
from cyme.worker_protocol.commands import PRIVATE_EVENT
from tests.additions.outbox.routes import Route
from tests.doubles import double, stub


class Rabbit:
    """A connection that is also its channel. An answer of None is a silence."""

    def __init__(self, *answers):
        self.events = defaultdict(set)
        self._answers = list(answers)
        self._does_confirm = False

    def channel(self):
        return self

    def confirm_select(self):
        self._does_confirm = True

    def drain_events(self, timeout):
        answer = self._answers.pop(0)
        if answer is None or not self._does_confirm:
            raise TimeoutError(timeout)
        kind, tag = answer
        for callback in self.events[kind]:
            callback(tag, multiple=True)


def publish(count, *answers, is_blocked=False):
    route = BrokerRoute(None)
    route.connection = Rabbit(*answers)
    route.is_blocked = is_blocked
    return Confirms(route).publish([lambda _: None] * count)


def test_a_confirm_covers_no_later_message():
    assert publish(3, ("basic_ack", 2), ("basic_nack", 3)) == [True, True, False]


def test_only_an_alarm_excuses_a_silence():
    assert publish(1, None, ("basic_ack", 1), is_blocked=True) == [True]
    with pytest.raises(TimeoutError):
        publish(1, None, ("basic_ack", 1))


def test_a_batch_that_is_too_large_arrives_in_parts(worker, monkeypatch):
    arrived = []

    def take(events):
        if len(events) > 1:
            raise TooLarge
        arrived.append(events[0]["uuid"])

    route = EventsToBroker(
        worker.app.events.Dispatcher(worker.connection), worker.points, sends_lists=True
    )
    monkeypatch.setattr(route, "_publish", take)
    assert route.send([item_of({"type": "task-failed", "uuid": each}) for each in "abc"]) == []
    assert arrived == ["a", "b", "c"]


def test_only_the_long_texts_of_an_event_are_shortened():
    event = with_short_texts({"args": "(1,)", "traceback": "x" * 20}, 4)
    assert event == {"args": "(1,)", "traceback": "xx [16 characters left out] xx"}


def test_a_whole_success_gives_way_first_and_a_failure_late():
    events = ["failed a", "received b", "succeeded c", "received d", "succeeded d", "received e"]
    items = [new_item(*f"task-{each}".split(), None, 1) for each in events]
    assert [each.task_id for each in successes_first(items)] == list("ddbcae")


def test_an_item_that_was_withdrawn_is_not_counted_as_lost():
    backlog = Backlog(999, list)
    backlog.add(item := new_item("task-failed", "a", None, 1))
    backlog.remove(item)
    backlog.give_up(item)
    assert (backlog.size, backlog.given_up) == (0, {})


def test_a_lost_heartbeat_is_no_lost_event():
    outbox = Outbox()
    outbox.events = [Sender("events", Backlog(999, list), Route(), Life())]
    for kind in ("worker-heartbeat", "task-started"):
        outbox.events[0].give_up(kind)
    assert outbox.report()["dropped_events"] == 1


def test_an_item_that_arrives_during_a_round_waits_for_its_own_batch():
    route = Route()
    sender = Sender("events", Backlog(99_999, list), route, Life())

    def put_another():
        route.meanwhile = lambda: None
        sender.put(new_item("task-started", "b", None, 1), delay_s=1.0)

    route.meanwhile = put_another
    sender.put(new_item("task-started", "a", None, 1))
    sender.step()
    assert route.batches == [["a"]]


@pytest.mark.parametrize(
    ("answers", "is_blocked", "error"),
    [
        ([None], False, None),
        ([TimeoutError, None], True, None),
        ([TimeoutError, None], False, TimeoutError),
        ([PreconditionFailed], False, TooLarge),
    ],
)
def test_an_event_waits_for_the_answer_to_a_later_command_and_for_no_queue(
    answers, is_blocked, error
):
    route = BrokerRoute(None)
    route.channel = double(amqp.Channel, **{"wait.side_effect": answers})
    route.is_blocked = is_blocked
    with pytest.raises(error) if error else nullcontext(), Routing(route).awaited():
        route.channel.basic_publish("event")
    assert [name for name, *_ in route.channel.method_calls][:3] == [
        "basic_publish",
        "send_method",
        "wait",
    ]


@pytest.mark.parametrize(
    ("idle_s", "at_check", "at_answer", "kind"),
    [
        (0, TimeoutError, ConnectionError, "cyme-private"),
        (0, ConnectionError, None, "task-failed"),
        (0, TimeoutError, AccessRefused, "task-failed"),
        (10, TimeoutError, ConnectionError, "task-failed"),
    ],
    ids=["cut under way", "closed before", "refused", "idle"],
)
def test_only_a_branch_reads_an_event_that_rabbitmq_may_have_had(
    worker, clock, monkeypatch, idle_s, at_check, at_answer, kind
):
    monkeypatch.setattr(connection, "time", clock)
    dispatcher = worker.app.events.Dispatcher(worker.connection)
    route = EventsToBroker(dispatcher, worker.points, sends_lists=True)
    route._refusals = (AccessRefused,)
    route.connection = double(Connection, **{"drain_events.side_effect": [at_check, TimeoutError]})
    route.channel = double(amqp.Channel, **{"wait.side_effect": filter(None, [at_answer, print])})
    route._routing = Routing(route)
    write = stub(route, "_write")
    first, second = (item_of({"type": "task-failed", "uuid": each}) for each in "ab")
    clock.sleep(idle_s)
    with pytest.raises((ConnectionError, AccessRefused)):
        route.send([first])
    route.send([first, second])
    [(key, events)] = write.call_args.args[0]
    assert (key, [each["type"] for each in events]) == ("task.multi", [kind, "task-failed"])


def test_only_task_events_that_may_have_arrived_change_their_type(worker):
    route = EventsToBroker(
        worker.app.events.Dispatcher(worker.connection), worker.points, sends_lists=True
    )
    route._routing = double(Routing, is_known_to_work=lambda: True)
    publish = stub(route, "_publish", side_effect=[OSError, OSError, None, None])
    started = [item_of({"type": "task-started", "uuid": "t1"})]
    beat = [item_of({"type": "worker-heartbeat"})]
    for batch in (started, beat):
        with pytest.raises(OSError):  # noqa: PT011 - any failure of the connection
            route.send(batch)
    for batch in (started, beat):
        route.send(batch)
    types = [each.args[0][0]["type"] for each in publish.mock_calls[2:]]
    assert types == [PRIVATE_EVENT, "worker-heartbeat"]
