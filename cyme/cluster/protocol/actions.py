"""The actions that a node returns. Its driver performs them in the given order.

Laws:

* ``Write`` comes before every message that depends on it. The driver makes the record durable and
  calls ``Node.on_applied``; only then does the node publish the record.
* An action returns nothing. Its result reaches the node as a separate input.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from cyme.cluster.protocol.messages import Directed, Published
from cyme.lazy_dataclasses import dataclass
from cyme.models.records import Instance, Record

#: Names the connection that a message came by, for an answer; means nothing to the node.
Link = bytes


@dataclass(frozen=True, slots=True)
class Publish:
    message: Published


@dataclass(frozen=True, slots=True)
class Send:
    endpoint: str
    message: Directed


@dataclass(frozen=True, slots=True)
class SendBack:
    """Send a message back by the connection that one came by."""

    link: Link
    message: Directed


@dataclass(frozen=True, slots=True)
class Listen:
    """Listen to the PUB sockets at these endpoints, and to no others."""

    endpoints: frozenset[str]


@dataclass(frozen=True, slots=True)
class MergeRecords:
    """Make records of others durable and apply them; ``Node.on_applied`` follows."""

    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Write:
    """Make a change of ownership durable and apply it; ``Node.on_applied`` follows.

    If it cannot be written ``Node.on_not_written`` follows.
    """

    instance: Instance


@dataclass(frozen=True, slots=True)
class Examine:
    """Find out whether this branch may run an instance; ``Node.on_examined`` follows.

    The broker is asked whether the owner's worker answers, and this machine whether it has what
    the worker needs.
    """

    instance: Instance


@dataclass(frozen=True, slots=True)
class Prepare:
    """Run the worker of an instance that another branch owns; ``Node.on_standby`` follows.

    A worker that runs already is taken over.
    """

    instance: Instance


@dataclass(frozen=True, slots=True)
class Abandon:
    """Stop a worker that was prepared; the instance is not going to be ours, and ``why`` not."""

    instance: Instance
    why: str = field(default="the move is no longer requested", compare=False)


@dataclass(frozen=True, slots=True)
class Settle:
    """A call of this branch came to an end: its answer, or why there is none.

    Attributes:
        value: What it returned, unless ``ok`` the error that it raised; None without an answer.
        why: Why nobody did, for the caller.
        in_doubt: Whether it may have been performed although nobody answered.
    """

    call: str
    ok: bool
    value: bytes | None
    why: str = ""
    in_doubt: bool = False


@dataclass(frozen=True, slots=True)
class Perform:
    """Another branch calls; ``Node.on_performed`` follows with what it came to.

    Nobody waits for that any more after the deadline (monotonic seconds).
    """

    call: str
    method: str
    arguments: bytes
    deadline: float


@dataclass(frozen=True, slots=True)
class ReportEvent:
    """An event for the journal: what happened to a branch or an instance, and why."""

    kind: str
    reason: str
    instance: str | None = None
    app: str | None = None
    data: Mapping[str, object] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Halt:
    """End the branch: another one of its id has its place. The reason names both addresses."""

    reason: str


@dataclass(frozen=True, slots=True)
class Remember:
    """The known branches changed: keep them for the next start, each by its address."""

    branches: Mapping[str, str]


Action = (
    Publish
    | Send
    | SendBack
    | Listen
    | MergeRecords
    | Write
    | Examine
    | Prepare
    | Abandon
    | Settle
    | Perform
    | ReportEvent
    | Halt
    | Remember
)
