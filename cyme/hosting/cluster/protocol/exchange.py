"""Receives items from other branches: by gossip, and by sync if gossip missed some.

A heartbeat carries the digest of all that its sender knows. If that digest differs from this
branch's, and neither has changed since the previous heartbeat, gossip was lost and the two branches
sync.
"""

from __future__ import annotations

from cyme.hosting.cluster.protocol.actions import Link, MergeRecords, NodeAction, SendBack
from cyme.hosting.cluster.protocol.cluster_state import ClusterState
from cyme.hosting.cluster.protocol.gossip import GossipOutbox
from cyme.hosting.cluster.protocol.item_table import ItemTable, is_plausible
from cyme.hosting.cluster.protocol.messages import (
    ITEMS_MAX,
    Buckets,
    Digest,
    Gossip,
    GossipItem,
    Heartbeat,
    Items,
    Summaries,
)
from cyme.hosting.cluster.protocol.peers import PeerTracker
from cyme.hosting.cluster.protocol.sync import SyncSchedule
from cyme.models.latest import Latest
from cyme.models.member import Statement
from cyme.models.records import BranchId, Instance, Record
from cyme.models.records.sync_items import (
    PIDS_MAX,
    REASON_CHARS_MAX,
    Item,
    Key,
    StatusUpdate,
    joined,
    key_of,
)
from cyme.models.status import InstanceStatus
from cyme.values import replace

#: A branch that sent this many items at once may have more to send.
MANY_ITEMS = ITEMS_MAX // 2

#: The most gossip items that are remembered, so that each is passed on only once.
SEEN_MAX = 50_000

#: The most records of other branches that may be pending. Sync recovers the dropped ones.
MERGES_MAX = 20_000

#: A pending merge with no reported result is forgotten after this many seconds.
MERGE_S = 30.0

#: The most status updates that may wait for the record or the epoch they refer to.
EARLY_UPDATES_MAX = 1_000


class ItemExchange:
    """Dispatches received items, and appends the resulting messages to ``actions``.

    Attributes:
        merges: The records of other branches that are being written.
        statuses: The status updates of instances.
    """

    def __init__(
        self,
        cluster: ClusterState,
        *,
        syncs: SyncSchedule,
        outbox: GossipOutbox,
        peers: PeerTracker,
        actions: list[NodeAction],
    ) -> None:
        self._cluster = cluster
        self._me = cluster.local
        self._seen: Latest[tuple[BranchId, int, int], None] = Latest(SEEN_MAX)
        self._sync = syncs.sync
        self._syncs = syncs
        self._outbox = outbox
        self._peers = peers
        self._actions = actions
        self.merges = PendingMerges(cluster.table)
        self.statuses = StatusUpdates(cluster, outbox)

    def on_published(self, now: float, message: Heartbeat | Gossip) -> None:
        if isinstance(message, Heartbeat):
            self._compare(message)
            return
        for gossip_item in message.gossip_items:
            if (gossip_item.origin, gossip_item.boot) == (self._me.id, self._me.boot):
                continue
            if self._is_first_sight(gossip_item):
                self._cluster.members.heard_of(now, gossip_item.origin)
                if self._take(now, gossip_item.item):
                    self._outbox.pass_on(gossip_item)

    def _is_first_sight(self, gossip_item: GossipItem) -> bool:
        name = (gossip_item.origin, gossip_item.boot, gossip_item.number)
        if name in self._seen:
            return False
        self._seen[name] = None
        return True

    def _compare(self, heartbeat: Heartbeat) -> None:
        """Schedule a sync with a branch whose digests differ, once for each difference."""
        member = self._cluster.members.get(heartbeat.sender.branch)
        if member is None:
            return
        table = self._cluster.table
        theirs = heartbeat.digest, heartbeat.newer_digest, heartbeat.release_digest
        mine = table.digest, table.newer_digest, table.release_digest
        digests = *theirs, heartbeat.extra_digest, *mine, table.extra_digest
        if digests != member.digests:
            member.digests = digests
            member.compared = False
            if table.is_known_to(heartbeat):
                self._cluster.fence.saw_same_items()
        elif not (member.compared or table.is_known_to(heartbeat)):
            member.compared = True
            self._syncs.soon(member.id)

    def on_message(
        self, now: float, link: Link, message: Digest | Buckets | Summaries | Items
    ) -> None:
        match message:
            case Digest():
                for branch, age_s in message.ages_s:
                    self._cluster.members.heard_of(now - age_s, branch)
                self._actions += self._sync.on_digest(link, message)
            case Buckets():
                self._actions += self._syncs.on_buckets(now, link, message)
            case Summaries():
                self._send_items(now, self._sync.on_summaries(link, message))
            case _:
                items, answers = self._sync.on_items(link, message)
                self._send_items(now, answers)
                for item in items:
                    # Do not gossip synced items, because the other branches sync too. If every
                    # branch did, the traffic for a newcomer would be cubic in the members.
                    self._take(now, item)
                if len(items) >= MANY_ITEMS:
                    self._syncs.soon(message.sender.branch)

    def _send_items(self, now: float, answers: list[NodeAction]) -> None:
        with_age = self._cluster.members.with_age
        for answer in answers:
            assert isinstance(answer, SendBack)
            assert isinstance(answer.message, Items)
            items = (
                with_age(now, each) if isinstance(each, Statement) else each
                for each in answer.message.items
            )
            self._actions.append(SendBack(answer.link, replace(answer.message, items=tuple(items))))

    def _take(self, now: float, item: Item) -> bool:
        """Handle an item; return whether it is plausible, and so may be passed on."""
        if isinstance(item, Statement):
            return self._peers.take(now, item, gossiped=True)
        if not is_plausible(self._cluster.table.get(key_of(item)), item):
            return False
        if isinstance(item, StatusUpdate):
            self.statuses.take(item)
        else:
            self.merges.add(now, item)
        return True


