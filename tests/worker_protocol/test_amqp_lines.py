"""Tasks wait in lines on RabbitMQ, and go back to their queues."""

from math import inf

import pytest
from amqp import Message
from kombu import Queue
from kombu.transport import pyamqp

from cyme.worker_protocol.limits import amqp, amqp_lines, unserved
from cyme.worker_protocol.limits.definitions import SHARED, Limit, Line, servers_of
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.limits.session import Call, NotParked, Outcome, Waiter
from cyme.worker_protocol.limits.usage import usage_of
from cyme.worker_protocol.queue_arguments import CLASSIC
from tests.adapters.client import imitated
from tests.adapters.rabbitmq import REJECTS
from tests.doubles import stub
from tests.waiting import eventually

ONE = Limit("shop", "pay", at_once=1)
EACH = ONE._replace(per="user")
LINE = Line(ONE.name, "mail", SHARED)
TICKETS = amqp.list_of(ONE.name)
IDLE_S = amqp.LINE_IDLE_S_MAX + 1


@pytest.fixture
def other(connect):
    return session_on(connect())


def waiter(body="t1", limit=ONE, key=SHARED, queue="mail", headers=None, **properties):
    raw = Message(body.encode(), application_headers=headers or {}, **properties)
    raw.delivery_info = {"exchange": "", "routing_key": queue, "delivery_tag": 1}
    return Waiter(limit, Queue(queue), key, pyamqp.Message(raw))


def occupy(rabbit, counter):
    """Join a counter as another worker does."""
    rabbit.declare(counter, {**CLASSIC, "x-expires": amqp.UNUSED_S * 1000})
    rabbit.default_channel.basic_consume(counter, no_ack=True)


def test_a_waiting_task_is_called_once_there_is_room(session, rabbit):
    permit = session.acquire(ONE, SHARED)
    assert session.store([waiter()]) == [True]
    assert session.call(ONE, "mail", 5, ()) == (0, Outcome.FULL)
    session.release(permit)
    assert session.call(ONE._replace(at_once=5), "mail", 5, ()) == (1, Outcome.EMPTY)
    assert rabbit.take_bodies("mail") == ["t1"]


def test_a_called_task_looks_as_before_and_asks_for_its_deliveries(session, rabbit):
    session.store([waiter(headers={"x-delivery-count": 2, "id": "t1"}, user_id="ann")])
    session.call(ONE, "mail", 1, ())
    message = rabbit.take("mail")[0]
    assert session.lacks_deliveries(message)
    message.delivery_info["redelivered"] = True  # by a queue that does not count
    assert not session.lacks_deliveries(message)
    assert session.restore(message) == Call("")
    assert message.headers == {"id": "t1"}
    assert "user_id" not in message.properties


def test_a_message_that_was_not_called_keeps_its_headers(session):
    message = waiter(headers={amqp.ORIGIN_HEADER: ["", "mail"]}).message
    assert session.restore(message) is None
    assert amqp.ORIGIN_HEADER in message.headers


def test_a_blocked_value_is_checked_again_when_one_of_its_tasks_ends(session, rabbit):
    permits = [session.acquire(EACH, key) for key in ("ann", "bob")]
    session.store([waiter(key, EACH, key) for key in ("ann", "bob")])
    assert session.call(EACH, "mail", 5, ()) == (0, Outcome.BLOCKED)
    for permit in permits:
        session.release(permit)
    assert session.call(EACH, "mail", 5, ["ann"]) == (1, Outcome.BLOCKED)
    assert rabbit.take_bodies("mail") == ["ann"]


def test_the_tasks_of_a_paused_value_stay_and_count_as_paused(session):
    limit = Limit("shop", "pay", at_once=5, paused_for=("user=ann",))
    session.store([waiter("ann", limit, limit.paused_keys[0]), waiter("bob", limit)])
    usage = usage_of(session, limit)
    assert (usage["paused"], usage["ready"]) == (1, 1)
    assert session.call(limit, "mail", 5, ()) == (1, Outcome.BLOCKED)


def test_a_task_with_room_passes_the_others_in_a_shared_line(session, rabbit, monkeypatch):
    monkeypatch.setattr(amqp_lines, "LINES_MAX", 0)
    session.acquire(EACH, "ann")
    session.store([waiter(key, EACH, key) for key in ("ann", "bob")])
    assert session.call(EACH, "mail", 5, ()) == (1, Outcome.BLOCKED)
    assert (rabbit.take_bodies("mail"), rabbit.take_bodies(LINE.name)) == (["bob"], ["ann"])


@pytest.mark.parametrize("limit", [ONE, EACH])
def test_a_line_that_may_be_deleted_is_neither_filled_nor_read(session, other, rabbit, limit):
    other.store([waiter()])
    session.survey(limit, ["mail"])
    occupy(rabbit, f"{ONE.name}.closing")
    assert session.call(limit, "mail", 1, ()) == (0, Outcome.BLOCKED)
    with pytest.raises(NotParked, match="the line is being deleted"):
        session.store([waiter()])


@imitated
def test_a_task_is_not_parked_without_a_ticket(session, rabbit, rabbitmq):
    rabbitmq.queue(TICKETS, CLASSIC, length_max=0, rejects_overflow=True)
    with pytest.raises(NotParked, match=f"refused a message for the queue {TICKETS}"):
        session.store([waiter()])
    assert rabbit.take_bodies(LINE.name) == []


