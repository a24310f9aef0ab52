"""Endpoints are checked and resolved before ZeroMQ gets them."""

import gevent
import pytest

from cyme.hosting.cluster.sockets import endpoints
from cyme.hosting.cluster.sockets.endpoints import (
    ENDPOINT_CHARS_MAX,
    Addresses,
    advertised_host,
    bindable_address,
    endpoint_of,
    parsed,
)
from tests.doubles import recorder


@pytest.mark.parametrize(
    ("host", "port", "endpoint"),
    [
        ("127.0.0.1", 1, "tcp://127.0.0.1:1"),
        ("::1", 65_535, "tcp://[::1]:65535"),
        ("branch-1.example", 80, "tcp://branch-1.example:80"),
        ("my_host", 80, "tcp://my_host:80"),
        ("h", 80, "tcp://h:80"),
    ],
)
def test_an_endpoint_and_its_parts_are_one(host, port, endpoint):
    assert endpoint_of(host, port) == endpoint
    assert parsed(endpoint) == (host, port)


@pytest.mark.parametrize(
    "endpoint",
    [
        "",
        "127.0.0.1:1",
        "tcp://127.0.0.1",
        "tcp://127.0.0.1:",
        "tcp://127.0.0.1:0",
        "tcp://127.0.0.1:99999",
        "tcp://127.0.0.1:+1",
        "tcp://127.0.0.1:\N{ARABIC-INDIC DIGIT ONE}",
        "tcp://:1",
        "tcp://*:1",
        "tcp://a b:1",
        "tcp://-a:1",
        "tcp://a\n:1",
        "tcp://eth0;10.0.0.1:1",
        "tcp://::1:1",
        "tcp://[::1:1",
        "tcp://[10.0.0.1]:1",
        "tcp://[]:1",
        "udp://10.0.0.1:1",
        "ipc:///tmp/socket",
        "inproc://zeromq.zap.01",
        "tcp://" + "a" * ENDPOINT_CHARS_MAX + ":1",
    ],
)
def test_what_is_no_endpoint_is_not_parsed(endpoint):
    assert parsed(endpoint) is None


@pytest.mark.parametrize(
    ("host", "address"),
    [
        ("", "0.0.0.0"),
        ("*", "0.0.0.0"),
        ("0.0.0.0", "0.0.0.0"),
        ("::", "::"),
        ("10.0.0.1", "10.0.0.1"),
        ("::1", "::1"),
        ("localhost", "127.0.0.1"),
    ],
)
def test_the_address_to_bind_is_numeric(host, address):
    assert bindable_address(host) == address


@pytest.fixture
def name_server(monkeypatch):
    """It gives each name the address 127.0.0.9."""
    look_up = recorder(endpoints.getaddrinfo, return_value=[(0, 0, 0, "", ("127.0.0.9", 7))])
    monkeypatch.setattr(endpoints, "getaddrinfo", look_up)
    monkeypatch.setattr(endpoints.socket, "getaddrinfo", look_up)
    return look_up


@pytest.fixture
def connect(monkeypatch):
    connect = recorder(endpoints.create_connection, side_effect=ConnectionRefusedError)
    monkeypatch.setattr(endpoints, "create_connection", connect)
    return connect


@pytest.fixture
def addresses(name_server, connect):
    addresses = Addresses(lambda: None)
    yield addresses
    addresses.stop()


def test_a_numeric_address_is_bound_and_advertised_without_a_name_server(name_server):
    assert advertised_host(bindable_address("127.0.0.5")) == "127.0.0.5"
    name_server.assert_not_called()


def test_a_numeric_endpoint_is_known_at_once_and_an_invalid_one_never(addresses):
    assert addresses.of("tcp://127.0.0.1:7") == "tcp://127.0.0.1:7"
    assert addresses.of("ipc://socket") is None


def test_the_only_address_of_a_name_is_taken_without_a_trial_connection(addresses, connect):
    assert addresses.of("tcp://peer:7") is None
    gevent.idle()
    assert addresses.of("tcp://peer:7") == "tcp://127.0.0.9:7"
    connect.assert_not_called()


def test_a_name_beyond_the_limit_is_not_looked_up(addresses, name_server, monkeypatch):
    monkeypatch.setattr(endpoints, "NAMES_MAX", 1)
    addresses.of("tcp://first:7")
    addresses.of("tcp://second:7")
    gevent.idle()
    assert [each.args[0] for each in name_server.call_args_list] == [b"first"]


def test_a_look_up_without_room_is_put_off_and_its_caller_does_not_wait(addresses, name_server):
    for number in range(endpoints.LOOK_UPS_MAX + 1):
        addresses.of(f"tcp://peer{number}:7")
    gevent.idle()
    assert name_server.call_count == endpoints.LOOK_UPS_MAX
    addresses.tend()
    gevent.idle()
    assert name_server.call_count == endpoints.LOOK_UPS_MAX + 1
