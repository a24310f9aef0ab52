"""Parks a worker's refused messages, and calls waiting tasks back to their queues."""

from __future__ import annotations

import logging
import random
import time
from collections import defaultdict, deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from typing import Any

from cyme.inside.worker.limits.permits import NoSession, Permits
from cyme.inside.worker.limits.turns import Turns
from cyme.worker_protocol.limits import awaited
from cyme.worker_protocol.limits.definitions import Limit
from cyme.worker_protocol.limits.session import (
    UNDER_WAY_S_MAX,
    Call,
    NotParked,
    Outcome,
    Session,
    Waiter,
)

logger = logging.getLogger(__name__)

#: While tasks wait, the worker looks for room this often, and when a task ends. In seconds.
ROOM_POLL_S = 0.1
#: The worker looks for new lines this often, in seconds, and for at most this share of the time.
SURVEY_S = 0.5
SURVEY_SHARE = 0.05
#: It looks less often if it has seen no task and no line of a limit for a while. Both in seconds.
IDLE_SURVEY_PERIOD_S = 3.0
IDLE_AFTER_S = 10.0
#: One round of parking takes about this long at most, in seconds.
ROUND_S = 0.02
#: The broker confirms this many parked messages at a time.
BATCH = 20
#: Of the messages that cannot be parked, one round checks this many values among the oldest.
STUCK_VALUES_MAX = 10
STUCK_CHECKED_MAX = 1_000
#: A task that a release awaits returns to its queue if it cannot be parked for so many seconds.
RETURN_AFTER_S = 2.0
#: Refusals of the broker are logged at most this often, in seconds.
WARNING_S = 60.0


