"""The actions that a node returns. Its driver performs them in the given order.

Laws:

* ``Write`` comes before every message that depends on it. The driver makes the record durable and
  calls ``Node.on_applied``; only then does the node publish the record.
* An action returns nothing. Its result reaches the node as a separate input.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from cyme.cluster.protocol.messages import Directed, Published
from cyme.models.records import Instance, Record

#: Identifies the connection of a received message, for a reply. It is opaque to the node.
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
    """Send a message back over the connection of a received message."""

    link: Link
    message: Directed


@dataclass(frozen=True, slots=True)
class Listen:
    """Listen to the PUB sockets at these endpoints, and to no others."""

    endpoints: frozenset[str]


@dataclass(frozen=True, slots=True)
class MergeRecords:
    """Store and apply records of other branches; ``Node.on_applied`` follows."""

    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Write:
    """Make a change of ownership durable and apply it; ``Node.on_applied`` follows.

    If the write fails, ``Node.on_not_written`` follows instead.
    """

    instance: Instance


@dataclass(frozen=True, slots=True)
class Examine:
    """Find out whether this branch may run an instance; ``Node.on_examined`` follows.

    The driver checks that this machine can run the worker, and asks through the broker whether the
    owner's worker is alive.
    """

    instance: Instance


@dataclass(frozen=True, slots=True)
class Prepare:
    """Run the worker of an instance that another branch owns; ``Node.on_standby`` follows.

    A worker that is already running is reused.
    """

    instance: Instance


@dataclass(frozen=True, slots=True)
class Abandon:
    """Stop a prepared worker, because the instance will not move here; ``why`` is the reason."""

    instance: Instance
    why: str = field(default="the move is no longer requested", compare=False)


@dataclass(frozen=True, slots=True)
class Settle:
    """A call of this branch has ended, with or without an answer.

    Attributes:
        value: The encoded result if ``ok``, else the encoded error. None if there was no answer.
        why: Why there was no answer, for the caller.
        in_doubt: Whether the call may have been performed although there was no answer.
    """

    call: str
    ok: bool
    value: bytes | None
    why: str = ""
    in_doubt: bool = False


@dataclass(frozen=True, slots=True)
class Perform:
    """Perform a call of another branch; ``Node.on_performed`` follows with the result.

    The caller stops waiting at ``deadline`` (monotonic seconds).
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
    """End the branch, because another branch has its id. The reason names both addresses."""

    reason: str


@dataclass(frozen=True, slots=True)
class Remember:
    """The known branches changed: save their ids, by address, for the next start."""

    branches: Mapping[str, str]
    gone: frozenset[str] = frozenset()  # those of them that the next life need not wait for


NodeAction = (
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
