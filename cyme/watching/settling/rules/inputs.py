"""All that a branch knows about the open tasks of a broker. Moments are seconds since 1970 UTC."""

from __future__ import annotations

from collections.abc import Collection, Container, Mapping, Sequence
from math import inf
from typing import NamedTuple

from msgspec import Struct, field

from cyme.models.inspection import WorkerAnswer
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.ledger.heard_workers import WorkerRecord


class QuietTask(NamedTuple):
    """A task, and when a worker last listed it in an answer."""

    task: SeenTask
    listed_at: float = -inf

    @property
    def seen_at(self) -> float:
        """Its last sign. A sender's event has only the time of its own clock."""
        return max(self.task.heard_at or self.task.at, self.listed_at)


class Supervised(NamedTuple):
    """What the supervisor of an instance knows about its processes.

    Attributes:
        since: The start of the oldest worker that does not list its tasks; None without one.
        listed: The tasks that its other workers list.
        pids: The last reported processes of its worker; empty if none were reported.
    """

    since: float | None
    listed: Container[str] = ()
    pids: Collection[int] = ()


class Signs(Struct, frozen=True, kw_only=True):
    """What is known without a question to the broker.

    Attributes:
        missed_at: The last time that events may have been missed.
        workers: What the events of workers show, by their ids.
        supervised: By node name, for the instances whose supervisor has answered.
        started: By the id of a worker, the tasks that it runs according to their events.
        released: The tasks that an earlier look has found ended without an event.
        delayed: The node names whose events wait in an outbox.
        connected: The node names of the workers that are known to run.
        connected_ids: The ids of those among them that no branch has started.
        shared: The node names that several workers have, so an answer may be from any of them.
        silent_names: The names of the tasks that have ended without an event before.
        filled: The queues that had messages at their last poll, or that could not be read.
        purged_at: When Cyme last purged each queue.
    """

    now: float
    missed_at: float = -inf
    workers: Mapping[str, WorkerRecord] = field(default_factory=dict)
    supervised: Mapping[str, Supervised] = field(default_factory=dict)
    started: Mapping[str, Sequence[SeenTask]] = field(default_factory=dict)
    released: Container[str] = ()
    delayed: Container[str] = ()
    connected: Container[str] = ()
    connected_ids: Container[str] = ()
    shared: Container[str] = ()
    silent_names: Container[str] = ()
    filled: Container[str] = ()
    purged_at: Mapping[str, float] = field(default_factory=dict)


class QueueContent(NamedTuple):
    """Whether a queue has no message, and how many consumers its broker counts; None if none."""

    is_empty: bool
    consumers: int | None = None


class Evidence(Struct, frozen=True, kw_only=True):
    """The signs, and the answers to the questions about some tasks.

    Attributes:
        is_broker_away: Whether the broker has failed, so that the silence of a worker is no sign.
        answers: By node name. A silent worker is missing.
        listed: The node name of a worker that lists a task, by the id of that task.
        queues_of: The queues of each node name that is known; empty if it has named none.
        queues: The queues that could be read.
        delivered: The tasks that the broker keeps for workers that have not acknowledged them. It
            is empty for a broker that keeps those only for open connections, and None if unread.
        has_delay_queues: Whether the broker may keep a task with an ETA outside of its queue.
        acks_late: By the id of a task, whether its worker acknowledges it only when it is done.
        limited: The names of the tasks that may wait in the line of a limit.
        cancelled: The ids that Cyme has cancelled.
        recent: The recent tasks, by their ids.
        child_at: By the id of a task, when the latest task that it has sent was heard.
        busy: The ids of the workers that were sending their last events in batches.
    """

    signs: Signs
    is_broker_away: bool = False
    answers: Mapping[str, WorkerAnswer] = field(default_factory=dict)
    listed: Mapping[str, str] = field(default_factory=dict)
    queues_of: Mapping[str, Collection[str]] = field(default_factory=dict)
    queues: Mapping[str, QueueContent] = field(default_factory=dict)
    delivered: Container[str] | None = None
    has_delay_queues: bool = False
    acks_late: Mapping[str, bool] = field(default_factory=dict)
    limited: Container[str] = ()
    cancelled: Container[str] = ()
    recent: Mapping[str, SeenTask] = field(default_factory=dict)
    child_at: Mapping[str, float] = field(default_factory=dict)
    busy: Container[str] = ()
