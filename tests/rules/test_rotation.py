"""The rules of a new secret and of the lasting address."""

import pytest

from cyme.base.text.urls import host_and_port
from cyme.hosting.joining.rules import AddressChange, latest_changes, sealed, unsealed
from cyme.hosting.rotation.rules import SecretOffer, SecretStanding, unsettled, with_offer
from cyme.models.branches import BranchInfo, BranchState


def offer(number, proposer):
    return SecretOffer(
        number=number, proposer=proposer, replaces="", secret="", chain=(), endpoints=()
    )


def test_a_late_message_does_not_bring_a_withdrawn_offer_back():
    offers = with_offer([offer(1, "a"), offer(2, "b")], offer(3, "a"))
    assert offers == (offer(2, "b"), offer(3, "a")) == with_offer(offers, offer(1, "a"))


@pytest.mark.parametrize(
    ("asked", "present", "failed_at", "why"),
    [
        ("ab", "ab", 0, "there is no answer from b"),
        ("a", "ab", 0, "the branches disagree on the state of b"),
        ("a", "a", 11, "c failed a moment ago, and may only be cut off"),
        ("a", "a", 9, ""),
    ],
)
def test_a_rotation_waits_until_it_is_clear_who_runs(asked, present, failed_at, why):
    standings = {"a": SecretStanding(fingerprint="", present=tuple(present))}
    failed = BranchInfo(id="c", state=BranchState.FAILED, since=failed_at)
    assert unsettled(asked, standings, [failed], 10) == why


def test_a_join_token_needs_the_seal_of_the_current_secret():
    assert unsealed(sealed("token", b"new"), b"new") == "token"
    for text in (sealed("token", b"old"), "token", "", "t\ud800.é"):
        assert unsealed(text, b"new") is None


def test_the_last_changes_of_the_address_stay_in_any_order():
    changes = [AddressChange(at, f"name{at}:1") for at in range(6)]
    assert latest_changes(changes[3:], changes[:4]) == tuple(changes[2:])


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("Cyme.Example.com.", "cyme.example.com:8443"),
        ("https://balancer:444/", "balancer:444"),
        ("https://balancer", "balancer:443"),
        ("10.0.0.1", "10.0.0.1:8443"),
        ("[2001:db8::1]:1", "[2001:db8::1]:1"),
    ],
)
def test_a_lasting_address_gets_its_port(text, address):
    assert host_and_port(text, 8443) == address


@pytest.mark.parametrize(
    "text", ["", "a b", "a:0", "a:70000", "http://a", "a/b", "u@a", "*.a", "0.0.0.0", "1.2.3", "é"]
)
def test_anything_else_is_no_lasting_address(text):
    with pytest.raises(ValueError, match="must be a name"):
        host_and_port(text, 8443)
