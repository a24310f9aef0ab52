"""Streams task events to clients, with a rate limit and only while a client watches.

The client's branch long-polls the event leaders. While no client watches, the leaders only count
the events.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

import gevent
from gevent.event import Event as Signalled
from msgspec import Struct

from cyme.base.clock import Clock
from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.base.greenlets.rate_limit import RateLimit
from cyme.models.records import BranchId
from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.peers.peers import Peers
from cyme.peers.remote import remote
from cyme.store.journal.event import Event
from cyme.store.journal.feed import Feed
from cyme.store.journal.remote import Pullers
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.collecting.collector import Collecting
from cyme.watching.listing.filters import WorkerLocation

#: Maximum number of events that are passed on per second. Further events are counted and dropped.
PER_S_MAX: Final = 200

#: Number of events that are kept for the next poll.
KEPT_MAX: Final = 1_000

#: Events are passed on for this many seconds after a poll.
SUBSCRIPTION_LIFE_S: Final = 5.0

#: Events that arrive within this many seconds go into one reply.
FEED_BATCH_WINDOW_S: Final = 0.1

#: Seconds between two checks of whether a client still watches and which branches lead. There are
#: no checks while no client watches.
WATCHER_POLL_S: Final = 0.25

#: Seconds that a call waits for events at a leader, and the extra seconds for its reply.
FEED_LONG_POLL_S: Final = 5.0
FEED_REPLY_MARGIN_S: Final = 3.0

#: Maximum number of leaders that are polled at a time.
PULLED_MAX: Final = 64

#: A position in the events of one branch: the number of events before it. The second item is always
#: 0; earlier versions put the number of dropped events there.
Cursor = tuple[int, int]

_WORDS: Final = {
    TaskEventKind.SENT: "was sent",
    TaskEventKind.RECEIVED: "was received",
    TaskEventKind.PARKED: "waits for a limit",
    TaskEventKind.STARTED: "was started",
    TaskEventKind.SUCCEEDED: "succeeded",
    TaskEventKind.FAILED: "failed",
    TaskEventKind.RETRIED: "is retried",
    TaskEventKind.REVOKED: "was revoked",
    TaskEventKind.REJECTED: "was rejected",
    TaskEventKind.LOST: "was lost: its worker ended while it ran",
    TaskEventKind.REQUEUED: "is delivered again because its worker ended",
    TaskEventKind.UNKNOWN: "has ended, and its outcome is unknown",
}


class TaskPage(Struct, frozen=True, kw_only=True):
    """The task events after a cursor.

    Attributes:
        left_out: How many events after the requested cursor were dropped, because of the rate limit
            or because the caller came too late.
    """

    events: tuple[Event, ...]
    cursor: Cursor
    left_out: int = 0


class TaskFeed:
    """Keeps the latest task events while a caller polls for them.

    Args:
        branch_id: This branch. Events that belong to no instance are attributed to it.
    """

    def __init__(
        self, clock: Clock, locate: Callable[[str], WorkerLocation], branch_id: str
    ) -> None:
        self._clock = clock
        self._locate = locate
        self._branch_id = branch_id
        self._wanted_until: float | None = None
        self._seq = 0
        self._rate = RateLimit(PER_S_MAX, PER_S_MAX)
        self._kept: deque[Event] = deque(maxlen=KEPT_MAX)
        self._arrived = Signalled()

    @property
    def is_wanted(self) -> bool:
        if self._wanted_until is not None and self._clock.monotonic() >= self._wanted_until:
            self._wanted_until = None
        return self._wanted_until is not None

    def put(self, task: SeenTask, events: Sequence[TaskEvent]) -> None:
        """Pass events on if a client watches and the rate limit allows it."""
        if self._wanted_until is None or not self.is_wanted:  # the first test is cheaper
            return
        for event in events:
            self._seq += 1
            if self._rate.take(self._clock.monotonic()):
                self._kept.append(self._event_of(task, event))
                self._arrived.set()

    def page(self, after: Cursor | None, *, wait_s: float) -> TaskPage:
        """Return the events after a cursor, waiting up to ``wait_s`` seconds for the first.

        Args:
            after: The cursor. None starts at the present.
        """
        self._wanted_until = self._clock.monotonic() + wait_s + SUBSCRIPTION_LIFE_S
        # A cursor may be from before this branch restarted.
        seq = self._seq if after is None or after[0] > self._seq else after[0]
        if not self._kept or self._kept[-1].seq <= seq:
            self._arrived.clear()
            if self._arrived.wait(wait_s):
                gevent.sleep(FEED_BATCH_WINDOW_S)
        events = tuple(event for event in self._kept if event.seq > seq)
        left_out = self._seq - seq - len(events)
        return TaskPage(events=events, cursor=(self._seq, 0), left_out=left_out)

    def _event_of(self, task: SeenTask, event: TaskEvent) -> Event:
        where = self._locate(task.worker_id)
        data: dict[str, object] = {
            "uuid": task.uuid,
            "name": task.name,
            "queue": task.queue,
            "url": task.url,
            "worker": task.worker,
            "runtime_s": event.runtime_s,
            "exception": event.exception,
            "retries": task.retries,
        }
        subject = task.url or task.name or "a task"
        why = event.exception or event.returned
        because = f": {why}" if why else ""
        is_unsure = event.kind is TaskEventKind.REQUEUED and event.exception
        words = "may be delivered again" if is_unsure else _WORDS[event.kind]
        return Event(
            seq=self._seq,
            at=event.at,
            kind=f"task.{event.kind}",
            reason=f"{subject} {words}{because}",
            app=task.app or where.app,
            instance=where.instance,
            branch=where.branch or self._branch_id,
            data={name: value for name, value in data.items() if value not in (None, "", 0)},
        )


class TaskPulling(PeriodicTask):
    """Pulls task events from the event leaders into this branch's feed.

    Args:
        here: The events that this branch collects itself.
    """

    def __init__(self, collecting: Collecting, here: TaskFeed, peers: Peers, feed: Feed) -> None:
        super().__init__(
            self._poll,
            period_s=WATCHER_POLL_S,
            what="checking for clients that watch tasks",
            is_due=True,
        )
        self._collecting = collecting
        self._here = here
        self._peers = peers
        self._feed = feed
        self._pullers = Pullers(self._pull, "events of tasks")
        self._cursors: dict[BranchId, Cursor] = {}

    def stop(self, timeout_s: float) -> None:
        super().stop(timeout_s)
        self._pullers.stop(timeout_s)

    def _poll(self) -> None:
        if not self._pullers.branches:
            self._feed.wait_until_tasks_are_wanted()
        leaders = sorted(self._collecting.choice.leaders() if self._feed.wants_tasks else ())[
            :PULLED_MAX
        ]
        self._cursors = {each: at for each, at in self._cursors.items() if each in leaders}
        self._pullers.pull_from(set(leaders))

    @remote(writes=False)
    def task_events_here(
        self, after: tuple[int, int] | None, *, wait_s: float, timeout_s: float
    ) -> TaskPage:
        """Return the task events that this branch collected after a cursor; see ``TaskFeed``."""
        return self._here.page(after, wait_s=min(wait_s, timeout_s))

    def _pull(self, branch: BranchId) -> float:
        call = self.task_events_here
        after = self._cursors.get(branch)
        page = self._peers.ask(
            branch,
            call,
            after=after,
            wait_s=FEED_LONG_POLL_S,
            timeout_s=FEED_LONG_POLL_S + FEED_REPLY_MARGIN_S,
        )
        self._cursors[branch] = page.cursor
        self._feed.put_task_events(page.events, left_out=page.left_out)
        return 0.0
