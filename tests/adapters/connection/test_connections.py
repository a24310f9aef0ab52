"""How a connection is opened, and what its failures are called."""

from contextlib import nullcontext, suppress

import pytest
from amqp.exceptions import AccessRefused
from kombu.exceptions import OperationalError
from redis import ResponseError

from cyme.brokers.connection.calls import answering, missing_permission
from cyme.brokers.connection.connections import connect, connection_to, take_refused_logins
from cyme.brokers.connection.latency import latency_of
from cyme.errors import BrokerUnavailable, FailureKind
from cyme.models.records import Broker, BrokerOptions
from tests.adapters.rabbitmq import RABBITMQ
from tests.adapters.redis import REDIS, redis_with


def failure_of(error, timeout_s=60):
    with pytest.raises(BrokerUnavailable) as caught, answering(RABBITMQ, timeout_s):
        raise error
    return caught.value


def test_a_single_host_is_tried_twice(rabbitmq):
    rabbitmq.refusal = ConnectionRefusedError(111, "Connection refused")
    with pytest.raises(OperationalError, match="refused"):
        connect(connection_to(RABBITMQ, "test"))
    assert (rabbitmq.attempts, take_refused_logins()) == (2, [])


def test_a_refused_login_is_noted_once(rabbitmq):
    rabbitmq.refusal = AccessRefused("ACCESS_REFUSED - Login was refused using PLAIN")
    with suppress(AccessRefused, OperationalError):
        connect(connection_to(RABBITMQ, "test"))
    assert [take_refused_logins(), take_refused_logins()] == [[RABBITMQ.url], []]


def test_the_options_of_the_application_apply_unless_cyme_has_its_own():
    broker = redis_with(global_keyprefix="shop:", client_name="shop", socket_timeout=900)
    options = connection_to(broker, "cyme-b1").transport_options
    chosen = options["global_keyprefix"], options["client_name"], options["socket_timeout"]
    assert chosen == ("shop:", "cyme-b1", 2.0)


def test_the_tls_and_the_login_method_of_the_application_apply():
    options = BrokerOptions(ssl="{'ca_certs': '/ca.pem'}", login_method="EXTERNAL")
    connection = connection_to(Broker(RABBITMQ.url, options), "test")
    assert (connection.ssl, connection.login_method) == ({"ca_certs": "/ca.pem"}, "EXTERNAL")


@pytest.mark.parametrize("acknowledges", [False, True])
def test_only_a_connection_that_acknowledges_redelivers_on_redis(redis, acknowledges):
    with connection_to(REDIS, "test", acknowledges=acknowledges) as connection:
        assert connection.default_channel.ack_emulation is acknowledges


def test_a_timeout_of_the_transport_means_no_answer(clock):
    assert failure_of(TimeoutError("timed out")).kind is FailureKind.NO_ANSWER


def test_a_broker_whose_events_arrive_is_only_slow(clock):
    latency_of(RABBITMQ).note_event()
    failure = failure_of(TimeoutError("timed out"))
    assert failure.kind is FailureKind.SLOW
    assert "runs, but is slow" in failure.detail


def test_a_timeout_grows_with_the_round_trip(clock, monkeypatch):
    timeouts = []

    def note(seconds):
        timeouts.append(seconds)
        return nullcontext()

    monkeypatch.setattr("cyme.brokers.connection.calls.RunningTimeout", note)
    with latency_of(RABBITMQ).measuring():
        clock.advance(0.25)
    with answering(RABBITMQ, 2.0):
        pass
    assert timeouts == [7.0]


@pytest.mark.parametrize(
    ("refusal", "remedy"),
    [
        ("this user has no permissions to run the 'client|list' command", "<user> +client|list"),
        ("this user has no permissions to access one of the keys", "<user> ~<pattern>"),
        ("No permissions to access a channel", "<user> &<pattern>"),
        ("The user executing the script can't run this command", "ACL LOG names the command"),
        ("unknown command 'EVAL', with args beginning with", "(rename-command); enable it"),
    ],
)
def test_a_missing_permission_is_named_with_its_remedy(refusal, remedy):
    assert missing_permission(ResponseError(refusal)).endswith(remedy)