class PendingMerges:
    """The records of other branches that are being written. Redundant records are skipped."""

    def __init__(self, table: ItemTable) -> None:
        self._table = table
        self._expected: dict[Key, tuple[float, Item]] = {}  # start time and expected item
        self._new: list[Record] = []

    def __len__(self) -> int:
        return len(self._expected)

    def add(self, now: float, record: Record) -> None:
        key = key_of(record)
        _, expected = self._expected.get(key, (now, self._table.get(key)))
        latest = joined(expected, record)
        if latest is not expected and len(self._expected) < MERGES_MAX:
            self._expected[key] = now, latest
            self._new.append(record)

    def begin(self) -> list[MergeRecords]:
        """Return the records that were added since the last call, in bounded batches."""
        new = self._new
        self._new = []
        return [
            MergeRecords(tuple(new[first : first + ITEMS_MAX]))
            for first in range(0, len(new), ITEMS_MAX)
        ]

    def applied(self, item: Item) -> None:
        """Note that an item is stored; its key stays pending if a newer version is expected."""
        _, expected = self._expected.get(key_of(item), (0.0, item))
        if joined(item, expected) is item:
            self.drop(key_of(item))

    def drop(self, key: Key) -> None:
        self._expected.pop(key, None)

    def expire(self, now: float) -> None:
        if self._expected:
            self._expected = {
                key: (since, item)
                for key, (since, item) in self._expected.items()
                if now < since + MERGE_S
            }


class StatusUpdates:
    """Keeps the status of local instances, and gossips it for those that this branch owns."""

    def __init__(self, cluster: ClusterState, outbox: GossipOutbox) -> None:
        self._cluster = cluster
        self._outbox = outbox
        self._statuses: dict[str, InstanceStatus] = {}
        self._early: Latest[str, StatusUpdate] = Latest(EARLY_UPDATES_MAX)
        self._seq = 0

    def on_status(self, name: str, status: InstanceStatus) -> None:
        record = self._cluster.instance(name)
        if record is not None and record.deleted:
            return  # other branches need not know that its worker ends
        self._statuses[name] = status
        if record is not None:
            self._announce(record)

    def on_applied(self, before: Instance | None, after: Instance) -> None:
        early = self._early.pop(after.name, None)
        if early is not None:
            self.take(early)
        if after.deleted:
            self.forget(after.name)
            self._cluster.table.drop(("news", after.name))
        elif before is None or (before.owner, before.epoch) != (after.owner, after.epoch):
            self._announce(after)

    def take(self, update: StatusUpdate) -> None:
        record = self._cluster.instance(update.instance)
        if record is None or (update.epoch > record.epoch and not record.deleted):
            self._keep_early(update)
        elif not record.deleted:
            current = self._cluster.table.get(key_of(update))
            if joined(current, update) is not current:
                self._cluster.table.put(update)

    def forget(self, name: str) -> None:
        """Forget the status of a stopping worker, because it does not apply to the next one."""
        self._statuses.pop(name, None)

    def _keep_early(self, update: StatusUpdate) -> None:
        """Set an update aside until its record arrives.

        It stays out of the item table, so updates for unknown instances cannot fill the table.
        """
        latest = joined(self._early.pop(update.instance, None), update)
        assert isinstance(latest, StatusUpdate)
        self._early[update.instance] = latest

    def _announce(self, record: Instance) -> None:
        status = self._statuses.get(record.name)
        if status is None or record.owner != self._cluster.me:
            return
        self._seq += 1
        update = StatusUpdate(
            instance=record.name,
            branch=self._cluster.me,
            epoch=record.epoch,
            boot=self._cluster.local.boot,
            seq=self._seq,
            state=status.state,
            reason=status.reason[:REASON_CHARS_MAX],
            pids=status.pids[:PIDS_MAX],
            restarts=status.restarts,
            crashes=status.crashes,
            since=status.since,
            change=status.change,
            is_blocked=status.is_blocked,
        )
        self._cluster.table.put(update)
        self._outbox.enqueue(update)
