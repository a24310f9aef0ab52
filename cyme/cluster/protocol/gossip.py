"""Gossip: the items that wait to be published.

A branch publishes its own items at once while there are few, and the rest every ``FLUSH_S``. A
branch that sees an item for the first time passes it on, once. Gossip can be lost, for example when
a subscriber stalls. The digests in the heartbeats reveal that (``exchange``).
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable

from cyme.cluster.protocol.membership import LocalBranch
from cyme.cluster.protocol.messages import GOSSIP_ITEMS_MAX, Gossip, GossipItem
from cyme.models.sync_items import Item, Key, key_of

FLUSH_S = 0.1

#: Messages with what this branch says itself may go out at once, counted once for each receiver: so
#: many, and so many more each second. In a large cluster they wait for company, and so does what is
#: passed on, as everyone passes on what everyone says.
AT_ONCE_MAX = 40
AT_ONCE_PER_S = 80.0

#: Estimated bytes of one message at most.
MESSAGE_BYTES_MAX = 64 * 1024

#: Items of this branch, and of others, that wait to go out. What is too much is left to sync.
WAITING_MAX = 10_000

#: The same by estimated bytes of gossip of others, which others may make large.
WAITING_BYTES_MAX = 4 * 1024 * 1024


class GossipOutbox:
    """What this branch tells; ``size_of`` estimates the bytes that an item takes in a message.

    Attributes:
        head: The number of the latest message.
        receivers: To how many others a message goes.
    """

    def __init__(self, me: LocalBranch, size_of: Callable[[Item], int]) -> None:
        self._me = me
        self._size_of = size_of
        self._told = 0
        self._own: OrderedDict[Key, Item] = OrderedDict()
        self._passed_on: deque[tuple[GossipItem, int]] = deque()
        self._passed_on_bytes = 0
        self._flushed_at = 0.0
        self._at_once = float(AT_ONCE_MAX)  # how many may go out at once, as of the last message
        self.head = 0
        self.receivers = 1

    def tell(self, item: Item) -> None:
        """Tell an item of this branch; it replaces an older one of its key that still waits."""
        key = key_of(item)
        if key in self._own or len(self._own) < WAITING_MAX:
            self._own[key] = item

    def pass_on(self, gossip_item: GossipItem) -> None:
        """Pass an item of gossip of another branch on; where too many wait, the oldest is not."""
        size = self._size_of(gossip_item.item)
        self._passed_on.append((gossip_item, size))
        self._passed_on_bytes += size
        while len(self._passed_on) > WAITING_MAX or self._passed_on_bytes > WAITING_BYTES_MAX:
            self._next_passed_on()

    @property
    def waits(self) -> bool:
        return bool(self._own or self._passed_on)

    def due(self, now: float) -> bool:
        if self._own and self._may_go_at_once(now) >= self.receivers:
            return True
        return self.waits and now >= self._flushed_at + FLUSH_S

    def _may_go_at_once(self, now: float) -> float:
        return min(AT_ONCE_MAX, self._at_once + (now - self._flushed_at) * AT_ONCE_PER_S)

    def flush(self, now: float) -> Gossip:
        """Return the next message; what does not fit in it waits for the one after."""
        self._at_once = max(0.0, self._may_go_at_once(now) - self.receivers)
        self._flushed_at = now
        self.head += 1
        return Gossip(sender=self._me.sender, number=self.head, gossip_items=tuple(self._take()))

    def _take(self) -> list[GossipItem]:
        """Take what fits into a message, in turn of others and of one's own.

        So a flood of others holds up nothing that this branch tells.
        """
        taken: list[GossipItem] = []
        size = 0
        while len(taken) < GOSSIP_ITEMS_MAX and self.waits:
            is_turn_of_others = not self._own or len(taken) % 2 == 0
            passes_on = bool(self._passed_on) and is_turn_of_others
            gossip_item, more = self._passed_on[0] if passes_on else self._next_own()
            if taken and size + more > MESSAGE_BYTES_MAX:
                break
            if passes_on:
                self._next_passed_on()
            else:
                self._own.popitem(last=False)
                self._told += 1
            taken.append(gossip_item)
            size += more
        return taken

    def _next_passed_on(self) -> None:
        _, size = self._passed_on.popleft()
        self._passed_on_bytes -= size

    def _next_own(self) -> tuple[GossipItem, int]:
        item = next(iter(self._own.values()))
        return GossipItem(self._me.id, self._me.boot, self._told + 1, item), self._size_of(item)
