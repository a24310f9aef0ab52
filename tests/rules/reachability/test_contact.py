"""When a branch is cut off, and when its instances may return."""

import pytest

from cyme.models.records import Broker
from cyme.watching.reachability.rules import (
    CONTACT_S_MAX,
    FORGET_AFTER_S,
    Contact,
    is_outnumbered,
    is_shared,
)


@pytest.mark.parametrize(
    ("url", "shared"),
    [
        ("redis://db/0", True),
        ("redis://127.0.0.1/0", False),
        ("amqp://", False),
        ("sqs://h", False),
    ],
)
def test_only_a_server_that_all_branches_connect_to_is_compared(url, shared):
    assert is_shared(Broker(url)) is shared


def test_a_cut_begins_when_another_branch_reaches_the_broker():
    outage = Contact(since=0.0).after(0.0, "refused", ())
    assert not outage.is_cut_for(30.0, 100.0)
    assert not outage.is_steady(100.0)
    cut = outage.after(100.0, "refused", ("b2",)).after(120.0, "silent", ("b3",))
    assert (cut.is_cut_for(30.0, 129.0), cut.is_cut_for(30.0, 130.0)) == (False, True)
    assert cut.after(130.0, "", ("b3",)).witnesses == ()


def test_each_cut_doubles_the_contact_that_a_return_needs():
    contact = Contact(since=0.0)
    for needed_s in (15, 30, 60, 120, 240, 480, CONTACT_S_MAX, CONTACT_S_MAX):
        contact = contact.after(0.0, "silent", ("b2",)).after(0.0, "", ())
        assert (contact.is_steady(needed_s - 1), contact.is_steady(needed_s)) == (False, True)
    assert (contact.is_forgotten(FORGET_AFTER_S - 1), contact.is_forgotten(FORGET_AFTER_S)) == (
        False,
        True,
    )


@pytest.mark.parametrize(("winner", "loser"), [("bc", "a"), ("ad", "bc"), ("z", "")])
def test_exactly_one_side_is_outnumbered(winner, loser):
    assert is_outnumbered(loser, winner)
    assert not is_outnumbered(winner, loser)
