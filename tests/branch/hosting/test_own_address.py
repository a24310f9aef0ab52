"""The address that a branch advertises after its machine has got another one."""

from ipaddress import ip_interface

import pytest

from cyme.branch.hosting.membership import own_address
from cyme.branch.hosting.membership.own_address import nearest
from cyme.branch.settings import load

OF_0_4 = "# cyme-branch --help lists all settings. Restart the branch after a change.\n"


@pytest.fixture
def start(tmp_path, monkeypatch):
    def advertised(text, *interfaces):
        parsed = list(map(ip_interface, interfaces))
        monkeypatch.setattr(own_address, "machine_interfaces", lambda: parsed)
        monkeypatch.setattr(own_address, "machine_addresses", lambda: [str(it.ip) for it in parsed])
        (tmp_path / "cyme.toml").write_text(f'{text}\nbind="0.0.0.0"\ninstance-dir="{tmp_path}"')
        loaded = own_address.with_current_address(load({}, {}, here=tmp_path))
        own_address.note_own_address(loaded)
        return loaded.settings.advertise

    return advertised


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('usual-address = "192.0.2.7"', "192.0.2.7"),
        ('usual-address = "10.9.0.1"', "10.0.0.61"),
        ('advertise = "10.0.0.1"', "10.0.0.1"),
        (OF_0_4 + 'advertise = "10.0.0.1"', "10.0.0.61"),
        (OF_0_4 + 'advertise = "203.0.113.5"', "203.0.113.5"),
        (OF_0_4 + 'advertise = "m1.example.com"', "m1.example.com"),
    ],
)
def test_only_an_address_of_the_machine_itself_is_replaced(start, text, expected):
    assert start(text, "192.0.2.7/24", "10.0.0.61/24") == expected


def test_a_frozen_address_that_the_machine_had_is_replaced_in_any_network(start):
    text = OF_0_4 + 'advertise = "10.0.0.1"'
    assert start(text, "10.5.0.2/32") == "10.0.0.1"
    start(text, "10.0.0.1/32")
    assert start(text, "10.5.0.2/32") == start(text, "10.5.0.2/32") == "10.5.0.2"


def test_an_address_of_another_family_is_never_the_nearest():
    assert nearest("192.0.2.7", ["2001:db8::7"]) is None


def test_an_address_on_the_command_line_wins_over_an_old_file(tmp_path, monkeypatch):
    monkeypatch.setattr(own_address, "machine_interfaces", lambda: [ip_interface("192.0.2.9/24")])
    monkeypatch.setattr(own_address, "machine_addresses", lambda: ["192.0.2.9"])
    (tmp_path / "cyme.toml").write_text(f'{OF_0_4}bind="0.0.0.0"\ninstance-dir="{tmp_path}"')
    loaded = load({"advertise": "192.0.2.7"}, {}, here=tmp_path)
    assert own_address.with_current_address(loaded).settings.advertise == "192.0.2.7"
