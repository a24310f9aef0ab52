"""The messages between branches, each a frozen value.

``Heartbeat`` and ``Gossip`` are published to all listeners; the others are sent to one branch.
Every message begins with its ``Sender``. The decoder checks the numbers
(``cyme.cluster.codec.wire``), and the receiver checks their meaning.
"""

from __future__ import annotations

from cyme.lazy_dataclasses import dataclass
from cyme.models.member import Profile, Statement
from cyme.models.records import BranchId
from cyme.models.sync_items import Item, Key

#: Gossip items in one message at most.
GOSSIP_ITEMS_MAX = 200

#: Items or summaries of items in one message at most.
ITEMS_MAX = 200
SUMMARIES_MAX = 5_000

#: Branches that one answer tells of at most.
STATEMENTS_MAX = 2_000


@dataclass(frozen=True, slots=True)
class Sender:
    """Who sends a message, in which of its lives, and what that has come to."""

    branch: BranchId
    boot: int
    incarnation: int


@dataclass(frozen=True, slots=True)
class GossipItem:
    """An item on its way through the cluster.

    ``(origin, boot, number)`` names it, so that everybody passes it on once.
    """

    origin: BranchId
    boot: int
    number: int
    item: Item


@dataclass(frozen=True, slots=True, kw_only=True)
class Heartbeat:
    """The sender is alive.

    Attributes:
        head: The number of its latest ``Gossip`` message, 0 before the first.
        digest: Of all that it knows, 64 bits.
        lag_ms: By how much its hub was late lately.
        wall_ms: The time of its clock, milliseconds since 1970 UTC; 0 from older branches.
        newer_digest: As in ``Digest``.
        release_digest: As in ``Digest``.
    """

    sender: Sender
    head: int
    digest: int
    lag_ms: int
    wall_ms: int = 0
    newer_digest: int | None = None
    release_digest: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Gossip:
    """What the sender tells itself, and what it passes on.

    ``number`` counts its messages of this kind, from 1; older branches ask for what they missed.
    """

    sender: Sender
    number: int
    gossip_items: tuple[GossipItem, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Hello:
    """The sender is new, or back, and wants to know who is there.

    ``checked``: it made sure that no other branch of its id is alive.
    """

    sender: Sender
    profile: Profile
    checked: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Welcome:
    """The answer to ``Hello``: who is there, the sender among them.

    Unless the newcomer is admitted, the statements tell of the branch of its own id that it has to
    make sure of first.
    """

    sender: Sender
    admitted: bool
    statements: tuple[Statement, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Ping:
    """Asks the target whether it is there, and tells what is held of it, so that it can refute.

    The number comes back with the answer. Another branch at the same address does not answer.
    """

    sender: Sender
    number: int
    target: BranchId
    about: Statement | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Pong:
    """The target of a ping is there, as it says itself in ``about``; others may pass that on."""

    sender: Sender
    number: int
    about: Statement


@dataclass(frozen=True, slots=True, kw_only=True)
class PingRequest:
    """Asks to ping a branch that does not answer the sender."""

    sender: Sender
    number: int
    about: Statement


@dataclass(frozen=True, slots=True, kw_only=True)
class Missed:
    """The sender, an older branch, lacks ``Gossip`` messages from ``first`` to ``last``."""

    sender: Sender
    first: int
    last: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Digest:
    """The digest of all that the sender knows; a branch that knows otherwise answers ``Buckets``.

    ``ages_s`` tells how many seconds ago branches were heard of, ``newer_digest`` is that of the
    kinds of items that older branches do not know, None from such a branch. ``release_digest`` is
    the same for releases and policies.
    """

    sender: Sender
    digest: int
    ages_s: tuple[tuple[BranchId, float], ...] = ()
    newer_digest: int | None = None
    release_digest: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Buckets:
    """The digests of the sender's buckets; answered by ``Summaries`` of those that differ.

    ``newer_digests`` are those of the kinds of items that older branches do not know; these send
    none. ``release_digests`` are the same for releases and policies.
    """

    sender: Sender
    digests: tuple[int, ...]
    newer_digests: tuple[int, ...] = ()
    release_digests: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Summaries:
    """The key and the tag of every item; of the ``buckets`` that are named these are all."""

    sender: Sender
    buckets: tuple[int, ...]
    summaries: tuple[tuple[Key, int], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Items:
    """What the other lacks or has otherwise, and the keys of what the sender wants of it."""

    sender: Sender
    items: tuple[Item, ...]
    wanted: tuple[Key, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """Asks the target to perform something.

    Attributes:
        id: Names the call however often it is tried: 32 hexadecimal digits.
        arguments: Encoded by ``cyme.cluster.codec.calls``.
        budget_s: How long the sender waits for the answer.
        hops: How often it was passed on; nowadays never.
        target_boot: The life of the target that is meant, 0 for any.
    """

    sender: Sender
    id: str
    method: str
    arguments: bytes
    budget_s: float
    hops: int
    target: BranchId
    target_boot: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """What the call of an id returned or, unless ``ok``, the error that it raised."""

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
    | Missed
    | Gossip
    | Digest
    | Buckets
    | Summaries
    | Items
    | Call
    | Answer
)
Message = Published | Directed
