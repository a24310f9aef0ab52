"""What others bring about is bounded in the driver, and ends its rest."""

import logging

import gevent
import pytest
from gevent.event import Event

from cyme.base.greenlets.rate_limit import RateLimit
from cyme.errors import Overloaded, OwnerUnreachable
from cyme.hosting.cluster.codec import wire
from cyme.hosting.cluster.codec.call_errors import decode_error
from cyme.hosting.cluster.codec.calls import encode
from cyme.hosting.cluster.driver import (
    HEARTBEATS_MISSING_AFTER_S,
    WRITES_MAX,
    Driver,
)
from cyme.hosting.cluster.interfaces import Links
from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.messages import Answer, Call, Gossip, Heartbeat
from cyme.hosting.cluster.protocol.node import NodeSettings
from cyme.hosting.cluster.protocol.ownership import REHOMED_MAX
from cyme.hosting.cluster.protocol.ownership_policy import OwnershipPolicy
from cyme.hosting.cluster.rpc import PERFORMING_MAX
from cyme.peers.remote import CALLS, RemoteCall
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace
from cyme.watching.workers.local_workers import LocalWorkers
from tests.doubles import double
from tests.rules.cluster import known
from tests.rules.cluster.nodes import beat, gossip_item, hello, profile, sender, statement
from tests.support import FakeClock, MemoryStore
from tests.waiting import eventually

TAG = wire.cluster_tag("test")


class RecordingLinks(Links):
    answers: list
    gossip_items: list


@pytest.fixture
def links():
    """Return sockets that nobody is at the other end of; answers and gossip are kept."""
    links = double(RecordingLinks, answers=[], gossip_items=[])

    def publish(frames):
        message = wire.unpack(frames, cluster=TAG, published=True)
        if isinstance(message, Gossip):
            links.gossip_items += [getattr(each.item, "name", "") for each in message.gossip_items]

    def reply(_, frames):
        message = wire.unpack(frames, cluster=TAG, published=False)
        if isinstance(message, Answer):
            links.answers.append(message)

    links.publish, links.reply = publish, reply
    return links


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def journal(clock):
    return Journal(clock)


@pytest.fixture
def joins():
    return ()


@pytest.fixture
def driver(links, journal, clock, joins):
    records = RecordStore(MemoryStore(), clock, "me")
    records.load()
    driver = Driver(
        NodeSettings(branch="me", boot=1, profile=profile("me"), seed=1, joins=joins),
        cluster=TAG,
        links=links,
        records=records,
        journal=journal,
        clock=clock,
        remember=lambda _: None,
        on_halt=lambda _: None,
    )
    driver.start()
    yield driver
    driver.stop()


def _hear(driver, message):
    driver.on_directed(b"link", wire.pack(message, cluster=TAG))


def _call(number, method):
    return Call(
        sender=sender("a"),
        id=f"{number:032x}",
        method=method,
        arguments=encode({}),
        budget_s=60.0,
        hops=0,
        target="me",
        target_boot=0,
    )


@pytest.mark.parametrize(("method", "other"), [("read", "write"), ("write", "read")])
def test_a_call_that_is_one_too_many_is_answered_at_once(method, other, driver, links, monkeypatch):
    for name in ("read", "write"):
        described = double(RemoteCall, writes=name == "write", arguments={}, required=())
        monkeypatch.setitem(CALLS, name, described)
    go_on = Event()
    driver.serve(lambda method, given, *, timeout_s: go_on.wait(10.0))
    for number in range(PERFORMING_MAX + 1):
        _hear(driver, _call(number, method))
    (refused,) = links.answers
    assert refused.id == f"{PERFORMING_MAX:032x}"
    assert not refused.ok
    assert isinstance(decode_error(refused.value), Overloaded)
    # Of the other kind there is room.
    _hear(driver, _call(PERFORMING_MAX + 1, other))
    assert len(links.answers) == 1
    go_on.set()
    eventually(lambda: len(links.answers) == PERFORMING_MAX + 2)
    gevent.idle()  # a call keeps its place a moment longer than it takes to answer
    _hear(driver, _call(PERFORMING_MAX + 2, method))
    eventually(lambda: links.answers[-1].ok)


def test_a_flood_of_statements_about_branches_is_a_bounded_number_of_events(
    driver, journal, monkeypatch, caplog
):
    monkeypatch.setattr(driver, "_rate_limit", RateLimit(10, 1.0))
    with caplog.at_level(logging.INFO):
        for number in range(100):
            gossiped = (gossip_item("a", number, statement(f"fake{number}")),)
            message = Gossip(sender=sender("a"), number=number, gossip_items=gossiped)
            driver.on_published(wire.pack(message, cluster=TAG))
    assert len(journal.recent(1000)) == 10
    assert len(caplog.records) == 11
    assert len(driver.node.cluster.statements()) == 101


