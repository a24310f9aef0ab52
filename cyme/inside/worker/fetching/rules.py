"""Decides which requests a worker sends to get its messages. It does no I/O.

Each list of the worker is always in one of these states:

=============  =====================================================================================
ready          It may have a message. The worker sends a take as soon as it has room.
tracked        A take found it empty, and Redis will send a notification when it changes.
awaited        A wait blocks on it.
between waits  Its wait has just ended. It gets another wait, or it becomes ready.
=============  =====================================================================================

Only the answer of a take moves a list out of *ready*. Answers and notifications share one
connection, so they arrive in the order in which they happened.

``BRPOP`` waits on all lists at once, and leaves all of them with its first message. Several
requests do the same here, because they belong to one *turn*. The request that fills the worker's
last free slot ends the turn at Redis, and the other requests of that turn then take nothing.

A plain worker waits on all lists, so it wins every message of a list that this worker only tracks.
Beside one, a worker with more lists in use than waits therefore *pops* as the plain one does.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from math import inf
from typing import NamedTuple, Union

#: A worker waits on at most this many lists, because each needs a connection.
WAITS_MAX = 3
#: It stops waiting on a list that was not used for this many seconds, unless that is the last one.
UNUSED_LIST_S = 600.0

#: After this many messages in a row, the lists have a backlog. A take then gets one more message
#: for each such run, so a batch is always small beside the share of other workers.
BACKLOG_MESSAGES = 8

#: A worker without a free slot leaves a new message to idle workers for this many seconds.
BUSY_DELAY_S = 0.03
#: After another worker was faster, the next take waits this many seconds. That bounds the load on
#: Redis when many idle workers get the same notifications.
LOST_RACE_DELAY_S = 0.01

#: Workers reconnect at almost the same time, and the first would reserve all tasks that have
#: arrived meanwhile. So for this many seconds, it takes only tasks that it can start.
RECONNECTED_S = 0.25

#: With more lists in use than waits, workers stand in different lines, and a busy one could be
#: alone in one. So for this many seconds after such a message, a busy worker does not wait.
CROWDED_S = 60.0

#: After Redis has refused a wait, the worker relies on notifications for this many seconds.
REFUSED_WAIT_PAUSE_S = 10.0

#: A worker with too many lists in use sends at most this many probes in so many seconds.
PROBES_MAX = 40
PROBES_PERIOD_S = 60.0
#: If it finds one, it pops for this many seconds. Then it needs new evidence.
POPPING_S = 300.0


class Capacity(NamedTuple):
    """What a worker can do now.

    Attributes:
        room: The number of messages that its prefetch count allows.
        free_slots: The number of tasks that it could start at once.
        connections: Its connections for waits, in use or not.
    """

    room: int
    free_slots: int
    connections: int


class Take(NamedTuple):
    """Takes up to ``most`` messages from some lists, without blocking."""

    keys: frozenset[str]
    most: int
    turn: int
    ends_turn: bool


class Wait(NamedTuple):
    """Blocks until it gets one message of a list, in line with all other workers."""

    key: str
    turn: int
    ends_turn: bool


class EndTurn(NamedTuple):
    """Ends a turn in which no request has filled the worker."""

    turn: int


class Unblock(NamedTuple):
    """Ends a wait, so that the worker can go to the end of that line or of another."""

    key: str


class Probe(NamedTuple):
    """Asks whether a plain worker has just taken a message of this worker's queues."""


class Pop(NamedTuple):
    """Blocks on all lists at once. Its message has no record until the worker has read it."""

    keys: frozenset[str]


Request = Union[Take, Wait, EndTurn, Unblock, Probe, Pop]  # noqa: UP007 - Python 3.8