@imitated
def test_during_an_alarm_no_line_is_opened_and_no_task_is_called(session, rabbit, rabbitmq):
    rabbitmq.has_alarm = True
    with pytest.raises(NotParked, match="alarm"):
        session.store([waiter(queue="sms")])
    with pytest.raises(NotParked, match="alarm"):
        session.store([waiter()])
    assert rabbit.length(LINE.name) is None
    with pytest.raises(NotParked, match="alarm"):
        session.call(ONE, "mail", 1, ())


@imitated
def test_a_copy_that_an_alarm_holds_up_is_stored_once(session, rabbit, rabbitmq):
    session.store([waiter("t1")])
    held = [waiter("t2")]
    rabbitmq.has_alarm = True
    assert session.store(held) == session.store(held) == [None]
    rabbitmq.end_alarm()
    session.keep_alive()
    assert session.store(held) == [True]
    assert rabbit.take_bodies(LINE.name) == ["t1", "t2"]


@imitated
def test_an_alarm_in_the_middle_of_a_call_loses_no_task(session, rabbit, rabbitmq, monkeypatch):
    monkeypatch.setattr(amqp_lines, "LINES_MAX", 0)
    session.acquire(EACH, "ann")
    session.store([waiter(key, EACH, key) for key in ("ann", "bob")])
    rabbitmq.has_alarm = True
    session.call(EACH, "mail", 1, ())
    assert rabbit.take_bodies(LINE.name) == ["bob"]


def test_only_one_session_reads_the_list_of_lines(session, rabbit):
    occupy(rabbit, f"{ONE.name}.reading")
    assert session.lines(ONE, None) is None


def test_the_list_has_the_lines_of_the_given_queues_with_tasks(session, rabbit):
    session.store([waiter(key="emptied"), waiter(), waiter(queue="sms")])
    rabbit.take(LINE._replace(label="emptied").name)
    assert session.lines(ONE, ["mail"]) == {LINE: 1}


def test_a_ticket_that_expires_while_the_list_is_read_is_left_out(session):
    session.store([waiter()])
    stub(session._messages, "basic_get", return_value=None)
    assert session.lines(ONE, None) == {}


def test_a_survey_takes_on_only_the_lines_of_its_own_queues(session, other):
    other.store([waiter(queue="sms")])
    assert session.survey(ONE, ["mail"]) == ["sms"]
    assert not session.must_yield(waiter(queue="sms"), is_full=False)


def test_new_tasks_stop_yielding_while_their_queue_has_a_backlog(session, rabbit, clock):
    session.store([waiter(), waiter(queue="sms")])
    rabbit.add("mail")
    session.survey(ONE, ["mail"])
    assert session.must_yield(waiter(), is_full=True)
    clock.sleep(amqp_lines.BACKLOG_S + 1)
    assert not session.must_yield(waiter(), is_full=True)
    assert session.call(ONE._replace(at_once=5), "mail", 5, ()) == (1, Outcome.EMPTY)
    assert session.must_yield(waiter(), is_full=True)


def test_an_empty_line_is_deleted_a_while_after_its_last_user(session, other, rabbit, clock):
    other.store([waiter()])
    rabbit.take(LINE.name)
    session.lines(ONE, None)
    clock.sleep(IDLE_S)
    other.keep_alive()
    session.lines(ONE, None)
    assert rabbit.length(LINE.name) == 0
    clock.sleep(IDLE_S)
    session.keep_alive()
    session.lines(ONE, None)
    assert rabbit.length(LINE.name) is None


@imitated
def test_serving_is_tried_again_after_a_refusal(session, rabbitmq):
    rabbitmq.forbidden.add(servers_of(ONE.name, "mail"))
    with pytest.raises(NotParked):
        session.serve([LINE[:2]])
    rabbitmq.forbidden.clear()
    session.serve([LINE[:2]])
    assert session.is_served(LINE)


def test_a_bounded_queue_gets_back_only_the_tasks_that_it_has_room_for(session, rabbit):
    queue = Queue("short", queue_arguments={"x-max-length": 2})
    queue(rabbit).declare()
    session.store([waiter(each, queue="short") for each in ("t1", "t2", "t3")])
    line = LINE._replace(queue="short")
    assert session.give_back(line, queue) == 2
    with pytest.raises(NotParked, match="the queue short is full"):
        session.give_back(line, queue)
    assert (rabbit.take_bodies("short"), session.lines(ONE, None)) == (["t1", "t2"], {line: 1})


def test_a_queue_that_keeps_refusing_its_tasks_is_given_up(session, rabbit):
    rabbit.declare("full", {"x-max-length": 0, **REJECTS})
    session.store([waiter(queue="full")])
    line = LINE._replace(queue="full")
    with pytest.raises(NotParked, match="refused a message for the queue full"):
        list(unserved.emptying(session, line, Queue("full")))
    assert eventually(lambda: rabbit.take_bodies(line.name)) == ["t1"]


@imitated
def test_only_lines_without_a_server_are_given_back(session, rabbit, rabbitmq, connect):
    session.store([waiter("t1"), waiter("t2", queue="sms")])
    session.serve([(ONE.name, "sms")])
    rabbitmq.asked.clear()
    moved = unserved.give_back(connect(), ONE, ["sms", "mail"], inf)
    assert moved == {"mail": 1, "sms": 0}
    assert rabbit.take_bodies("mail") == ["t1"]
    assert "sms" not in rabbitmq.names_in("queue_declare")


def test_nothing_more_is_given_back_after_the_time_is_over(session, connect):
    session.store([waiter("t1"), waiter("t2", queue="sms")])
    assert unserved.give_back(connect(), ONE, ["mail", "sms"], 0) == {"mail": 1, "sms": 0}
