"""Endpoints are checked and resolved before ZeroMQ gets them."""

import pytest

from cyme.hosting.cluster.sockets.endpoints import (
    ENDPOINT_CHARS_MAX,
    bindable_address,
    endpoint_of,
    parsed,
)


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
