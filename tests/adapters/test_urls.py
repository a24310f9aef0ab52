"""What a broker's URL means for Celery, for its result backend and for the broker's own tools."""

import pytest

from cyme.brokers.keys import broker_key
from cyme.brokers.urls import (
    result_url,
    settled,
    with_absolute_paths,
    worker_settings,
)
from cyme.models.records import Broker, BrokerOptions


def test_tls_settings_move_from_the_url_and_those_of_the_first_host_win():
    url = "amqps://a//?ssl_ca_certs=a.pem&heartbeat=5;amqps://b//?ssl_ca_certs=b.pem"
    broker = settled(Broker(url))
    assert broker.url == "amqps://a//?heartbeat=5;amqps://b//"
    assert broker.options.ssl == "{'ca_certs': 'a.pem'}"


def test_a_worker_gets_only_the_settings_that_have_moved():
    settings = worker_settings(Broker("sentinel://a:26379/0?master_name=main"))
    assert settings == {"broker_transport_options": '(json){"master_name": "main"}'}


@pytest.mark.parametrize(("directory", "path"), [("", "ca.pem"), ("/shop", "/shop/ca.pem")])
def test_the_files_of_tls_lie_in_the_directory_of_the_application(directory, path):
    options = BrokerOptions(ssl="{'ca_certs': 'ca.pem'}", directory=directory)
    assert with_absolute_paths(Broker("amqps://a//", options)).options.ssl == repr(
        {"ca_certs": path}
    )


@pytest.mark.parametrize(
    ("url", "added"),
    [
        ("redis://a/0", ""),
        ("rediss://a/0?ssl_cert_reqs=optional", ""),
        ("rediss://a/0", "?ssl_cert_reqs=none"),
        ("rediss://a/0?ssl_ca_certs=ca.pem", "&ssl_cert_reqs=required"),
    ],
)
def test_a_result_backend_over_tls_states_once_whether_it_verifies(url, added):
    assert result_url(Broker(url)) == url + added


def test_two_sockets_are_two_brokers():
    keys = {broker_key(Broker(f"redis+socket:///run/{name}.sock")) for name in ("a", "b")}
    assert len(keys) == 2
