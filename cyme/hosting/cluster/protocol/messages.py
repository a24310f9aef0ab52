"""The messages between branches, each a frozen value.

``Heartbeat`` and ``Gossip`` are published to all listeners; the others are sent to one branch.
Every message begins with its ``Sender``. The decoder checks the numbers
(``cyme.hosting.cluster.codec.wire``), and the receiver checks their meaning.
"""

from __future__ import annotations

from msgspec import Struct

from cyme.models.member import Profile, Statement
from cyme.models.records import BranchId
from cyme.models.records.sync_items import Item, Key

#: The most gossip items in one message.
GOSSIP_ITEMS_MAX = 200

#: The most items, and the most summaries of items, in one message.
ITEMS_MAX = 200
SUMMARIES_MAX = 5_000

#: The most branches that one message reports on.
STATEMENTS_MAX = 2_000


class Sender(Struct, frozen=True):
    """The branch that sends a message, with its life and incarnation."""

    branch: BranchId
    boot: int
    incarnation: int


class GossipItem(Struct, frozen=True):
    """An item on its way through the cluster.

    ``(origin, boot, number)`` identifies it, so that each branch passes it on only once.
    """

    origin: BranchId
    boot: int
    number: int
    item: Item


class Heartbeat(Struct, frozen=True, kw_only=True):
    """The sender is alive.

    Attributes:
        head: The number of its latest ``Gossip`` message, 0 before the first.
        digest: The 64-bit digest of its items.
        lag_ms: The recent delay of its event loop.
        wall_ms: The time of its clock, milliseconds since 1970 UTC. The driver sets it.
        newer_digest: As in ``Digest``.
        release_digest: As in ``Digest``.
        extra_digest: As in ``Digest``.
    """

    sender: Sender
    head: int
    digest: int
    lag_ms: int
    wall_ms: int = 0
    newer_digest: int | None = None
    release_digest: int | None = None
    extra_digest: int | None = None


class Gossip(Struct, frozen=True, kw_only=True):
    """The sender's own items, and the items that it passes on.

    ``number`` counts the sender's gossip messages from 1.
    """

    sender: Sender
    number: int
    gossip_items: tuple[GossipItem, ...]


class Hello(Struct, frozen=True, kw_only=True):
    """The sender is new or has returned, and asks to join.

    ``checked`` is true if it has verified that no other branch with its id is alive.
    """

    sender: Sender
    profile: Profile
    checked: bool


class Welcome(Struct, frozen=True, kw_only=True):
    """The answer to ``Hello``, with the sender's own statement.

    If the newcomer is not admitted, the statements instead describe another branch with its id. The
    newcomer must first check whether that branch is alive.
    """

    sender: Sender
    admitted: bool
    statements: tuple[Statement, ...]


class Ping(Struct, frozen=True, kw_only=True):
    """Asks whether the target is alive. ``about`` is a statement that the target may refute.

    The answer repeats ``number``. Another branch at the same address does not answer.
    """

    sender: Sender
    number: int
    target: BranchId
    about: Statement | None


class Pong(Struct, frozen=True, kw_only=True):
    """The answer to a ping. ``about`` is the target's own statement, which others may relay."""

    sender: Sender
    number: int
    about: Statement
    is_stale: bool = False  # whether the target's records may be very old (``fence``)


class PingRequest(Struct, frozen=True, kw_only=True):
    """Asks the receiver to ping a branch that does not answer the sender."""

    sender: Sender
    number: int
    about: Statement


class Farewell(Struct, frozen=True, kw_only=True):
    """The life of the sender with this nonce has ended, and now its workers have ended too.

    ``cyme-branch shutdown`` sends it in the name of the branch. A ``Pong`` confirms it.
    """

    sender: Sender
    nonce: str


class Digest(Struct, frozen=True, kw_only=True):
    """The digest of the sender's items. A branch with another digest answers with ``Buckets``.

    ``ages_s`` gives the seconds since each branch was last heard of. ``newer_digest`` covers the
    kinds of items that older branches do not know, and is None from such a branch.
    ``release_digest`` does the same for releases and policies, and ``extra_digest`` for the records
    with fields that Cyme 0.2 drops.
    """

    sender: Sender
    digest: int
    ages_s: tuple[tuple[BranchId, float], ...] = ()
    newer_digest: int | None = None
    release_digest: int | None = None
    extra_digest: int | None = None


class Buckets(Struct, frozen=True, kw_only=True):
    """The digests of the sender's buckets; answered by ``Summaries`` of those that differ.

    ``newer_digests`` cover the kinds of items that older branches do not know, and are empty from
    such a branch. ``release_digests`` do the same for releases and policies, and ``extra_digests``
    for the records with fields that Cyme 0.2 drops.
    """

    sender: Sender
    digests: tuple[int, ...]
    newer_digests: tuple[int, ...] = ()
    release_digests: tuple[int, ...] = ()
    extra_digests: tuple[int, ...] = ()


class Summaries(Struct, frozen=True, kw_only=True):
    """The keys and tags of items. The list is complete for the buckets named in ``buckets``."""

    sender: Sender
    buckets: tuple[int, ...]
    summaries: tuple[tuple[Key, int], ...]


class Items(Struct, frozen=True, kw_only=True):
    """Items that the receiver lacks or has in another version, and the keys to send in return."""

    sender: Sender
    items: tuple[Item, ...]
    wanted: tuple[Key, ...] = ()


class Call(Struct, frozen=True, kw_only=True):
    """Asks the target to perform a call.

    Attributes:
        id: 32 hexadecimal digits that identify the call across retries.
        arguments: Encoded by ``cyme.hosting.cluster.codec.calls``.
        budget_s: How long the sender waits for the answer.
        hops: How often the call was forwarded. This version always sends 0.
        target_boot: The life of the target that the call is for; 0 for any.
    """

    sender: Sender
    id: str
    method: str
    arguments: bytes
    budget_s: float
    hops: int
    target: BranchId
    target_boot: int


class Answer(Struct, frozen=True, kw_only=True):
    """The result of a call if ``ok``, else the error that it raised."""

    sender: Sender
    id: str
    ok: bool
    value: bytes


Published = Heartbeat | Gossip
Directed = (
    Hello
    | Welcome
    | Ping
    | Pong
    | PingRequest
    | Farewell
    | Gossip
    | Digest
    | Buckets
    | Summaries
    | Items
    | Call
    | Answer
)
Message = Published | Directed
