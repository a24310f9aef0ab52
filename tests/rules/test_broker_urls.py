"""Settings move from the URLs of brokers to where Celery reads them."""

from ast import literal_eval

import pytest

from cyme.brokers.embedded.directory import PORTS, Rendezvous
from cyme.brokers.urls import (
    in_directory,
    result_url,
    settled,
    tool_options,
    with_absolute_paths,
    worker_settings,
)
from cyme.models.broker import RABBITMQ, REDIS, SQS, BrokerKind
from cyme.models.records import Broker, BrokerOptions


@pytest.mark.parametrize(
    ("url", "bare", "options"),
    [
        ("amqps://u:p@h:1//?ssl_ca_certs=/ca", "amqps://u:p@h:1//", {"ca_certs": "/ca"}),
        ("amqps://h/v?heartbeat=3&ssl_keyfile=k", "amqps://h/v?heartbeat=3", {"keyfile": "k"}),
        ("amqps://h?ssl_cert_reqs=CERT_REQUIRED", "amqps://h", {"cert_reqs": 2}),
        ("amqps://h?ssl_cert_reqs=none", "amqps://h", {"cert_reqs": 0}),
        ("amqps://h?ssl_cert_reqs=odd", "amqps://h", {"cert_reqs": "odd"}),
        ("amqps://h?ssl_check_hostname=true", "amqps://h", {"server_hostname": None}),
        (
            "amqps://a?ssl_ca_certs=/1;amqps://b?ssl_ca_certs=/2&ssl_certfile=c",
            "amqps://a;amqps://b",
            {"ca_certs": "/1", "certfile": "c"},
        ),
    ],
)
def test_tls_options_of_amqp_leave_the_url(url, bare, options):
    found = settled(Broker(url))
    assert (found.url, literal_eval(found.options.ssl)) == (bare, options)


def test_the_master_of_a_sentinel_joins_the_transport_options():
    options = BrokerOptions(transport="{'sep': ':'}")
    found = settled(Broker("sentinel://a/0?master_name=m;sentinel://b/0", options))
    assert found.url == "sentinel://a/0;sentinel://b/0"
    assert literal_eval(found.options.transport) == {"sep": ":", "master_name": "m"}


@pytest.mark.parametrize(
    "url",
    [
        "amqp://guest:p%40ss@h:5672//",
        "amqps://h?ssl_check_hostname=false",
        "rediss://h/0?ssl_cert_reqs=required&ssl_ca_certs=/ca",
        "sentinel://a:1;sentinel://b:2/0",
    ],
)
def test_other_brokers_stay_as_they_are(url):
    options = settled(Broker(url)).options
    assert options == BrokerOptions()
    assert worker_settings(Broker(url)) == {}


def test_workers_are_configured_by_settings():
    assert worker_settings(Broker("amqps://h?ssl_ca_certs=/c")) == {
        "broker_use_ssl": '(json){"ca_certs": "/c"}'
    }
    assert worker_settings(Broker("sentinel://h?master_name=m")) == {
        "broker_transport_options": '(json){"master_name": "m"}'
    }


@pytest.mark.parametrize(
    ("url", "result"),
    [
        ("rediss://h/0", "rediss://h/0?ssl_cert_reqs=none"),
        ("rediss://h/0?ssl_ca_certs=/c", "rediss://h/0?ssl_ca_certs=/c&ssl_cert_reqs=required"),
        ("rediss://h/0?ssl_cert_reqs=none", "rediss://h/0?ssl_cert_reqs=none"),
        ("redis://h/0", "redis://h/0"),
        ("sentinel://a/0?master_name=m;sentinel://b/0", "sentinel://a/0;sentinel://b/0"),
    ],
)
def test_a_result_backend_is_given_whether_to_verify(url, result):
    assert result_url(Broker(url)) == result


@pytest.mark.parametrize(
    ("url", "kind"),
    [
        ("amqps://mq/shop", RABBITMQ),
        ("pyamqp://a//;pyamqp://b//", RABBITMQ),
        ("rediss://cache/0", REDIS),
        ("sentinel://a;sentinel://b", REDIS),
        ("redis+socket:///run/redis.sock", REDIS),
        ("sqs://", SQS),
        ("gcpubsub://projects/shop", BrokerKind(name="gcpubsub://", is_relayed=True)),
        ("sqla+sqlite:///broker.db", BrokerKind(name="sqla://", is_relayed=True)),
    ],
)
def test_the_scheme_decides_what_a_broker_can_do(url, kind):
    assert Broker(url).kind == kind


