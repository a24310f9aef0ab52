"""A session on RabbitMQ that parks tasks and calls them back to their queues.

A line is a queue, and queues are costly. So only the first ``LINES_MAX`` values get their own.
Further values share one line, in which a task that cannot start moves to the end. A value with many
tasks still gets its own line, so that it delays no other.

RabbitMQ adds messages only at the end of a queue. A task that has had its turn therefore goes to a
second line of its value, whose rank is lower by one.

A called message passes through a fanout exchange that is bound to its queue alone. So it reaches no
other queue, and keeps the routing key by which a dead-letter exchange routes it. The calls are
counted by messages that expire. The servers of a line are the consumers of a counter.
``amqp_moves`` explains why a kill during a move doubles no task.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from amqp import Message, spec
from amqp.exceptions import AccessRefused, ChannelError

from cyme.worker_protocol.limits.amqp import (
    LINE_IDLE_S_MAX,
    ORIGIN_HEADER,
    UNUSED_S,
    AmqpSession,
    list_of,
)
from cyme.worker_protocol.limits.amqp_headers import (
    CALL_HEADER,
    PAST_HEADER,
    Called,
    Past,
    call_of,
    called_copy,
    deliveries_of,
    fingerprint_of,
    moved_in_line,
    past_of,
)
from cyme.worker_protocol.limits.amqp_moves import Moves
from cyme.worker_protocol.limits.definitions import PAUSED, SHARED, Limit, Line, digest, servers_of
from cyme.worker_protocol.limits.session import UNDER_WAY_S_MAX, Call, NotParked, Outcome, Waiter
from cyme.worker_protocol.queue_arguments import EXPIRING

#: A limit has about this many lines before values share one, and at most about twice as many.
LINES_MAX = 50
#: A value gets its own line when one session has put this many of its tasks into the shared one.
MANY = 10
#: A session counts the tasks of at most this many values for that.
VALUES_MAX = 10_000

#: One round checks at most this many lines, or tasks of the shared line, without finding room.
CHECKS_MAX = 10
#: A blocked line is checked this often, in seconds; many lines share ``CHECKS_A_SECOND``.
BLOCKED_LINE_POLL_S = 0.1
CHECKS_A_SECOND = 100
SHARED_CHECK_S = 0.25

#: If a queue has had messages for this long, called tasks are slow to arrive. In seconds.
BACKLOG_S = 5.0

#: A session is a server for this many limits and queues. Others may give back its further lines.
SERVED_MAX = 50
#: A stopping worker gives back this many tasks at a time, or fewer that have so many bytes.
GIVEN_BACK_MAX = 100
BATCH_BYTES_MAX = 1024 * 1024


class AmqpLines(AmqpSession):
    """The ``Session`` port."""

    def __init__(self, connection: Any, publishing: Any = None) -> None:
        super().__init__(connection, publishing)
        #: By limit and queue: the lines that have messages, in the order of their turns, and when
        #: each is checked next.
        self._due: dict[tuple[str, str], dict[Line, float]] = {}
        self._shared: Counter[str] = Counter()
        self._was_shared = False
        self._exchanges: dict[str, tuple[str, float]] = {}
        self._backlog_since: dict[str, float] = {}
        self._served: dict[tuple[str, str], Any] = {}  # a channel each: hosts limit consumers
        #: The messages whose copies an alarm has held up, each with its outcome once it is known.
        self._in_doubt: dict[Any, bool | None] = {}
        self._moves = Moves(connection, self._publisher)

    def keep_alive(self) -> None:
        super().keep_alive()
        self._moves.keep_alive()

    # The queues of one limit may be out of reach. That ends no permit of another.

    def acquire(
        self, limit: Limit, key: str, spare: Mapping[str, str] | None = None
    ) -> dict[str, str] | None:
        with self._refusals():
            return super().acquire(limit, key, spare)

    def register(self, limit: Limit, key: str) -> dict[str, str]:
        with self._refusals():
            return super().register(limit, key)

    def free(self, limit: Limit, key: str, wanted: int) -> int:
        with self._refusals():
            return super().free(limit, key, wanted)

    def lines(self, limit: Limit, queues: Container[str] | None) -> Mapping[Line, int] | None:
        with self._refusals():
            return super().lines(limit, queues)

    # Parking

    def store(self, waiters: Sequence[Waiter]) -> Sequence[bool | None]:
        messages = [each.message for each in waiters]
        if self._in_doubt:
            outcomes = [self._in_doubt.get(each, False) for each in messages]
            if None not in self._in_doubt.values():
                self._in_doubt = {}
            return outcomes
        with self._refusals():
            copies = []
            lines = []
            for waiter in waiters:
                lines.append(self._choose_line(waiter))
                self._open_line(lines[-1])
                self._due.setdefault(lines[-1][:2], {}).setdefault(lines[-1], 0.0)
                copies.append(("", lines[-1].name, self._copy_with_past(waiter)))
            fingerprints = [fingerprint_of(it.message, it.queue.name) for it in waiters]
            on_late = partial(self._on_stored_late, messages, lines)
            stored = self._moves.publish(copies, fingerprints, on_late)
            if stored is None:
                self._in_doubt = dict.fromkeys(messages)
                return [None] * len(messages)
            for _, name in self._publisher.returned:
                self._declare(name)  # somebody has deleted it
            return stored

    def _on_stored_late(self, messages: list[Any], lines: list[Line], stored: list[bool]) -> None:
        self._in_doubt = dict(zip(messages, stored))  # noqa: B905 - Python 3.8
        with suppress(NotParked), self._refusals():
            for line in set(lines):  # a long alarm outlasts an empty line's ticket
                self._open_line(line)

    def must_yield(self, waiter: Waiter, *, is_full: bool) -> bool:
        # Called tasks wait behind a backlog, and the limit would stay unused meanwhile.
        now = time.monotonic()
        if now - self._backlog_since.get(waiter.queue.name, now) > BACKLOG_S:
            return False
        line = Line.ranked(waiter.limit, waiter.queue.name, waiter.key, _rank_of(waiter))
        return is_full or line in self._due.get(line[:2], ())

    def _choose_line(self, waiter: Waiter) -> Line:
        key = waiter.key
        rank = _rank_of(waiter)
        if not self._gets_own_line(waiter, rank):
            if len(self._shared) >= VALUES_MAX:
                self._shared.clear()
            self._shared[key] += 1
            key = SHARED
        if waiter.is_first:
            rank -= 1  # the odd rank before its own is served first, and keeps its position
        return Line.ranked(waiter.limit, waiter.queue.name, key, rank)

    def _gets_own_line(self, waiter: Waiter, rank: int) -> bool:
        """Return whether the tasks of a key have a line of their own, or share one."""
        own = Line.ranked(waiter.limit, waiter.queue.name, waiter.key, rank)
        shared = Line.ranked(waiter.limit, waiter.queue.name, SHARED, rank)
        listed = self._listed.get(waiter.limit.name, ())
        waiting = self._due.get((own.limit, own.queue), ())
        has_room = len(listed) < LINES_MAX and shared not in waiting
        has_many = len(listed) < 2 * LINES_MAX and self._shared[waiter.key] >= MANY
        return own in listed or has_room or has_many or waiter.key.startswith(PAUSED)

    def _copy_with_past(self, waiter: Waiter) -> Any:
        copy = self._waiting_copy(waiter.message)
        copy.headers[PAST_HEADER] = json.dumps(past_of(waiter))
        return copy

    # Calling

    def survey(self, limit: Limit, queues: Collection[str]) -> list[str]:
        with self._refusals():
            lines = (self.lines(limit, None) if self._may_have_lines(limit) else None) or ()
            for line in (each for each in lines if each.queue in queues):
                self._due.setdefault(line[:2], {}).setdefault(line, 0.0)
            waiting = [queue for queue in queues if self._due.get((limit.name, queue))]
            for queue in waiting:
                if self._messages.queue_declare(queue, passive=True).message_count:
                    self._backlog_since.setdefault(queue, time.monotonic())
                else:
                    self._backlog_since.pop(queue, None)
            return [*waiting, *{each.queue for each in lines}.difference(queues)]

    def _may_have_lines(self, limit: Limit) -> bool:
        """Ask with one command. The list also looks empty while another session reads it."""
        is_known = self._listed.get(limit.name)
        return bool(is_known or self._declare(list_of(limit.name)).message_count)

    def call(
        self, limit: Limit, queue: str, most: int, ended: Collection[str]
    ) -> tuple[int, Outcome]:
        due = self._due.setdefault((limit.name, queue), {})
        if limit.for_each is not None and ended:
            due.update((line, 0.0) for line in list(due) if line.key in ended)
        self._publisher.check()
        with self._refusals():
            under_way = self._calls(_calls_of(limit, ""))
            room = self.free(limit.over_all, SHARED, under_way + most + 1) - under_way
            exchange = self._exchange_to(queue) if due and room > 0 else ""
            called, has_more = self._take_turns(limit, due, min(room, most))
            counts = [name for each in called for name in _counts_of(limit, each.call)]
            self._send(queue, exchange, called, counts)
        if len(called) >= room and (due or called or under_way):
            return len(called), Outcome.FULL
        if due:
            return len(called), Outcome.MORE if has_more else Outcome.BLOCKED
        if not any(lines for (_, name), lines in self._due.items() if name == queue):
            self._backlog_since.pop(queue, None)
        return len(called), Outcome.EMPTY

    def _take_turns(
        self, limit: Limit, due: dict[Line, float], most: int
    ) -> tuple[list[Called], bool]:
        """Take messages that could start; also return whether there may be more of them."""
        called: list[Called] = []
        checks = 0
        while len(called) < most and checks < CHECKS_MAX:
            now = time.monotonic()
            line = min(
                (each for each, at in due.items() if at <= now), key=self._sort_key, default=None
            )
            if line is None:
                return called, False
            del due[line]
            is_shared = line.key == SHARED and limit.for_each is not None
            self._was_shared = line.key == SHARED
            take = self._take_any if is_shared else self._take_first
            taken = take(limit, line, called)
            if isinstance(taken, Called):
                called.append(taken)
                due[line] = 0.0  # its next turn comes last
            elif taken is Outcome.BLOCKED:
                pause_s = SHARED_CHECK_S if is_shared else len(due) / CHECKS_A_SECOND
                due[line] = now + max(BLOCKED_LINE_POLL_S, pause_s)
            checks += not isinstance(taken, Called)
        return called, True

    def _sort_key(self, line: Line) -> tuple[int, bool]:
        """Sort by rank. The shared line stands for many values, so it gets every other turn."""
        is_shared = line.key == SHARED
        had_last_turn = is_shared if self._was_shared else not is_shared
        return line.rank, had_last_turn

    def _take_first(self, limit: Limit, line: Line, called: Sequence[Called]) -> Called | Outcome:
        """Take the first message of a line, if its value has room."""
        if limit.pauses(line.key):
            return Outcome.BLOCKED
        each = limit.for_each
        call = Call("")
        if each is not None:
            call = Call(line.key)
            needed = 1 + self._calls(_calls_of(limit, line.key)) + _count_of(line.key, called)
            if self.free(each, line.key, needed) < needed:
                return Outcome.BLOCKED
        if self._enter(line) is None:
            return Outcome.BLOCKED
        raw = self._get(line)
        return Outcome.EMPTY if raw is None else Called(raw, Past.of(raw.headers, line.key), call)

    def _take_any(self, limit: Limit, line: Line, called: Sequence[Called]) -> Called | Outcome:
        """Take the first message of the shared line that has room, among its first few."""
        if self._enter(line) is None:
            return Outcome.BLOCKED
        taken: Called | None = None
        passed: list[Any] = []
        while taken is None and len(passed) < CHECKS_MAX:
            raw = self._get(line)
            if raw is None:
                break
            past = Past.of(raw.headers)
            needed = 1 + _count_of(past.key, called)
            if self.free(limit.for_each or limit, past.key, needed) == needed:
                taken = Called(raw, past, Call(""))
            else:
                passed.append(raw)
        # In a line that was read to its end, they are in nobody's way.
        moved = passed if raw is not None else []
        copies = [("", line.name, moved_in_line(each)) for each in moved]
        self._move(moved, copies)
        self._settle(passed[len(moved) :], [False] * len(passed))
        return taken or (Outcome.BLOCKED if passed else Outcome.EMPTY)

    def _get(self, line: Line) -> Any:
        """Take the next message of a line, and drop those whose mover has died after the copy."""
        while (raw := self._messages.basic_get(line.name)) is not None:
            if not (raw.delivery_info["redelivered"] and self.has_copy(raw, line.name)):
                break
            self._messages.basic_ack(raw.delivery_tag)
        return raw

    def _send(
        self, queue: str, exchange: str, called: Sequence[Called], counts: Sequence[str] = ()
    ) -> int:
        """Add to some counts of calls, and move the messages to their queue; return how many."""
        entry = {"expiration": str(round(UNDER_WAY_S_MAX * 1000))}
        messages = [("", name, Message(b"", **entry)) for name in counts]
        for each in called:
            _, key = each.raw.headers.get(ORIGIN_HEADER) or ("", queue)
            way = (exchange, key or "") if exchange else ("", queue)
            messages.append((*way, called_copy(each, way)))
        # A full queue may refuse a message. Its call then makes the workers pause.
        moved = self._move([each.raw for each in called], messages)
        if self._publisher.returned:
            self._exchanges.pop(queue, None)  # somebody has deleted the queue, or its binding
        return moved

    def _move(self, taken: Sequence[Any], messages: Sequence[tuple[str, str, Any]]) -> int:
        """Publish messages that end with a copy of each taken one; return how many have moved."""
        channel = self._messages
        first = len(messages) - len(taken)

        def settle(stored: Sequence[bool]) -> int:
            if channel is self._messages:  # a closed one has put its messages back
                self._settle(taken, stored[first:])
            return sum(stored[first:])

        if self._publisher.is_blocked:
            return settle([False] * len(messages))
        fingerprints = [fingerprint_of(raw, raw.delivery_info["routing_key"]) for raw in taken]
        stored = self._moves.publish(messages, fingerprints, settle)
        return 0 if stored is None else settle(stored)

    def _settle(self, taken: Sequence[Any], copied: Sequence[bool]) -> None:
        """Delete the taken messages that have a copy. The others keep their positions."""
        for raw, is_copied in zip(taken, copied):  # noqa: B905 - Python 3.8
            if is_copied:
                self._messages.basic_ack(raw.delivery_tag)
            else:
                self._messages.basic_reject(raw.delivery_tag, requeue=True)

    def _calls(self, name: str) -> int:
        count = int(self._declare(name, UNUSED_S, EXPIRING).message_count)
        self._declared_at[name] = time.monotonic()
        return count

    def _exchange_to(self, queue: str) -> str:
        """Return the exchange that leads to a queue; the default one if the user may bind none."""
        name, until = self._exchanges.get(queue, ("", 0.0))
        if until < time.monotonic():
            name = f"cyme.limit.to.{digest(queue)}"
            with self._connection.channel() as channel:
                try:
                    channel.exchange_declare(name, "fanout", durable=True, auto_delete=True)
                    channel.queue_bind(queue, name)
                except AccessRefused:
                    name = ""
            self._exchanges[queue] = (name, time.monotonic() + UNUSED_S)
        return name

    # Receiving

    def has_copy(self, message: Any, queue: str) -> bool:
        return self._moves.has_copy(fingerprint_of(message, queue))

    @staticmethod
    def lacks_deliveries(message: Any) -> bool:
        deliveries = deliveries_of(message)
        is_counted = deliveries or not message.delivery_info.get("redelivered")
        if not is_counted or call_of(message) is None:
            return False
        return deliveries < Past.of(message.headers).deliveries

    @staticmethod
    def restore(message: Any) -> Call | None:
        headers = message.headers or {}
        delivery = message.delivery_info
        if CALL_HEADER not in headers:
            return None
        call = call_of(message)
        if call is not None and ORIGIN_HEADER in headers:
            delivery["exchange"], delivery["routing_key"] = headers[ORIGIN_HEADER]
        if call is not None and Past.of(headers).is_redelivered:
            delivery["redelivered"] = True
        message.cyme_past = headers.get(PAST_HEADER)
        for name in (ORIGIN_HEADER, PAST_HEADER, CALL_HEADER):
            headers.pop(name, None)
        return call

    def end_call(self, limit: Limit, call: Call) -> None:
        with self._refusals():
            for name in _counts_of(limit, call):
                if time.monotonic() - self._declared_at.get(name, float("-inf")) > LINE_IDLE_S_MAX:
                    self._calls(name)
                self._messages.basic_get(name, no_ack=True)

    # Leaving

    def serve(self, served: Collection[tuple[str, str]]) -> None:
        for each in self._served.keys() - served:
            self._served.pop(each).close()
        with self._refusals():
            for each in [*set(served) - self._served.keys()][: SERVED_MAX - len(self._served)]:
                self._ensure(servers_of(*each))
                self._served[each] = self._connection.channel()
                self._join(servers_of(*each), self._served[each])

    def is_served(self, line: Line) -> bool:
        with suppress(NotParked), self._refusals():
            return self._count(servers_of(line.limit, line.queue)) > 0
        return False

    def give_back(self, line: Line, queue: Any) -> int:
        with self._refusals():
            self._open_line(line)  # its ticket meets an alarm before any task does
            exchange = self._exchange_to(line.queue)
            room = self._room_in(queue)
            if room < 1 and self._declare(line.name).message_count:
                raise NotParked(f"the queue {line.queue} is full")
            taken: list[Called] = []
            while len(taken) < room and sum(it.raw.body_size for it in taken) < BATCH_BYTES_MAX:
                if (raw := self._get(line)) is None:
                    break
                taken.append(Called(raw, Past.of(raw.headers, line.key), Call("")))
            self._moves.finish()  # those of the last step; this session may end at any time
            moved = self._send(line.queue, exchange, taken)
        if moved < len(taken):
            raise NotParked(f"RabbitMQ has refused a message for the queue {line.queue}")
        return moved

    def _room_in(self, queue: Any) -> int:
        """Return how many tasks to give back at once. A full queue would drop its oldest."""
        most = queue.max_length or (queue.queue_arguments or {}).get("x-max-length")
        if not most:
            return GIVEN_BACK_MAX
        length = self._messages.queue_declare(queue.name, passive=True).message_count
        return min(GIVEN_BACK_MAX, int(most - length))

    # For a branch

    def purge(self, line: Line) -> int:
        with self._refusals():
            return int(self._messages.queue_purge(line.name))

    def try_permissions(self, limit: Limit) -> None:
        name = f"{limit.name}.trial"
        self._declare(name, UNUSED_S, EXPIRING)
        self._messages.exchange_declare(name, "fanout", durable=True, auto_delete=True)
        self._messages.queue_bind(name, name)
        self._publisher.publish([("", name, Message(b"", expiration="0"))])

    @contextmanager
    def _refusals(self) -> Iterator[None]:
        """Keep the session, and so the permits, when RabbitMQ closes the channel for messages."""
        try:
            yield
        except ChannelError as exc:
            if exc.method_sig in {spec.Basic.Consume, spec.Queue.Delete}:
                raise  # the channel of the counters sends these
            self._messages.close()
            self._open_messages()
            self._exchanges.clear()
            raise NotParked(str(exc)) from exc


def _rank_of(waiter: Waiter) -> int:
    """Return an even rank for a message's priority, if its queue has priorities."""
    queue = waiter.queue
    most = queue.max_priority or (queue.queue_arguments or {}).get("x-max-priority") or 0
    return -2 * min(int(most), int(waiter.message.properties.get("priority") or 0))


def _count_of(key: str, called: Sequence[Called]) -> int:
    return sum(each.past.key == key for each in called)


def _calls_of(limit: Limit, key: str) -> str:
    """Return the name of the queue that counts the calls of a value."""
    return f"{limit.name}.calls.{key}"


def _counts_of(limit: Limit, call: Call) -> list[str]:
    return [_calls_of(limit, key) for key in dict.fromkeys(("", call.key))]
