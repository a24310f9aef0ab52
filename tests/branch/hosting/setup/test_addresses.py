"""The addresses of this machine, as its interfaces give them."""

import socket
from types import SimpleNamespace

import psutil
import pytest

from cyme.branch.hosting.setup.addresses import machine_addresses, machine_interfaces


@pytest.fixture(autouse=True)
def _interfaces(monkeypatch):
    def address(text, netmask="255.255.255.0", family=socket.AF_INET):
        return SimpleNamespace(address=text, netmask=netmask, family=family)

    addresses = {
        "eth0": [address("192.0.2.1"), address("02:00:00:00:00:01", "ff:ff", psutil.AF_LINK)],
        "eth0:1": [address("192.0.2.2", None)],
        "eth1": [address("198.51.100.1")],
    }
    states = {"eth0": SimpleNamespace(isup=True), "eth1": SimpleNamespace(isup=False)}
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: addresses)
    monkeypatch.setattr(psutil, "net_if_stats", lambda: states)


def test_only_the_addresses_of_interfaces_that_are_up_could_be_right():
    assert machine_addresses() == {"192.0.2.1": "eth0", "192.0.2.2": "eth0:1"}


def test_an_address_without_a_network_is_left_out():
    assert list(map(str, machine_interfaces())) == ["192.0.2.1/24", "198.51.100.1/24"]
