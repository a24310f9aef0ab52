"""Surveys leave out what workers and brokers refuse, and ask a broker only what it can show."""

import pytest
from kombu import Connection, Exchange, Queue

from cyme.brokers.connection.redis_layouts import layouts_of, learn_layouts
from cyme.brokers.control.listening import connected_branches, listening
from cyme.brokers.control.surveys import CelerySurveys
from cyme.errors import BrokerUnavailable, still_loading
from cyme.models.records import Broker
from cyme.models.running_workers import MailboxName, RollCall
from cyme.worker_protocol.commands import (
    HELD_COMMAND,
    OUTCOME_COMMAND,
    OUTLINE_CHARS_MAX,
    OUTLINE_COMMAND,
)
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import OK, REDIS, redis_with

T = 1.0
REFUSAL = {"error": "No such inspect command"}
#: The branch does not open such a broker, and Kombu has no transport for it.
FOREIGN = Broker("foreign://127.0.0.1:1")


@pytest.fixture
def surveys(rabbitmq, redis):
    return CelerySurveys("b1")


def binding(queue):
    return {f"key\x06\x16\x06\x16{queue}"}


# --- workers ------------------------------------------------------------------------------------


def test_a_roll_call_names_the_workers_that_refuse(workers, surveys):
    workers.answers = {"w1": {"enable_events": {"ok": "on"}}, "w2": {"enable_events": REFUSAL}}
    roll_call = surveys.roll_call(RABBITMQ, enables_events=True, wait_s=T)
    assert roll_call == RollCall(frozenset({"w1", "w2"}), refusing=frozenset({"w2"}))


def test_no_roll_call_begins_while_the_application_loads_its_decoder(rabbitmq):
    def decoder_of(_broker):
        raise still_loading("It cannot read")

    with pytest.raises(BrokerUnavailable, match="has to read or write the messages"):
        CelerySurveys("b1", decoder_of=decoder_of).nodes(RABBITMQ, wait_s=T)


def test_a_worker_has_a_profile_only_once_it_has_listed_its_tasks(workers, surveys):
    queues = {"active_queues": [{"name": "orders"}]}
    workers.answers = {"w1": {**queues, "registered": ["mail"]}, "w2": queues}
    assert list(surveys.profiles(RABBITMQ, ["w1", "w2"], timeout_s=T)) == ["w1"]


def test_an_outline_that_is_refused_missing_or_too_large_is_left_out(workers, surveys):
    def outline(name):
        return {OUTLINE_COMMAND: {"identity": "1", "value": {"periodic": [name]}}}

    workers.answers = {
        "small": outline("mail"),
        "large": outline("x" * OUTLINE_CHARS_MAX),
        "plain": {OUTLINE_COMMAND: REFUSAL},
    }
    outlines = surveys.outlines(RABBITMQ, [*workers.answers, "silent"], timeout_s=T)
    assert [each.periodic for each in outlines.values()] == [("mail",)]


def test_a_worker_that_lacks_the_command_for_its_tasks_gets_those_of_celery(workers, surveys):
    celery = {"active": [{"id": "u1"}], "reserved": [], "scheduled": [], "stats": {}}
    workers.answers["w1"] = {HELD_COMMAND: REFUSAL, **celery}
    holdings = surveys.holdings(RABBITMQ, ["w1"], timeout_s=T)["w1"]
    assert (len(holdings.tasks), holdings.is_current) == (1, False)


def test_a_worker_that_refuses_has_no_outcome_of_a_cancellation(workers, surveys):
    workers.answers = {"w1": {OUTCOME_COMMAND: {}}, "w2": {OUTCOME_COMMAND: REFUSAL}}
    assert list(surveys.outcomes(RABBITMQ, ["w1", "w2"], 5.0, timeout_s=T)) == ["w1"]


# --- what only Redis shows ----------------------------------------------------------------------


def test_rabbitmq_is_not_asked_what_only_redis_shows(rabbitmq, surveys):
    assert surveys.other_mailboxes(RABBITMQ) == ()
    assert surveys.passed(RABBITMQ, {"orders"}) is None
    assert surveys.deliveries(RABBITMQ) is None
    assert connected_branches("b1", RABBITMQ) is None
    assert rabbitmq.attempts == 0


def test_other_mailboxes_are_found_in_one_scan_without_those_for_replies(redis, surveys):
    for key in ("celery", "shop", "reply.celery"):
        redis.keys[f"_kombu.binding.{key}.pidbox"] = binding("w1")
    assert surveys.other_mailboxes(REDIS) == [MailboxName("", "shop")]
    assert len(redis.arguments_of("SCAN")) == 1