class Planner:
    """The state of one session's requests.

    Args:
        batch: The most messages of one take.
        can_block: Whether a task can keep the worker from reading its answers.

    Attributes:
        due_at: The time of a delayed take, at which the caller must call ``decide`` again.
        pops_until: The end of the time in which the worker pops. It outlasts a reconnect.
    """

    def __init__(self, *, batch: int, can_block: bool, pops_until: float = -inf) -> None:
        self._batch = batch
        self._can_block = can_block
        self._keys: frozenset[str] = frozenset()
        self._ready: set[str] = set()
        self._notified: set[str] = set()  # they are ready because a message has arrived
        self._left_by_line: set[str] = set()  # they are ready although their line was served
        self._between_waits: set[str] = set()
        self._used_at: dict[str, float] = {}  # the lists to wait on, the latest one last
        self._take: Take | None = None
        self._waits: dict[str, Wait] = {}
        self._unblocked: set[str] = set()
        self._turn = 0
        self._ended_turn = -1
        self._in_a_row = 0
        self._must_take = self._must_probe = self._has_pop = False
        self._probed_at = deque([-inf] * PROBES_MAX, maxlen=PROBES_MAX)
        self._ready_since = self.due_at = inf
        self._lost_at = self._refused_at = self._crowded_at = self._reserves_from = -inf
        self.pops_until = pops_until

    @property
    def wanted_connections(self) -> int:
        return len(self._used_at)

    @property
    def tracked(self) -> frozenset[str]:
        return self._keys.difference(self._ready, self._waits, self._between_waits)

    # Events

    def on_consuming(self, keys: Sequence[str]) -> None:
        """Follow a change of the worker's lists. The first is the likeliest to get a message."""
        self._keys = frozenset(keys)
        self._ready = set()
        self._notified = set()
        self._between_waits = set()
        self._used_at = {key: at for key, at in self._used_at.items() if key in self._keys}
        if keys and not self._used_at:
            self._used_at[keys[0]] = -inf
        self.on_untracked()

    def on_reconnected(self, now: float) -> None:
        self._reserves_from = now + RECONNECTED_S

    def on_untracked(self) -> None:
        """Note that any list may have changed without a notification."""
        self._ready |= self.tracked

    def on_changed(self, keys: Iterable[str]) -> None:
        changed = self._keys.intersection(keys).difference(self._waits, self._between_waits)
        self._ready |= changed
        self._notified |= changed

    def on_taken(self, sources: Sequence[str], empty: Collection[str], now: float) -> None:
        """Note the answer of a take: the list of each message, and those that are empty now."""
        take = self._take
        self._take = None
        assert take is not None
        is_waiting_in_vain = all(now - at > UNUSED_LIST_S for at in self._used_at.values())
        if is_waiting_in_vain and sources and sources[0] in self._keys:
            self._use(sources[0], now)
        if self._notified.intersection(sources).difference(self._used_at):
            self._crowded_at = now
        self._notified.difference_update(sources)
        for key in sorted(self._notified.intersection(empty)):  # another worker got its message
            if len({key, *self._used_at}) > WAITS_MAX:
                self._crowded_at = now
                self._must_probe = True
            self._use(key, now)
            self._lost_at = now
        self._ready.difference_update(empty)
        self._notified.difference_update(empty)
        self._left_by_line.difference_update(empty)
        self._in_a_row = self._in_a_row + len(sources) if sources and self._ready else 0
        if sources and take.ends_turn:
            self._turn = max(self._turn, take.turn + 1)

    def on_take_late(self) -> None:
        """Note that a wait ended the turn before the take arrived. Its answer is under way."""
        take = self._take
        self._take = None
        assert take is not None
        self._ended_turn = max(self._ended_turn, take.turn)

    def on_wait_late(self, key: str, now: float) -> None:
        """Note that a wait has passed its message on. Another one of that turn would do so too."""
        self._ended_turn = max(self._ended_turn, self._waits[key].turn)
        self.on_wait_ended(key, now)

    def on_wait_ended(
        self, key: str, now: float, *, has_message: bool = False, has_more: bool = False
    ) -> None:
        wait = self._waits.pop(key)
        self._unblocked.discard(key)
        if has_message and wait.ends_turn:
            self._turn = max(self._turn, wait.turn + 1)
        if key not in self._keys:
            return
        if has_message:
            self._use(key, now)
        if has_more:
            self._ready.add(key)
            self._left_by_line.add(key)
        else:
            self._between_waits.add(key)
        # Several lists may fill while a task blocks the worker. Only a take follows their order.
        self._must_take |= self._can_block and wait.turn < self._turn

    def on_wait_refused(self, key: str, now: float) -> None:
        self._refused_at = now
        self.on_wait_ended(key, now)

    def on_plain_worker(self, now: float) -> None:
        self.pops_until = now + POPPING_S
        self._used_at = dict(list(self._used_at.items())[-1:])  # one connection is enough

    def on_pop_ended(self) -> None:
        self._has_pop = False

    # Decisions

    def decide(self, capacity: Capacity, now: float) -> list[Request]:
        """Return the requests to send now. The caller asks after each event."""
        self.due_at = inf
        if self._has_pop:
            return []
        if now < self._reserves_from and capacity.free_slots < capacity.room:
            capacity = capacity._replace(room=capacity.free_slots)
            self.due_at = self._reserves_from
        if capacity.room and self._pops(capacity, now) and not self._waits and self._take is None:
            self._stop_waiting()
            self._has_pop = True
            return [Pop(self._keys)]
        may_wait = self._may_wait(capacity, now)
        requests: list[Request] = [*self._probe(now)] if self._must_probe else []
        if self._waits:
            requests += self._leave_lines(may_wait=may_wait)
        if not capacity.room or self._turn <= self._ended_turn:
            self._stop_waiting()
            return requests
        if self._delays_take(capacity, now) and not capacity.free_slots:
            return requests  # a wait would let later messages overtake the delayed one
        if may_wait and not self._in_a_row and not self._must_take:
            requests += self._start_waits(capacity, now)
        self._stop_waiting()
        if self._ready and self._take is None and not self._delays_take(capacity, now):
            requests.append(self._start_take(capacity))
        return requests

    def _pops(self, capacity: Capacity, now: float) -> bool:
        return now < self.pops_until and capacity.connections > 0 and bool(self._keys)

    def _may_wait(self, capacity: Capacity, now: float) -> bool:
        if not capacity.room or now < self.pops_until:
            return False
        if now - self._refused_at < REFUSED_WAIT_PAUSE_S:
            return False
        return capacity.free_slots > 0 or now - self._crowded_at >= CROWDED_S

    def _probe(self, now: float) -> Iterator[Probe]:
        self._must_probe = False
        if now - self._probed_at[0] > PROBES_PERIOD_S:
            self._probed_at.append(now)
            yield Probe()

    def _leave_lines(self, *, may_wait: bool) -> Iterator[EndTurn | Unblock]:
        current = [each.key for each in self._waits.values() if each.turn == self._turn]
        if current and not (may_wait and self._keys.issuperset(current)):
            yield EndTurn(self._turn)
            self._turn += 1
        for key, wait in self._waits.items():
            # With more lists in use than waits, each message would move a wait. Those run out.
            is_unused = key not in self._used_at and len(self._used_at) < WAITS_MAX
            if (wait.turn < self._turn or is_unused) and key not in self._unblocked:
                self._unblocked.add(key)
                yield Unblock(key)

    def _delays_take(self, capacity: Capacity, now: float) -> bool:
        """Return whether a take must wait, and set ``due_at`` if so."""
        if not self._ready or self._take is not None or self._in_a_row >= BACKLOG_MESSAGES:
            return False
        self._ready_since = min(self._ready_since, now)
        if capacity.free_slots:
            take_at = self._lost_at + LOST_RACE_DELAY_S
        elif self._ready <= self._left_by_line and self._may_wait(capacity, now):
            take_at = now  # a delay would leave the rest to busy plain workers
        else:
            take_at = self._ready_since + BUSY_DELAY_S
        self.due_at = take_at if now < take_at else inf
        return now < take_at

    def _start_waits(self, capacity: Capacity, now: float) -> Iterator[Wait]:
        taking = self._take.keys if self._take else ()
        self._forget_unused(now)
        for key in list(reversed(self._used_at))[: capacity.connections]:
            is_empty = key not in self._ready and key not in taking
            if is_empty and key not in self._waits and len(self._waits) < capacity.connections:
                self._between_waits.discard(key)
                self._waits[key] = Wait(key, self._turn, self._may_fill(capacity, 1))
                yield self._waits[key]

    def _stop_waiting(self) -> None:
        self._ready |= self._between_waits
        self._between_waits.clear()
        self._must_take = False

    def _start_take(self, capacity: Capacity) -> Take:
        share = 1 + self._in_a_row // BACKLOG_MESSAGES
        most = max(1, min(share, self._batch, capacity.room - len(self._waits)))
        self._take = Take(frozenset(self._ready), most, self._turn, self._may_fill(capacity, most))
        self._ready_since = inf
        return self._take

    def _may_fill(self, capacity: Capacity, count: int) -> bool:
        """Return whether so many messages may fill the worker, with those of its open requests."""
        expected = len(self._waits) + (self._take.most if self._take else 0)
        return expected + count >= min(capacity.room, capacity.free_slots)

    def _use(self, key: str, now: float) -> None:
        self._used_at.pop(key, None)
        self._used_at[key] = now
        self._forget_unused(now)

    def _forget_unused(self, now: float) -> None:
        for key in list(self._used_at)[:-1]:
            if len(self._used_at) > WAITS_MAX or now - self._used_at[key] > UNUSED_LIST_S:
                del self._used_at[key]
