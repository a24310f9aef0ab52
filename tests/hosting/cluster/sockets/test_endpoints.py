import pytest

from cyme.errors import AddressUnavailable
from cyme.hosting.cluster.sockets.endpoints import (
    advertised_host,
    bindable_address,
)


@pytest.mark.parametrize("host", ["no-such-host.invalid", "a..b", "x" * 70 + ".example"])
def test_a_host_that_has_no_address_cannot_be_bound(host):
    with pytest.raises(AddressUnavailable, match="not resolve to an address"):
        bindable_address(host)


def test_a_bound_address_is_advertised_as_it_is_and_all_addresses_as_one():
    assert advertised_host("10.1.2.3") == "10.1.2.3"
    assert advertised_host("::1") == "::1"
    for everywhere in ("0.0.0.0", "::"):
        assert advertised_host(everywhere) not in {"0.0.0.0", "::", ""}


def test_without_a_way_to_elsewhere_the_name_of_the_machine_is_advertised(monkeypatch):
    monkeypatch.setattr("cyme.hosting.cluster.sockets.endpoints._ELSEWHERE", ())
    monkeypatch.setattr("socket.gethostname", lambda: "this-machine")
    assert advertised_host("0.0.0.0") == "this-machine"
