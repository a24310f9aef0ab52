"""A real node behind its driver: the order of its actions, and what use cases learn from it."""

from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event
from gevent.queue import Queue

from cyme.errors import (
    Conflict,
    DeadlineExceeded,
    OwnerUnreachable,
    StorageUnavailable,
    WorkerStartFailed,
)
from cyme.hosting.cluster.codec import wire
from cyme.hosting.cluster.codec.call_errors import encode_error
from cyme.hosting.cluster.driver import Driver
from cyme.hosting.cluster.interfaces import Links
from cyme.hosting.cluster.members import ClusterMembers
from cyme.hosting.cluster.protocol.actions import Listen, Write
from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.messages import Answer, Call
from cyme.hosting.cluster.protocol.node import NodeSettings
from cyme.models.status import InstanceState
from cyme.store.journal.log import Journal
from cyme.store.records import RecordStore
from cyme.values import replace
from tests.controller import house as _use_cases  # noqa: F401 - declares the remote calls
from tests.doubles import double, spy
from tests.rules.cluster import known
from tests.rules.cluster.nodes import (
    FAILED,
    calls_at,
    gossiped_items,
    hello,
    profile,
    sender,
    statement,
)
from tests.support import FakeClock, MemoryStore

TAG = wire.cluster_tag("test")


class Running:
    """The branch ``me``, which has met b1. In its last life it also knew b2 and b3."""

    def __init__(self):
        self.clock = FakeClock()
        self.store = MemoryStore()
        self.records = RecordStore(self.store, self.clock, "me")
        self.links = double(Links)
        #: The driver's pause between ticks ends when a test puts something here.
        self.wake_ups = Queue()
        last_life = {calls_at(each): each for each in ("b2", "b3")}
        self.driver = Driver(
            NodeSettings(branch="me", boot=1, profile=profile("me"), seed=1, known=last_life),
            cluster=TAG,
            links=self.links,
            records=self.records,
            journal=Journal(self.clock),
            clock=self.clock,
            remember=lambda _: None,
            on_halt=lambda _: None,
        )
        self.members = ClusterMembers(
            self.driver, name="test", records=self.records, clock=self.clock, keep_drained=print
        )

    def hear(self, message):
        self.driver.on_directed(b"link", wire.pack(message, cluster=TAG))

    def end_pause(self):
        self.wake_ups.put(None)
        gevent.idle()


@pytest.fixture
def me(monkeypatch):
    me = Running()
    paced = SimpleNamespace(
        sleep=lambda _seconds: me.wake_ups.get(), spawn=gevent.spawn, Timeout=gevent.Timeout
    )
    monkeypatch.setattr("cyme.hosting.cluster.driver.gevent", paced)
    me.driver.start()
    me.hear(hello("b1"))
    yield me
    me.driver.stop()


def test_an_action_that_another_one_causes_waits_for_all_earlier_ones(me):
    steps = []

    def listen(endpoints):
        steps.append(f"begin {min(endpoints)}")
        if "a" in endpoints:
            me.driver.do([Listen(frozenset("c"))])
        steps.append("end")

    me.links.listen = listen
    me.driver.do([Listen(frozenset("a")), Listen(frozenset("b"))])
    assert steps == ["begin a", "end", "begin b", "end", "begin c", "end"]


def test_a_write_runs_aside_and_the_node_gets_its_record_only_from_the_disk(me):
    disk = Event()
    me.store.before_write = lambda _records: disk.wait(30.0)
    me.driver.do([Write(known.instance("w1"))])
    gevent.idle()
    assert me.driver.node.cluster.instance("w1") is None
    disk.set()
    gevent.idle()
    assert me.driver.node.cluster.instance("w1") == known.instance("w1")


def test_the_node_learns_that_a_write_has_failed(me):
    me.store.failure = StorageUnavailable("The disk is gone.")
    not_written = spy(me.driver.node, "on_not_written")
    me.driver.do([Write(known.instance("w1"))])
    gevent.idle()
    not_written.assert_called_once_with(me.clock.monotonic(), known.instance("w1"))


def test_after_a_stall_the_sockets_get_a_turn_before_the_next_tick(me):
    tick = spy(me.driver.node, "on_tick")
    me.end_pause()
    assert tick.call_count == 1
    me.clock.advance(2 * STALL_S)
    me.end_pause()
    assert tick.call_count == 1
    me.end_pause()
    assert tick.call_count == 2


def test_a_failed_branch_is_absent_and_one_that_was_never_heard_of_is_unmet(me):
    me.hear(gossiped_items("b1", statement("b2", FAILED, by="b1")))
    assert (me.members.absent(), me.members.unmet()) == (["b2"], ["b3"])
    assert me.members.info("b2").accused_by == "b1"
    assert me.members.info("b3") is None


def test_an_instance_that_its_living_branch_has_not_reported_is_unknown(me):
    status, _ = me.members.status(known.instance("w1"))
    assert status.state is InstanceState.UNKNOWN
    assert status.reason == "its branch 'b1' has not reported it yet"


@pytest.mark.parametrize(
    ("branch", "timeout_s", "error", "words"),
    [
        ("b1", 0.0, DeadlineExceeded, "no time left"),
        ("b9", 5.0, OwnerUnreachable, "cannot be reached: branch 'b9' is not known"),
    ],
)
def test_a_call_that_cannot_be_made_says_why(me, branch, timeout_s, error, words):
    with pytest.raises(error, match=words):
        me.members.forward(branch, "vitals_here", {}, timeout_s=timeout_s)


def test_the_error_of_a_call_is_raised_on_the_calling_branch(me):
    def refuse(_endpoint, frames):
        call = wire.unpack(frames, cluster=TAG, published=False)
        if isinstance(call, Call):
            error = encode_error(Conflict("Not now."))
            me.hear(Answer(sender=sender("b1"), id=call.id, ok=False, value=error))

    me.links.send = refuse
    with pytest.raises(Conflict, match="Not now"):
        me.members.forward("b1", "vitals_here", {}, timeout_s=30.0)


def test_a_move_that_fails_is_an_error_with_its_reason(me):
    deleted = replace(known.instance("w1"), deleted=True)
    with pytest.raises(WorkerStartFailed, match=r"it was deleted\. The instance stays where it is"):
        me.members.take(deleted, timeout_s=30.0)