def test_a_refusal_names_the_feature_and_the_broker():
    refusal = Broker("mongodb://user:secret@db/shop").kind.refusal("Limits")
    assert refusal.detail == "Limits need RabbitMQ, Redis or Valkey; the broker is mongodb://."


def test_only_rabbitmq_has_a_default_login():
    urls = ("amqp://guest:guest@mq//", "amqp://guest:secret@mq//", "redis://guest:guest@cache")
    assert [Broker(each).has_default_login for each in urls] == [True, False, False]


@pytest.mark.parametrize(
    "broker",
    [
        Broker("redis://h?credential_provider=tokens.Fresh"),
        Broker("redis://h", BrokerOptions(has_credential_provider=True)),
    ],
)
def test_a_redis_that_only_the_application_can_open_keeps_its_address_and_its_limits(broker):
    kind = broker.kind
    assert (broker.port, kind.is_relayed, kind.has_schedules) == (6379, True, True)
    assert "that the branch opens, not Redis with" in kind.refusal("Searches in queues").detail
    assert set(SQS.restrictions) - set(kind.restrictions) == {"limits are refused"}


def test_relative_tls_files_are_in_the_applications_directory():
    options = BrokerOptions(
        ssl="{'ca_certs': 'ca.pem', 'keyfile': '/etc/key.pem', 'certfile': None}",
        transport="{'sentinel_kwargs': {'ssl_certfile': 'certs/own.pem'}, 'sep': ':'}",
    )
    given = Broker("rediss://a/0?ssl_ca_certs=ca.pem;rediss://b/0", options)
    placed = in_directory(given, "/srv/shop")
    assert (placed.url, placed.options.ssl) == (given.url, options.ssl), "as its workers get them"
    found = with_absolute_paths(placed)
    assert found.url == "rediss://a/0?ssl_ca_certs=%2Fsrv%2Fshop%2Fca.pem;rediss://b/0"
    assert literal_eval(found.options.ssl) == {
        "ca_certs": "/srv/shop/ca.pem",
        "keyfile": "/etc/key.pem",
        "certfile": None,
    }
    assert "'/srv/shop/certs/own.pem'" in found.options.transport


def test_a_broker_without_relative_files_is_the_same_in_every_directory():
    broker = Broker("amqps://h?ssl_ca_certs=/ca.pem")
    assert in_directory(broker, "/srv/shop") == in_directory(broker, None) == broker


def test_each_kind_has_its_scheme_for_tls():
    urls = ("amqp://h", "redis://h", "sqs://")
    assert [Broker(each).tls_scheme for each in urls] == ["amqps", "rediss", None]


def test_only_an_application_can_write_a_serializer_of_its_own():
    assert BrokerOptions(accepts=("own_json",)).needs_own_serializer
    assert not BrokerOptions(accepts=("own_json", "application/json")).needs_own_serializer


def test_only_the_url_that_a_branch_makes_is_that_of_an_embedded_broker():
    assert Broker(Rendezvous(PORTS[0], "p" * 43, "valkey").url(0)).is_embedded
    assert not Broker("redis://:hush@127.0.0.1:6379/0").is_embedded


@pytest.mark.parametrize(
    ("url", "options"),
    [
        ("amqp://mq//", ""),
        ("rediss://app:hush@cache/0", "-h cache -p 6379 --tls --insecure --askpass --user app"),
        ("rediss://cache:7/0?ssl_ca_certs=/ca.pem", "-h cache -p 7 --tls --cacert /ca.pem"),
        ("redis://cache/0", "-h cache -p 6379"),
        ("redis://one/0;redis://two/0", ""),
        ("sentinel://cache/0", ""),
        ("redis+socket:///run/redis.sock", "-s /run/redis.sock"),
    ],
)
def test_the_tools_of_a_broker_get_the_options_that_reach_it(url, options):
    assert " ".join(tool_options(Broker(url))) == options