@pytest.mark.parametrize("options", [{}, {"global_keyprefix": "shop[1]:", "sep": ":"}])
def test_the_named_queues_are_the_lasting_ones_under_the_own_prefix(any_redis, surveys, options):
    passing = {"w1.dq2": "C.dq2", "bcast.1": "shop", "monitor": "celeryev", "w1": "celery.pidbox"}
    for queue, its_options in (("orders", options), ("posts", {"global_keyprefix": "blog:"})):
        with Connection(any_redis.broker.url, transport_options=its_options) as connection:
            for name, exchange in {queue: "shop", **passing}.items():
                Queue(name, Exchange(exchange), "key")(connection).declare()
    assert surveys.named_queues(redis_with(any_redis.broker, **options)) == {"celery", "orders"}


def test_the_named_queues_are_found_in_one_scan(redis, surveys):
    surveys.named_queues(REDIS)
    assert len(redis.arguments_of("SCAN")) == 1


def test_only_empty_queues_are_followed(redis, surveys):
    redis.keys["full"] = ["message"]
    surveys.passed(REDIS, {"full", "empty"})
    redis.touch("empty")
    assert set(surveys.passed(REDIS, set())) == {"empty"}


def test_queues_that_are_all_empty_are_checked_with_one_command(redis, surveys):
    surveys.passed(REDIS, {"orders", "mails"})
    assert surveys.passed(REDIS, set()) == frozenset()
    assert len(redis.arguments_of("EXISTS")) == 1


# --- who is connected ---------------------------------------------------------------------------


def list_clients(redis, *clients):
    text = "".join(f"name={name} db={database}\n" for name, database in clients)
    redis.replies["CLIENT"] = lambda action, *_: text if action == "LIST" else OK


def test_the_connected_branches_are_the_clients_of_cyme_in_the_same_database(redis):
    list_clients(redis, ("cyme-b1-clients", 0), ("cyme-b2", 0), ("cyme-b3", 1), ("shop", 0))
    assert connected_branches("b1", REDIS) == {"b1-clients", "b2"}


def test_behind_a_proxy_that_hides_names_the_connected_branches_are_unknown(redis):
    list_clients(redis, ("proxy", 0))
    assert connected_branches("b1", REDIS) is None


def test_on_redis_the_subscribers_beyond_the_answering_workers_are_silent_ones(redis, surveys):
    redis.replies["PUBLISH"] = 3
    assert surveys.connected(REDIS, ["w1", "w2"], others=2) == {"w1"}


def test_on_rabbitmq_a_worker_is_connected_if_its_mailbox_is_in_use(any_rabbitmq, surveys):
    for node in ("w1", "w2", "w3"):
        any_rabbitmq.declare(f"{node}.celery.pidbox", exclusive=node == "w2")
    any_rabbitmq.default_channel.basic_consume("w1.celery.pidbox")
    nodes = ["w1", "w2", "w3", "w4"]
    assert surveys.connected(any_rabbitmq.broker, nodes, others=0) == {"w1", "w2"}


def test_a_user_who_may_not_ask_takes_no_worker_for_gone(rabbitmq, surveys):
    rabbitmq.forbidden.add("w1.celery.pidbox")
    assert surveys.connected(RABBITMQ, ["w1"], others=0) is None


def test_other_brokers_do_not_show_who_is_connected(surveys, connected):
    connection = connected(Broker("memory://"))
    connection.default_channel.queue_declare("w1.celery.pidbox")
    assert listening(connection, "celery", ["w1"], 0) is None
    connection.default_channel.queue_delete("w1.celery.pidbox")
    assert surveys.connected(FOREIGN, ["w1"], others=0) is None


def test_a_watch_learns_the_lists_of_a_queue_from_its_workers(workers, surveys):
    learn_layouts()
    stats = {"broker": {"transport_options": {"sep": ":", "priority_steps": [0, 4]}}}
    workers.answers["w1"] = {"active_queues": [{"name": "orders"}], "stats": stats}
    surveys.profiles(REDIS, ["w1"], timeout_s=T)
    lists = layouts_of(REDIS).read_by_workers("orders")
    assert {each.name for each in lists} == {"orders", "orders:4"}


def test_a_watch_hears_a_worker_whose_steps_begin_at_one(redis, workers, surveys):
    learn_layouts()
    workers.answers["w1"] = {"ping": {"ok": "pong"}}
    workers.reply_suffix = ":3"
    assert surveys.nodes(REDIS, wait_s=T) == {"w1"}
