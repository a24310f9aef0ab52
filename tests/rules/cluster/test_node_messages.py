"""What a node makes of messages that come as they should not, and of calls."""

import pytest

from cyme.hosting.cluster.protocol.actions import Perform, ReportEvent, Settle
from cyme.hosting.cluster.protocol.messages import (
    Answer,
    Buckets,
    Digest,
    Items,
    Ping,
    PingRequest,
    Pong,
    Summaries,
    Welcome,
)
from cyme.values import replace
from tests.rules.cluster import known
from tests.rules.cluster.nodes import (
    ALIVE,
    FAILED,
    LEAVING,
    LEFT,
    SUSPECT,
    Network,
    calls_at,
    gossiped_items,
    hello,
    lone,
    messages,
    sender,
    statement,
)

A = sender("a")


@pytest.mark.parametrize(
    "message",
    [
        hello("a"),
        Welcome(sender=A, admitted=True, statements=(statement("b"),)),
        Ping(sender=A, number=1, target="me", about=None),
        Pong(sender=A, number=1, about=statement("b")),
        PingRequest(sender=A, number=1, about=statement("b")),
        Digest(sender=A, digest=0),
        Buckets(sender=A, digests=(0,) * 64),
        Summaries(sender=A, buckets=(1,), summaries=()),
        Items(sender=A, items=(known.app("a"),)),
        Answer(sender=A, id="1", ok=True, value=b""),
    ],
    ids=lambda message: type(message).__name__,
)
def test_only_heartbeats_and_gossip_are_published(message):
    _, me = lone()
    assert me.overhear(message) == []


def test_an_answer_to_no_question_counts_for_what_it_states():
    _, me = lone("a")
    me.hear(Pong(sender=A, number=70, about=statement("a", incarnation=3)))
    assert me.cluster.statement_of("a") == statement("a", incarnation=3)
    me.hear(Pong(sender=A, number=71, about=statement("b", FAILED)))
    assert me.state("b") is FAILED


def test_an_answer_of_a_branch_that_there_is_no_room_for_is_no_sign_of_life(monkeypatch):
    _, me = lone("a")
    monkeypatch.setattr("cyme.hosting.cluster.protocol.membership.MEMBERS_MAX", 1)
    (ping,) = messages(Ping, me.hear(Digest(sender=sender("x"), digest=me.cluster.table.digest)))
    assert me.hear(Pong(sender=sender("x"), number=ping.number, about=statement("x"))) == []
    assert me.state("x") is None


def test_an_answer_of_an_earlier_life_is_no_sign_of_the_later():
    network, me = lone("a")
    (sent,) = me.hear(PingRequest(sender=sender("b"), number=7, about=statement("a")))[-1:]
    assert isinstance(sent.message, Ping)
    me.hear(hello("a", boot=2, checked=True))
    heard_at = me.cluster.heard_at("a")
    network.run(1.0)
    me.hear(Pong(sender=sender("b"), number=sent.message.number, about=statement("a")))
    assert me.cluster.heard_at("a") == heard_at


def _call(branch, now, target):
    asked = branch.node.call(
        now,
        call="1",
        target=target,
        method="apps.put",
        arguments=b"{}",
        timeout_s=10.0,
    )
    return branch.do(asked)


@pytest.mark.parametrize("state", [ALIVE, SUSPECT, LEAVING])
def test_a_branch_that_takes_part_is_asked_at_its_address_in_its_life(state):
    network, me = lone()
    heard = statement("a", boot=3)
    me.hear(gossiped_items("b", heard))
    me.hear(gossiped_items("b", replace(heard, state=state)))
    (sent,) = _call(me, network.now, "a")
    assert sent.endpoint == calls_at("a")
    assert (sent.message.target, sent.message.target_boot) == ("a", 3)


@pytest.mark.parametrize(
    ("state", "why"),
    [(None, "not known"), (FAILED, "failed"), (LEFT, "left")],
)
def test_a_call_to_a_branch_that_is_not_there_ends_at_once(state, why):
    network, me = lone()
    if state is not None:
        me.hear(gossiped_items("b", statement("a", state)))
    assert _call(me, network.now, "a") == [
        Settle("1", ok=False, value=None, why=f"branch 'a' is {why}")
    ]


def test_a_call_is_performed_by_the_other_and_answered():
    network = Network()
    one, other = network.cluster(2)
    _call(one, network.now, "b1")
    network.run(0.01)
    (asked,) = other.did(Perform)
    assert (asked.call, asked.method, asked.arguments) == ("1", "apps.put", b"{}")
    other.do(other.node.on_performed(network.now, "1", ok=True, value=b"done"))
    network.run(0.01)
    assert one.did(Settle) == [Settle("1", ok=True, value=b"done")]


def test_a_call_ends_when_its_target_fails_leaves_or_begins_another_life():
    for end in (statement("a", FAILED), statement("a", LEFT), statement("a", boot=2)):
        network, me = lone("a")
        _call(me, network.now, "a")
        me.hear(gossiped_items("b", end))
        (settled,) = me.did(Settle)
        assert settled.in_doubt


def test_what_becomes_of_a_branch_is_reported_once_in_words():
    _, me = lone()
    for heard in (
        statement("a"),
        statement("a", incarnation=1),
        statement("a", SUSPECT, by="b", incarnation=1),
        statement("a", incarnation=2),
        statement("a", FAILED, by="b", incarnation=2),
        statement("a", boot=2, at="h2"),
        statement("a", LEAVING, boot=2, incarnation=1, at="h2"),
        statement("a", LEFT, boot=2, incarnation=2, at="h2"),
    ):
        me.hear(gossiped_items("b", heard))
    assert [(event.kind, event.reason) for event in me.did(ReportEvent)] == [
        ("branch.joined", "branch 'a' is in the cluster, at tcp://a:1"),
        ("branch.suspect", "branch 'a' is silent, according to 'b'"),
        ("branch.returned", "branch 'a' is back at tcp://a:1"),
        ("branch.failed", "branch 'a' has failed, according to 'b'; it was at tcp://a:1"),
        ("branch.returned", "branch 'a' is back at tcp://h2:1"),
        ("branch.leaving", "branch 'a' is about to stop"),
        ("branch.left", "branch 'a' stopped on request"),
    ]
    assert all(event.data == {"branch": "a"} for event in me.did(ReportEvent))
