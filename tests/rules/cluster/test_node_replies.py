"""What a node sends in return for a message, and what it keeps to itself."""

from random import Random

from cyme.hosting.cluster.protocol.actions import ReportEvent, Send, SendBack
from cyme.hosting.cluster.protocol.failure_detector import SILENCE_S
from cyme.hosting.cluster.protocol.identity import RIVAL_REPLY_TIMEOUT_S
from cyme.hosting.cluster.protocol.item_table import ItemTable
from cyme.hosting.cluster.protocol.messages import (
    Gossip,
    Ping,
    PingRequest,
    Pong,
    Summaries,
    Welcome,
)
from cyme.hosting.cluster.protocol.pings import Pings
from cyme.hosting.cluster.protocol.sync import AGE_S_MAX, Sync, SyncSchedule
from cyme.models.records.sync_items import ALL_BUCKETS
from cyme.values import replace
from tests.rules.cluster import known
from tests.rules.cluster.nodes import (
    ALIVE,
    FAILED,
    LEFT,
    LINK,
    SUSPECT,
    Network,
    beat,
    calls_at,
    gossip,
    gossip_item,
    gossiped_items,
    hello,
    local,
    lone,
    messages,
    of,
    sender,
    statement,
)
from tests.rules.cluster.ownership_view import Seat


def times_passed_on(branch, item):
    return sum(message.gossip_items.count(item) for message in branch.sent(Gossip))


def sync_with(*items):
    table = ItemTable()
    for item in items:
        table.put(item)
    return Sync(local("me"), table, lambda _: 400)


def test_gossip_that_comes_by_two_ways_is_passed_on_once():
    network, me = lone("a", "b")
    item = gossip_item("c", 1, known.app("shop"))
    for neighbour in ("a", "b"):
        me.overhear(gossip(neighbour, item))
        network.run(0.5)
    assert times_passed_on(me, item) == 1


def test_gossip_that_returns_to_its_origin_is_not_passed_on():
    network, me = lone("a")
    item = gossip_item("me", 99, known.app("shop"))
    me.overhear(gossip("a", item))
    network.run(0.5)
    assert times_passed_on(me, item) == 0


def test_a_published_message_of_a_stranger_gets_no_reply():
    _, me = lone()
    assert of(SendBack, me.overhear(beat("stranger"))) == []


def test_a_known_branch_that_greets_again_hears_only_of_its_host():
    _, me = lone("a")
    [welcome] = messages(Welcome, me.hear(hello("a")))
    assert welcome.statements == (me.statement,)


def test_a_silent_branch_is_not_asked_to_ping_itself():
    network, me = lone("a", "b")
    network.until(lambda: me.sent(PingRequest), 30.0)
    requests = [each for each in me.did(Send) if isinstance(each.message, PingRequest)]
    assert all(each.endpoint != calls_at(each.message.about.branch) for each in requests)


def test_after_a_stall_a_branch_has_its_full_time_to_be_heard():
    network, me = lone("a")
    network.pause(me)
    network.run(60.0)
    network.wake(me)
    network.run(SILENCE_S)
    assert me.state("a") is ALIVE


def test_the_event_of_a_stop_says_that_the_workers_have_stopped_too():
    _, me = lone("a", "b")
    left = replace(statement("a", LEFT, incarnation=1), has_stopped_workers=True)
    [event] = of(ReportEvent, me.hear(gossiped_items("b", left)))
    assert event.reason == "branch 'a' stopped on request, with all its workers"


def test_a_suspicion_is_refuted_with_an_incarnation_above_its_own():
    _, me = lone("a")
    me.hear(gossiped_items("a", statement("me", SUSPECT, by="a", incarnation=7)))
    assert me.statement.incarnation == 8


def test_one_life_of_a_rival_is_asked_once():
    network, me = lone("a")
    refusal = Welcome(
        sender=sender("a"), admitted=False, statements=(statement("me", boot=5, at="elsewhere"),)
    )
    for _ in range(2):
        me.hear(refusal)
        network.run(RIVAL_REPLY_TIMEOUT_S + 1)
    asked = [each.message for each in me.did(Send) if each.endpoint == calls_at("elsewhere")]
    assert [type(each) for each in asked] == [Ping]


def test_a_branch_stays_gone_for_the_next_life_only_until_there_is_news_of_it():
    last_life = {calls_at(each): each for each in ("awaited", "gone", "named")}
    me = Network().add("me", known=last_life, gone=frozenset({"gone", "named"}))
    me.hear(hello("a"))
    assert me.gone == {"gone", "named"}
    me.hear(gossiped_items("a", statement("named", FAILED, by="a")))
    assert me.gone == {"gone"}


def test_stale_branches_do_not_wait_for_a_gone_one():
    network = Network()
    old = network.cluster(2)
    network.kill(*old)
    stale = [network.restart(each, is_stale=True) for each in old]
    stale[0].hear(gossiped_items("b1", replace(statement("old", FAILED, by="b1"), gone_s=60)))
    assert network.until(lambda: not stale[0].cluster.fenced, 100) < 20


def test_a_bucket_that_does_not_exist_is_ignored():
    summaries = Summaries(sender=sender("a"), buckets=(ALL_BUCKETS,), summaries=())
    assert sync_with(known.app("shop")).on_summaries(LINK, summaries) == []


def test_a_synced_item_that_is_known_is_not_merged_again():
    items = gossiped_items("a", known.app("shop"), known.app("blog"))
    assert sync_with(known.app("shop")).on_items(LINK, items) == ([known.app("blog")], [])


def test_a_sync_reports_only_the_branches_that_were_heard_lately():
    seat = Seat("me", "a", "b")
    now = seat.now + AGE_S_MAX
    seat.view.members.heard_of(now - 3, "a")
    syncs = SyncSchedule(sync_with(), seat.view, pings=Pings(local("me")), random=Random(0))
    [begin] = syncs.begin_first(now, seat.view.members["a"])
    assert begin.message.ages_s == (("a", 3.0),)


def test_a_starting_branch_is_not_its_own_rival_when_another_passes_its_answer_on():
    me = Network().add("me", joins=["a"])
    rival = statement("me", boot=5, at="elsewhere")
    refusal = Welcome(sender=sender("a"), admitted=False, statements=(rival,))
    [request] = messages(PingRequest, me.hear(refusal))
    me.hear(Pong(sender=sender("a"), number=request.number, about=me.statement))
    assert me.halted is None
