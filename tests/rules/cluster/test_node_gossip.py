"""How news goes round, and what becomes of it where messages are lost."""

from collections import Counter

import pytest

from cyme.hosting.cluster.protocol.actions import Publish, Send
from cyme.hosting.cluster.protocol.messages import Digest, Gossip, Pong
from cyme.models.records.sync_items import key_of
from cyme.values import replace
from tests.rules.cluster import known
from tests.rules.cluster.nodes import (
    ALIVE,
    Network,
    agree,
    beat,
    calls_at,
    gossip,
    gossip_item,
    gossiped_items,
    hello,
    lone,
    sender,
    statement,
)

APP = ("app", "a")


@pytest.mark.parametrize("count", [3, 25])
def test_gossip_reaches_all_within_a_second_and_everybody_passes_it_on_once(count):
    network = Network()
    branches = network.cluster(count)
    network.run(5.0)
    began = network.now
    branches[-1].write(known.app("a"))
    network.until(lambda: all(APP in branch.disk for branch in branches), 1.0)
    network.run(30.0)
    assert agree(branches)
    gossiped = [
        (branch.id, each.origin)
        for branch in branches
        for message in branch.sent(Gossip, began)
        for each in message.gossip_items
        if each.item == known.app("a")
    ]
    assert Counter(gossiped) == {(branch.id, branches[-1].id): 1 for branch in branches}


def test_gossip_of_an_earlier_life_of_ones_own_is_taken_in_as_any_other():
    network = Network()
    me = network.add("me", boot=2)
    network.run(1.0)
    me.hear(hello("a"))
    network.run(0.5)
    old = gossip_item("me", 1, known.app("a"), boot=1)
    me.overhear(gossip("a", old))
    network.run(0.1)
    assert APP in me.disk
    assert me.sent(Gossip)[-1].gossip_items == (old,)


@pytest.mark.parametrize("record", [known.app("a"), known.schedule("a")])
def test_gossip_that_was_lost_is_found_by_the_digests_of_heartbeats(record):
    network = Network()
    branches = network.cluster(3)
    network.run(5.0)
    network.loses = lambda source, target, message: isinstance(message, Gossip)
    branches[0].write(record)
    network.until(lambda: all(key_of(record) in branch.disk for branch in branches), 4.0)


def test_a_difference_that_stays_is_looked_at_once():
    network, me = lone("a")
    began = network.now
    for digest in (1, 2, 2, 2, 2, 3, 3):
        me.overhear(replace(beat("a"), digest=digest))
        network.run(0.6)
    assert len(me.sent(Digest, began)) == 2
    me.overhear(replace(beat("stranger"), digest=4))
    network.run(0.6)
    assert len(me.sent(Digest, began)) == 2


def test_branches_that_may_know_more_are_asked_in_turn():
    network, me = lone("a", "b")
    network.run(1.0)
    began = network.now
    for branch in ("a", "a", "b", "b", "a"):
        me.overhear(replace(beat(branch), digest=1))
    network.run(1.0)
    asked = [send.endpoint for send in me.did(Send, began) if isinstance(send.message, Digest)]
    assert asked == [calls_at("a"), calls_at("b")]


def test_what_is_learnt_of_a_branch_by_an_answer_is_made_gossip():
    _, me = lone("a")
    me.hear(Pong(sender=sender("a"), number=0, about=statement("b")))
    gossiped = me.sent(Gossip)[-1].gossip_items
    assert [(each.origin, each.item) for each in gossiped] == [("me", statement("b"))]
    assert me.state("b") is ALIVE


def test_what_is_learnt_by_a_sync_is_gossiped_to_nobody():
    network, me = lone("a")
    began = network.now
    me.hear(gossiped_items("a", statement("b"), known.status_update("w"), known.app("a")))
    network.run(1.0)
    assert me.state("b") is ALIVE
    assert APP in me.disk
    assert me.sent(Gossip, began) == []


def test_what_is_learnt_of_a_branch_by_gossip_is_only_passed_on():
    _, me = lone("a")
    heard = gossip_item("a", 1, statement("b"))
    actions = me.overhear(gossip("a", heard))
    (published,) = [each for each in actions if isinstance(each, Publish)]
    assert published.message.gossip_items == (heard,)
