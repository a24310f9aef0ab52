"""The facts about a queue, and about the progress of its work."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct, field

from cyme.errors import FailureKind
from cyme.watching.diagnosis.rules.backlog import Backlog
from cyme.watching.diagnosis.rules.inputs.tasks import (
    TroubledTask,
)


class QueueFacts(Struct, frozen=True, kw_only=True):
    """A queue.

    Attributes:
        depth_before: The depth about a second earlier.
        depth_doubt: Why more messages than ``depth`` may wait; empty if the depth is complete.
        hidden: The messages that are taken or delayed; None where the broker does not count them.
        consumers: How many consumers the broker counts; None where it does not count them.
        done_lately: How many of its tasks its workers finished within the last minute.
        per_minute: Their throughput per minute, computed from those tasks.
        error: Why the broker does not report the queue; empty if it does.
        is_missing: Whether the reason is that the queue does not exist there yet.
        age_s: How long ago the broker reported these figures, in seconds.
        is_growing: Whether more messages have arrived than left for a while.
        consumed_at: Where else workers consume from a queue of that name: ``w1 on URL``.
        length_max: The ``x-max-length`` that it is declared with.
        rejects: Whether it rejects new messages at that length, and does not drop the oldest.
        ttl_s: The ``x-message-ttl`` that it is declared with, in seconds.
        workers_max: How many workers the scaler may run for it; None if it is not scaled.
        group: The queues of its group with commas, if that has a scaling policy of its own.
        has_temporary_bounds: Whether that policy, or else the app's, has bounds that end.
        release: The number of its app's release, while that is under way.
        sender: The app whose workers send to a queue that no app declares.
    """

    name: str
    app: str = ""
    depth: int | None = None
    depth_before: int | None = None
    hidden: int | None = None
    consumers: int | None = None
    oldest_s: float | None = None
    in_rate: float | None = None
    out_rate: float | None = None
    done_lately: int = 0
    per_minute: float = 0.0
    error: str = ""
    error_kind: FailureKind = FailureKind.UNKNOWN
    is_missing: bool = False
    is_paused: bool = False
    age_s: float = 0.0
    is_growing: bool = False
    consumed_at: tuple[str, ...] = ()
    length_max: int | None = None
    rejects: bool = False
    ttl_s: float | None = None
    workers_max: int | None = None
    group: str = ""
    release: int | None = None
    sender: str = ""
    depth_doubt: str = ""
    has_temporary_bounds: bool = False


class Pile(Struct, frozen=True, kw_only=True):
    """A steady rise of unfinished tasks: the most that there were ``ago_s`` ago, and lately."""

    before: int
    ago_s: float
    now: int


class Removal(Struct, frozen=True, kw_only=True):
    """Messages that left a queue between two polls of these ages, and reached no worker."""

    count: int
    earlier_s: float
    later_s: float


class SlotUse(Struct, frozen=True, kw_only=True):
    """How many runs some workers had within the last ``within_s``, and their seconds in slots."""

    within_s: float
    runs: int
    busy_s: float


class QueueProgress(Struct, frozen=True, kw_only=True):
    """The past of a queue's work; moments are seconds since 1970 UTC.

    Attributes:
        ended_at: When a run of one of its tasks last ended; None if no event shows that.
        reserved_at: When the oldest of the tasks that wait at its workers was received.
        interrupted: Its tasks that were running when their worker ended, the newest first.
        failed: Its tasks that were rejected, expired or failed since the last success, likewise.
        next_names: The names of the first tasks that wait in it; None if they were not read.
        pile: The rise of its waiting tasks; None if they do not rise steadily.
        empty_s: For how many seconds each poll has found the queue itself empty.
        unfallen_s: For how many seconds each poll has found messages in it, and never fewer.
        peak: The most tasks that were seen to wait at once in the last two minutes.
        is_announced: Whether their senders have reported all tasks that it delivered lately.
        unreported: Its tasks that were sent, and that no worker has reported; the newest first.
        use: That of its workers while its tasks have waited; None if events do not show it.
        removals: The times at which most of its messages were removed lately, the latest last.
        shares: By name, the part of the last minute's run time that its tasks took.
        moved_from: The earlier queue of each name that has lately begun to arrive in this one.
        batch_s: How long the burst that began its backlog takes in all; None if none still waits.
    """

    backlog: Backlog = field(default_factory=Backlog)
    ended_at: float | None = None
    reserved_at: float | None = None
    interrupted: tuple[TroubledTask, ...] = ()
    failed: tuple[TroubledTask, ...] = ()
    next_names: frozenset[str] | None = None
    pile: Pile | None = None
    empty_s: float = 0.0
    unfallen_s: float = 0.0
    peak: int = 0
    is_announced: bool = False
    unreported: tuple[TroubledTask, ...] = ()
    use: SlotUse | None = None
    removals: tuple[Removal, ...] = ()
    shares: Mapping[str, float] = field(default_factory=dict)
    moved_from: Mapping[str, str] = field(default_factory=dict)
    batch_s: float | None = None