def test_a_machine_that_slept_acts_on_nothing_before_others_were_heard(driver, clock, journal):
    eventually(driver.is_unfenced)
    clock._wall_s += STALL_S - 0.1  # a clock that is set right
    assert driver.is_unfenced()
    clock._wall_s += 3600.0
    assert not driver.is_unfenced()
    assert [each.reason for each in journal.recent(9) if each.kind == "branch.stalled"] == [
        "this machine slept for 3600 s, or its clock was set ahead"
    ]


def test_what_was_written_by_a_wrong_clock_is_announced_anew_once_it_is_right(driver, clock, links):
    records, days_s = driver._records, 40 * 24 * 3600.0
    right_ms = int(clock.wall() * 1000)

    def write(name):
        records.commit([replace(known.app(name), stamp=records.next_stamp())], 1.0)

    def mend(clock_ms):
        beat = Heartbeat(sender=sender("a"), head=0, digest=0, lag_ms=0, wall_ms=clock_ms)
        driver.on_published(wire.pack(beat, cluster=TAG))
        driver._stamp_anew()

    _hear(driver, hello("a"))  # a branch that knows no other one sends no gossip
    write("before")
    clock._wall_s += days_s
    write("wrong")
    mend(right_ms)
    assert records.is_stamped_ahead() is False, "as this clock has it"
    assert records.app("wrong").stamp.time_ms > right_ms + 1000 * days_s - 1
    clock._wall_s -= days_s
    write("after")
    assert records.is_stamped_ahead()
    del links.gossip_items[:]
    mend(right_ms)
    clock.advance(1.0)
    eventually(lambda: {"after", "wrong"} <= set(links.gossip_items))
    assert not records.is_stamped_ahead()
    stamps = [records.app(name).stamp for name in ("before", "wrong", "after")]
    assert len(set(stamps)) == 3
    assert max(stamps) < records.next_stamp()
    assert records.next_stamp().time_ms <= right_ms + 60_000
    assert driver.node.cluster.app("wrong") == records.app("wrong")


def test_who_moves_an_instance_learns_why_it_did_not_come(driver):
    deleted = replace(known.instance("w1"), deleted=True)
    assert driver.take(deleted, timeout_s=5.0) == "it was deleted"


def test_there_is_room_for_all_that_the_rules_write_at_once():
    assert REHOMED_MAX + OwnershipPolicy().standby_max <= WRITES_MAX


@pytest.mark.parametrize("joins", [(), ("tcp://other:7700",)], ids=["nobody", "one"])
def test_a_branch_that_the_user_named_and_that_does_not_answer_is_reported(
    joins, driver, clock, caplog
):
    clock.advance(5.0)
    assert driver.wait_joined(10.0) == ""
    assert ("no other branch answers at tcp://other:7700" in caplog.text) == bool(joins)


@pytest.mark.parametrize(
    ("joins", "greeter", "is_reported"),
    [
        ((), None, False),
        (("tcp://first:7700",), None, True),
        (("tcp://first:7700",), "a", False),
        (("tcp://first:7700",), "me", False),
        (("tcp://first:7700", "tcp://second:7700"), "me", True),
    ],
)
def test_a_branch_has_not_joined_until_it_meets_another(joins, greeter, is_reported, driver):
    if greeter is not None:
        _hear(driver, hello(greeter))
    assert bool(driver.not_joined()) is is_reported


def test_a_branch_whose_heartbeats_do_not_arrive_is_unheard(driver, clock):
    for branch in ("a", "b"):
        _hear(driver, hello(branch))
    clock.advance(HEARTBEATS_MISSING_AFTER_S + 1)
    driver.on_published(wire.pack(beat("a"), cluster=TAG))
    assert driver.unheard() == ["b"]


def test_a_branch_before_0_7_is_refused_in_both_directions_and_stays_a_member(driver, links):
    _hear(driver, hello("a", version="0.6.0"))
    _hear(driver, _call(1, "vitals_here"))
    asked = driver.call("a", "vitals_here", encode({}), timeout_s=0.1)
    for answer in (asked, *links.answers):
        error = decode_error(answer.value)
        assert isinstance(error, OwnerUnreachable)
        assert error.detail == (
            "Upgrade or stop branch 'a': it runs Cyme 0.6.0, and branch 'me' works only with 0.7 "
            "or later."
        )
    assert len(links.answers) == 1
    assert driver.node.cluster.members["a"].present


@pytest.mark.parametrize(
    ("version", "method"), [("0.7.0", "vitals_here"), ("0.6.0", LocalWorkers.uptimes_here.__name__)]
)
def test_a_branch_of_0_7_and_the_search_for_an_earlier_worker_are_not_refused(
    driver, links, monkeypatch, version, method
):
    monkeypatch.setitem(CALLS, method, double(RemoteCall, writes=False, arguments={}, required=()))
    driver.serve(lambda *_, **__: None)
    _hear(driver, hello("a", version=version))
    _hear(driver, _call(1, method))
    [answer] = eventually(lambda: links.answers)
    assert answer.ok