class Lines:
    """The event loop calls the methods that get ``limits``. Any thread may call the others.

    Attributes:
        refused: The messages that are not parked yet, the oldest first.
        stuck_since: Since when the broker has stored none of them; None if it does.
    """

    def __init__(self, permits: Permits) -> None:
        self._permits = permits
        self.refused: deque[Waiter] = deque()
        self.stuck_since: float | None = None
        self._refused_keys: set[tuple[str, str]] = set()
        self._in_doubt: set[Any] = set()  # the broker may still store these refused messages
        self._served: set[tuple[str, str]] = set()
        self._has_left = False
        #: What the last call found, by limit and queue, in the order of their turns.
        self._waiting: dict[tuple[str, str], Outcome] = {}
        self._poll_at = 0.0
        self._ended: deque[tuple[str, str]] = deque()
        self._calls: dict[str, tuple[Limit, Call, float]] = {}
        self._surveyed_until: dict[str, float] = {}
        self._used_at: dict[str, float] = {}  # by limit
        self._turns: dict[str, Turns] = defaultdict(Turns)  # by limit
        self._stood_back: set[str] = set()  # the limits without a call since then
        self._quiet_until = 0.0

    @property
    def is_busy(self) -> bool:
        return bool(self._waiting or self.refused)

    @property
    def wants_round(self) -> bool:
        """Whether a limit has got room, or a task waits only for a free worker."""
        return bool(self._ended) or Outcome.MORE in self._waiting.copy().values()

    def has_waiting(self, limit: Limit) -> bool:
        if not self.is_busy:
            return False
        stuck = self._refused_keys.copy() if self.stuck_since else ()
        return any(name == limit.name for name, _ in (*self._waiting.copy(), *stuck))

    def must_yield(self, waiter: Waiter) -> bool:
        """Return whether a task belongs behind others that wait."""
        name = waiter.limit.name
        self._used_at[name] = time.monotonic()
        if waiter.is_first:
            return False
        if self._turns[name].stands_back(time.monotonic()):
            return True
        if not self.is_busy:
            return False
        if (name, waiter.key) in self._refused_keys:
            return True
        waiting = self._waiting.get((name, waiter.queue.name))
        with suppress(NoSession), self._permits.session() as session:
            if waiting is not None:
                return session.must_yield(waiter, is_full=waiting is Outcome.FULL)
        return False

    def drops_original(self, message: Any, queue: str) -> bool:
        """Acknowledge a message that a dead worker had copied to a line; return whether it was."""
        has_copy = False
        if message.delivery_info.get("redelivered"):
            with suppress(NoSession), self._session() as session:
                has_copy = session.has_copy(message, queue)
        if has_copy:
            message.ack()
        return has_copy

    def refuse(self, waiter: Waiter) -> None:
        self._refused_keys.add((waiter.limit.name, waiter.key))
        self.refused.append(waiter)

    def ends_turn(self, limit: Limit) -> bool:
        """Note that a task has ended; return whether its permit is for a worker of other queues."""
        turns = self._turns[limit.name]
        now = time.monotonic()
        turns.note_end(now)
        if turns.stands_back(now):
            self._stood_back.add(limit.name)
        return turns.stands_back(now)

    def note_end(self, limit: Limit, key: str) -> None:
        """Note that a limit may have room again."""
        self._ended.append((limit.name, key))

    def note_call(self, task_id: str, limit: Limit, call: Call) -> None:
        """Note that this worker has received a called task."""
        self._calls[task_id] = (limit, call, time.monotonic() + UNDER_WAY_S_MAX)

    def end_call(self, task_id: str, *, is_discarded: bool = False) -> None:
        """Stop counting a task as called, if it is."""
        limit, call, _ = self._calls.pop(task_id, (None, None, None))
        if limit is not None and call is not None:
            with suppress(NoSession), self._session() as session:
                session.end_call(limit, call)
            if is_discarded:
                self.note_end(limit, call.key)

    def forget(self) -> None:
        """Give up the refused messages, as Celery does with its own when its connection ends."""
        self.refused.clear()
        self._refused_keys.clear()
        self._in_doubt.clear()
        self.stuck_since = None

    def park(self, limits: Mapping[str, Limit], channel: Any, round_s: float = ROUND_S) -> bool:
        """Move refused messages to their lines; return whether another round is needed at once."""
        deadline = time.monotonic() + round_s
        while self.refused and time.monotonic() < deadline:
            taken = [self.refused.popleft() for _ in range(min(BATCH, len(self.refused)))]
            # The broker has taken back the messages of an earlier connection.
            left = self._store([each for each in taken if each.message.channel is channel], limits)
            self.refused.extendleft(reversed(left))
            if left:
                self.stuck_since = self.stuck_since or time.monotonic()
                return False
            self.stuck_since = None
        if not self.refused:
            self._refused_keys.clear()
        return bool(self.refused)

    def _store(self, waiters: list[Waiter], limits: Mapping[str, Limit]) -> list[Waiter]:
        """Park some messages, and return those that stay in this worker."""
        parked = []
        for each in waiters:
            limit = limits.get(each.limit.name)
            # A removed limit needs no line, and the next delivery names an unknown queue.
            is_free = self.stuck_since and (limit is None or limit.is_removed)
            is_free = is_free or self._tries_another_worker(each)
            if not each.queue.name or (is_free and each.message not in self._in_doubt):
                each.message.requeue()
            # A message may have arrived while the worker had no session.
            elif self._in_doubt or not self.drops_original(each.message, each.queue.name):
                parked.append(each)
        stored: Collection[bool | None] = [False] * len(parked)
        with suppress(NoSession), self._session() as session:
            stored = session.store(parked)
        left = []
        self._in_doubt.clear()
        for each, is_stored in zip(parked, stored):  # noqa: B905 - Python 3.8
            if is_stored is None:
                self._in_doubt.add(each.message)
            if is_stored:
                each.message.ack()
                self._waiting.setdefault((each.limit.name, each.queue.name), Outcome.BLOCKED)
            else:
                left.append(each)
        return left

    def _tries_another_worker(self, waiter: Waiter) -> bool:
        """Return whether a task that this worker lacks has waited for its line long enough."""
        if self.stuck_since is None or waiter.limit.task != awaited.TASK:
            return False
        # A quorum queue drops a message that returns too often.
        is_counted = "x-delivery-count" in (waiter.message.headers or {})
        return not is_counted and time.monotonic() - self.stuck_since > RETURN_AFTER_S

    def take_startable(self, limits: Mapping[str, Limit], most: int) -> list[Any]:
        """Return at most so many messages that cannot be parked, and whose limit has room now."""
        if self.stuck_since is None or not self._permits.may_grant:
            return []
        by_value: dict[tuple[str, str], list[Waiter]] = {}
        oldest = list(islice(self.refused.copy(), STUCK_CHECKED_MAX))
        for each in oldest:
            # While the calls work, the room belongs to the older tasks in the line.
            outcome = self._waiting.get((each.limit.name, each.queue.name), Outcome.BLOCKED)
            is_free = outcome is Outcome.BLOCKED and each.message not in self._in_doubt
            if is_free and each.limit.name in limits and each.limit.task != awaited.TASK:
                by_value.setdefault((each.limit.name, each.key), []).append(each)
        taken: list[Waiter] = []
        for (name, key), waiters in islice(by_value.items(), STUCK_VALUES_MAX):
            with self._session() as session:
                taken += waiters[: session.free(limits[name], key, most - len(taken))]
        messages = [each.message for each in taken]
        # Other threads add at the end meanwhile.
        checked = [self.refused.popleft() for _ in oldest]
        self.refused.extendleft(each for each in reversed(checked) if each.message not in messages)
        if not self.refused:
            self._refused_keys.clear()
            self.stuck_since = None
        return messages

    def serve(self, limits: Mapping[str, Limit], queues: Collection[str]) -> None:
        """Show stopping workers which lines this one has found, and will go on calling from."""
        known = {*self._served, *self._waiting}
        self._served = {each for each in known if each[0] in limits and each[1] in queues}
        with self._session() as session:
            session.serve(() if self._has_left else self._served)

    def leave(self) -> None:
        """Serve no line from now on."""
        self._has_left = True
        with self._session() as session:
            session.serve(())

    def survey(self, limits: Mapping[str, Limit], queues: Collection[str]) -> None:
        """Learn of the tasks that other workers have parked."""
        for name, limit in limits.items():
            began = time.monotonic()
            is_idle = began - self._used_at.setdefault(name, began) > IDLE_AFTER_S
            delay_s = IDLE_SURVEY_PERIOD_S - SURVEY_S if is_idle else 0.0
            if began < self._surveyed_until.get(name, 0.0) + delay_s:
                continue
            parked_queues: Collection[str] = ()
            with self._session() as session:
                parked_queues = session.survey(limit, queues)
            if parked_queues:
                self._used_at[name] = began
            for queue in (each for each in parked_queues if each in queues):
                self._waiting.setdefault((name, queue), Outcome.BLOCKED)
            self._turns[name].note_others(
                (each for each in parked_queues if each not in queues), began
            )
            pause_s = max(
                SURVEY_S, (time.monotonic() - began) / SURVEY_SHARE if parked_queues else 0.0
            )
            # Chance keeps two workers from getting in each other's way again and again.
            self._surveyed_until[name] = began + pause_s * random.uniform(0.5, 1)  # noqa: S311

    def call(
        self, limits: Mapping[str, Limit], queues: Sequence[str], most: int, *, in_order: bool
    ) -> None:
        """Call at most so many tasks: from the queues in turn, or from the first that has some."""
        now = time.monotonic()
        ended = self._take_ended()
        for task_id in [each for each, (*_, until) in self._calls.copy().items() if until < now]:
            self._calls.pop(task_id, None)
        for name, queue in list(self._waiting):
            if name not in limits or queue not in queues:
                del self._waiting[name, queue]
        turns = list(self._waiting)
        due = {name for name, _ in turns if name in ended or self._poll_at <= now}
        due.update(
            name for (name, _), outcome in self._waiting.items() if most and outcome is Outcome.MORE
        )
        if self._poll_at <= now:
            self._poll_at = now + ROOM_POLL_S
        if in_order:
            turns.sort(key=lambda each: queues.index(each[1]))
        claimed: dict[str, Outcome] = {}  # the limits whose room belongs to an earlier queue
        for name, queue in turns:
            if name in claimed:
                self._waiting[name, queue] = claimed[name]
            elif name in due and not self._turns[name].stands_back(now):
                most -= self._call(limits[name], queue, most, ended.get(name, ()))
                outcome = self._waiting.get((name, queue), Outcome.EMPTY)
                if in_order and _claims_room(limits[name], outcome):
                    claimed[name] = outcome

    def _take_ended(self) -> dict[str, set[str]]:
        """Return the keys of the tasks that have ended since the last call, by limit."""
        ended: dict[str, set[str]] = {}
        while self._ended:
            name, key = self._ended.popleft()
            ended.setdefault(name, set()).add(key)
        return ended

    def _call(self, limit: Limit, queue: str, most: int, ended: Collection[str]) -> int:
        called = 0
        outcome = Outcome.BLOCKED
        with self._session() as session:
            if self._permits.may_grant:  # otherwise the tasks would only be parked again
                called, outcome = session.call(limit, queue, most, ended)
        if limit.name in self._stood_back:
            self._stood_back.discard(limit.name)
            if outcome is Outcome.FULL and not called:
                self._turns[limit.name].note_full()
        if called or outcome is Outcome.EMPTY:
            del self._waiting[limit.name, queue]  # its next turn comes last
        if outcome is not Outcome.EMPTY:
            self._waiting[limit.name, queue] = outcome
        return called

    @contextmanager
    def _session(self) -> Iterator[Session]:
        """Lend the session. A step that the broker refuses ends the block, and is logged."""
        try:
            with self._permits.session() as session:
                yield session
        except NotParked as exc:
            if time.monotonic() >= self._quiet_until:
                self._quiet_until = time.monotonic() + WARNING_S
                logger.warning("The broker has refused a step of a limit: %s", exc)


def _claims_room(limit: Limit, outcome: Outcome) -> bool:
    """Return whether a queue still has tasks that the next room of their limit would admit.

    Under a limit for each value, the remaining tasks may all be of values that have no room.
    """
    return outcome is Outcome.FULL or (outcome is Outcome.MORE and limit.for_each is None)
