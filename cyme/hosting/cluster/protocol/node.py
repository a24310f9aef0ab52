"""The state machine of one branch: each input returns the actions that follow from it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from random import Random

from msgspec import Struct, field

from cyme.hosting.cluster.protocol.actions import Link, NodeAction, Publish, ReportEvent, Settle
from cyme.hosting.cluster.protocol.calls import CallTable
from cyme.hosting.cluster.protocol.cluster_state import ClusterState
from cyme.hosting.cluster.protocol.exchange import ItemExchange
from cyme.hosting.cluster.protocol.fence import STALL_S
from cyme.hosting.cluster.protocol.gossip import GossipOutbox
from cyme.hosting.cluster.protocol.joining import Joining
from cyme.hosting.cluster.protocol.membership import LocalBranch
from cyme.hosting.cluster.protocol.messages import (
    Answer,
    Buckets,
    Call,
    Digest,
    Farewell,
    Gossip,
    Heartbeat,
    Items,
    Message,
    Summaries,
)
from cyme.hosting.cluster.protocol.ownership import Ownership
from cyme.hosting.cluster.protocol.ownership_policy import Availability, OwnershipPolicy
from cyme.hosting.cluster.protocol.peers import PeerTracker
from cyme.hosting.cluster.protocol.pings import Pings
from cyme.hosting.cluster.protocol.sync import Sync, SyncSchedule
from cyme.models.branches import BranchState
from cyme.models.member import Profile
from cyme.models.records import BranchId, Instance, Record
from cyme.models.records.sync_items import Item, joined, key_of
from cyme.models.status import InstanceStatus

#: Seconds between two ticks. Waking up costs an idle branch more than the work of a tick.
TICK_S = 0.25

#: The pause between two heartbeats, at random, in seconds.
HEARTBEAT_S = (0.9, 1.1)
#: A heartbeat goes up to this many seconds early, to fall on a whole second of the wall clock. One
#: wake-up then serves the heartbeats of all branches whose clocks agree.
HEARTBEAT_EARLY_S = 0.9

#: The factor by which the recorded lag decays in each ``TICK_S``.
LAG_KEPT = 0.75

#: If a tick is later than this, in seconds, the hub could not receive. The silence of other
#: branches then does not count against them.
LAG_S_MAX = 0.5


class NodeSettings(Struct, frozen=True, kw_only=True):
    """The settings that a node starts with.

    Attributes:
        boot: The number of this life of the branch, from 1. It is never reused.
        seed: The seed of all the node's random choices.
        joins: The endpoints that the user named. They are greeted indefinitely.
        is_alone: Whether the user expects no other branch, so that the start awaits no beacon.
        known: The branches that were known at the end of the last life, by their endpoints.
        gone: Those of them that were gone then.
        is_stale: Whether the branch was off for very long (``fence``).
        is_restored: Whether the records come from the backup of a cluster that is lost.
        size_of: Estimates the bytes that an item takes in a message.
    """

    branch: BranchId
    boot: int
    profile: Profile
    seed: int
    joins: tuple[str, ...] = ()
    is_alone: bool = False
    known: Mapping[str, str] = field(default_factory=dict)
    gone: frozenset[str] = frozenset()
    is_stale: bool = False
    is_restored: bool = False
    policy: OwnershipPolicy = field(default_factory=OwnershipPolicy)
    size_of: Callable[[Item], int] = lambda _item: 400


class Node:
    """One branch of the cluster.

    Every input takes the time in monotonic seconds, which must never decrease. It returns the
    actions to perform, in order.

    Attributes:
        cluster: The node's view of the cluster.
        ownership: Which instances come here, and which workers are kept for them.
        lag_s: The recent delay of the ticks. It decays within seconds.
    """

    def __init__(self, settings: NodeSettings, records: Iterable[Record]) -> None:
        me = LocalBranch(settings.branch, settings.boot, settings.profile)
        self._me = me
        self._actions: list[NodeAction] = []
        self._random = Random(settings.seed)  # noqa: S311 - not used for secrets
        self.cluster = ClusterState(
            me,
            records,
            fenced=bool(settings.known),
            stale_s=settings.policy.stale_s if settings.is_stale else 0.0,
            is_restored=settings.is_restored,
        )
        self._joining = Joining(
            settings.joins, settings.known, gone=settings.gone, is_alone=settings.is_alone
        )
        self._pings = Pings(me)
        self._calls = CallTable(me)
        self._outbox = GossipOutbox(me, settings.size_of)
        sync = Sync(me, self.cluster.table, settings.size_of)
        self._syncs = SyncSchedule(sync, self.cluster, pings=self._pings, random=self._random)
        self._peers = PeerTracker(
            self.cluster,
            policy=settings.policy,
            joining=self._joining,
            pings=self._pings,
            outbox=self._outbox,
            syncs=self._syncs,
            calls=self._calls,
            random=self._random,
            actions=self._actions,
        )
        self._exchange = ItemExchange(
            self.cluster,
            syncs=self._syncs,
            outbox=self._outbox,
            peers=self._peers,
            actions=self._actions,
        )
        self.ownership = Ownership(settings.policy, self.cluster)
        self.lag_s = 0.0
        self._ticked_at: float | None = None
        self._next_heartbeat = 0.0

    @property
    def joined(self) -> bool:
        """Whether the start is over: the branch was admitted, or no branch answered in time."""
        return self._joining.joined

    def remembered(self) -> list[BranchId]:
        """Return the branches of the last life that have neither appeared nor been deleted."""
        return sorted({BranchId(each) for each in self._joining.known.values() if each})

    # --- time -----------------------------------------------------------------------------------

    def start(self, now: float) -> list[NodeAction]:
        self._ticked_at = self._next_heartbeat = now
        self.cluster.fence.start(now)
        if self.cluster.fence.is_stale and self._expected():
            reason = "this branch was off for over a week, and waits longer for the other branches"
            self._actions.append(ReportEvent("branch.stale", reason))
        self._syncs.start(now)
        self._peers.start(now)
        return self._done(now)

    def on_tick(self, now: float, *, is_whole_second: bool = False) -> list[NodeAction]:
        """Do the work that is due. After a stall, pass in the waiting messages first."""
        self._check_lateness(now)
        self._peers.on_tick(now)
        self._exchange.merges.expire(now)
        if self.joined:
            self._actions += self._syncs.on_tick(now)
        merging = bool(self._exchange.merges)
        others = bool(self.cluster.members.present())
        expected = self._expected() if self.cluster.fence.is_stale else ()
        if self.cluster.fence.comes_down(now, merging=merging, others=others, expected=expected):
            reason = "this branch knows which instances it owns, and supervises them"
            self._actions.append(ReportEvent("branch.acts", reason))
        early_s = HEARTBEAT_EARLY_S if is_whole_second else 0.0
        if now + early_s >= self._next_heartbeat and self._me.state is not BranchState.LEFT:
            self._next_heartbeat = now + self._random.uniform(*HEARTBEAT_S)
            self._actions.append(Publish(self._heartbeat()))
        self._actions += self._calls.on_tick(now)
        if self.joined:
            self._actions += self.ownership.on_tick(now)
        return self._done(now)

    def _expected(self) -> set[str]:
        return self._joining.awaited() | {it.id for it in self.cluster.members if not it.is_gone}

    def on_slept(self, now: float, slept_s: float) -> list[NodeAction]:
        """Handle a sleep of the machine, which the monotonic clock does not count."""
        self._raise_fence(
            now, f"this machine slept for {slept_s:.0f} s, or its clock was set ahead"
        )
        return self._done(now)

    def _heartbeat(self) -> Heartbeat:
        return Heartbeat(
            sender=self._me.sender,
            head=self._outbox.head,
            digest=self.cluster.table.digest,
            lag_ms=int(self.lag_s * 1000),
            newer_digest=self.cluster.table.newer_digest,
            release_digest=self.cluster.table.release_digest,
            extra_digest=self.cluster.table.extra_digest,
        )

    def _check_lateness(self, now: float) -> None:
        since_s = TICK_S if self._ticked_at is None else now - self._ticked_at
        late_s = since_s - TICK_S
        self._ticked_at = now
        self.lag_s = max(late_s, self.lag_s * LAG_KEPT ** (since_s / TICK_S))
        if late_s <= LAG_S_MAX:
            return
        self._peers.forgive(now, late_s)
        if late_s >= STALL_S:
            self._raise_fence(now, f"this branch was unresponsive for {late_s:.1f} s")

    def _raise_fence(self, now: float, reason: str) -> None:
        self.cluster.fence.raise_(now)
        self._actions.append(ReportEvent("branch.stalled", reason))

    def _check_stall(self, now: float) -> None:
        """Raise the fence after a stall, because pending work may end before the next tick."""
        if self._ticked_at is not None and now - self._ticked_at - TICK_S >= STALL_S:
            self._check_lateness(now)

    # --- messages -------------------------------------------------------------------------------

    def on_message(self, now: float, link: Link | None, message: Message) -> list[NodeAction]:
        """Handle a message; ``link`` leads back to its sender, and is None if it was published."""
        if isinstance(message, Farewell) and link is not None:
            self._peers.on_farewell(now, link, message)  # it is no sign of life
        elif message.sender.branch != self._me.id:
            self.cluster.fence.heard()
            self._peers.heard(now, link, message)
            self._receive(now, link, message)
        elif link is not None:
            self._peers.identity.on_message(now, link, message)
        return self._done(now)

    def on_found(self, now: float, endpoint: str) -> list[NodeAction]:
        self._peers.on_found(endpoint)
        return self._done(now)

    def _receive(self, now: float, link: Link | None, message: Message) -> None:
        match message:
            case Heartbeat() | Gossip():
                self._exchange.on_published(now, message)
            case _ if link is None:
                pass  # only heartbeats and gossip are published
            case Call():
                self._actions += self._calls.on_call(now, link, message)
            case Answer():
                self._actions += self._calls.on_answer(message)
            case Digest() | Buckets() | Summaries() | Items():
                self._exchange.on_message(now, link, message)
            case _:
                self._peers.on_message(now, link, message)

    # --- records --------------------------------------------------------------------------------

    def on_applied(self, now: float, records: Sequence[Record], *, here: bool) -> list[NodeAction]:
        """Handle records that were stored and applied; ``here`` means this branch wrote them."""
        for record in records:
            before = self.cluster.table.get(key_of(record))
            after = joined(before, record)
            self._exchange.merges.applied(after)
            if after is before:
                continue
            self.cluster.put(now, after)
            if here and not self.cluster.members.is_empty:  # a branch that joins syncs
                self._outbox.enqueue(record)
            if isinstance(after, Instance):
                self._on_instance(now, before if isinstance(before, Instance) else None, after)
        return self._done(now)

    def _on_instance(self, now: float, before: Instance | None, after: Instance) -> None:
        self._exchange.statuses.on_applied(before, after)
        self._actions += self.ownership.on_applied(now, before, after)
        lost = before is not None and before.owner == self._me.id != after.owner
        if lost and not self.ownership.keeps(after.name):
            self._exchange.statuses.forget(after.name)

    def on_not_merged(self, records: Iterable[Record]) -> None:
        for record in records:
            self._exchange.merges.drop(key_of(record))

    def on_forgotten(self, records: Iterable[Record]) -> None:
        """Handle the removal of expired tombstones."""
        for record in records:
            self.cluster.forget(record)

    def on_status(self, now: float, instance: str, status: InstanceStatus) -> list[NodeAction]:
        self._exchange.statuses.on_status(instance, status)
        return self._done(now)

    # --- ownership ------------------------------------------------------------------------------

    def on_not_written(self, now: float, instance: Instance) -> list[NodeAction]:
        self._actions += self.ownership.on_not_written(now, instance)
        return self._done(now)

    def on_examined(
        self, now: float, instance: Instance, verdict: Availability, why: str = ""
    ) -> list[NodeAction]:
        self._check_stall(now)
        self._actions += self.ownership.on_examined(now, instance, verdict, why)
        return self._done(now)

    def on_standby(
        self, now: float, instance: Instance, *, running: bool, why: str = ""
    ) -> list[NodeAction]:
        self._check_stall(now)
        self._actions += self.ownership.on_standby(now, instance, running=running, why=why)
        return self._done(now)

    def take(self, now: float, instance: Instance) -> list[NodeAction]:
        """Begin to move an instance here, at the request of its living owner."""
        self._check_stall(now)
        self._actions += self.ownership.take(now, instance)
        return self._done(now)

    # --- calls ----------------------------------------------------------------------------------

    def call(
        self,
        now: float,
        *,
        call: str,
        target: BranchId,
        method: str,
        arguments: bytes,
        timeout_s: float,
    ) -> list[NodeAction]:
        """Ask another branch to perform a call; exactly one ``Settle`` follows by the deadline."""
        member = self.cluster.members.get(target)
        if member is None or not member.present:
            state = "not known" if member is None else member.state.value
            why = f"branch {target!r} is {state}"
            self._actions.append(Settle(call, ok=False, value=None, why=why))
        else:
            self._actions += self._calls.call(
                now,
                member.statement,
                call=call,
                method=method,
                arguments=arguments,
                timeout_s=timeout_s,
            )
        return self._done(now)

    def on_performed(
        self, now: float, call: str, *, ok: bool, value: bytes, reads: bool = False
    ) -> list[NodeAction]:
        self._actions += self._calls.on_performed(now, call, ok=ok, value=value, reads=reads)
        return self._done(now)

    # --- this branch's state, and the deletion of others ----------------------------------------

    def change_profile(self, now: float, profile: Profile) -> list[NodeAction]:
        """Announce a new profile of this branch. The endpoints and the nonce must not change."""
        self._me.profile = profile
        self._peers.identity.announce_change()
        return self._done(now)

    def leave(self, now: float) -> list[NodeAction]:
        """Announce that this branch is about to stop. Its workers stay, and it is expected back."""
        self._me.state = BranchState.LEAVING
        self._peers.identity.announce_change()
        return self._done(now)

    def left(self, now: float, *, has_stopped_workers: bool = False) -> list[NodeAction]:
        """Announce that this branch has stopped, and flush all gossip.

        The messages are sent three times, because no branch can sync with this one afterwards.
        """
        self._me.state = BranchState.LEFT
        self._me.has_stopped_workers = has_stopped_workers
        self._peers.identity.announce_change()
        last: list[NodeAction] = []
        while self._outbox.waits:
            last.append(Publish(self._outbox.flush(now)))
        self._actions += last * 3
        return self._done(now)

    def delete_branch(self, now: float, branch: str) -> list[NodeAction]:
        """Declare that an absent branch is permanently gone; a present branch is not affected."""
        self._peers.delete(now, branch)
        return self._done(now)

    # --- the end of every input -----------------------------------------------------------------

    def _done(self, now: float) -> list[NodeAction]:
        """Return the actions of an input, with those that follow from what it changed."""
        self._actions += self._exchange.merges.begin()
        self._peers.follow_changes(now)
        while self._outbox.due(now):
            self._actions.append(Publish(self._outbox.flush(now)))
        actions = list(self._actions)
        self._actions.clear()
        return actions
