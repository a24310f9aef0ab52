"""The permits and the lines of a session on RabbitMQ, which need no plugin and no other server.

* A *counter* is an empty queue, and its value the number of its consumers. RabbitMQ removes the
  consumers of a connection that ends. No message is held, so ``consumer_timeout`` does not apply.
* A rate counts each start twice, and the higher count applies. The *log* is a queue with one
  message for each start, which expires after the period; it outlasts the worker. The session also
  stays in the counter of *recent* starts for the period; no policy and no alarm affects that. Far
  from the limit, a stream of tasks counts several starts in advance. Those last longer by the time
  within which they must be used.
* A line is a queue. AMQP cannot list queues, so each line has a *ticket* in the queue
  ``<limit>.lines``. One session at a time reads the tickets, and puts them back.

A session counts as a *user* of each line that it adds to or takes from. It sends a ticket before it
adds. A line and its ticket are deleted only while the line is empty and has no user. The deleting
session joins the counter ``closing`` and then reads the users; a new user joins the users and then
reads ``closing``. So at least one of the two sees the other, and withdraws.

``amqp_lines`` has the rest of a session.
"""

from __future__ import annotations

import heapq
import itertools
import logging
import time
from collections.abc import Container, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, NamedTuple

from amqp import Message, spec
from amqp.exceptions import ChannelError, NotAllowed

from cyme.worker_protocol.limits.amqp_publisher import Publisher, take_in
from cyme.worker_protocol.limits.definitions import Limit, Line
from cyme.worker_protocol.limits.session import ANSWER_S, NotParked
from cyme.worker_protocol.queue_arguments import CLASSIC, EXPIRING
from cyme.worker_protocol.rabbitmq import copy_of

logger = logging.getLogger(__name__)

#: The header of a waiting message with the exchange and the routing key that it was sent to.
ORIGIN_HEADER = "cyme_origin"

#: RabbitMQ deletes a counter that nobody has used for this long, in seconds.
UNUSED_S = 120
#: A session leaves a line, and deletes it, after it has been idle for this long, in seconds.
LINE_IDLE_S_MAX = 10.0

#: Starts that are logged in advance must be used within this time, in seconds.
ADVANCE_S = 0.5
#: They are at most this many, and at most a quarter of the starts that the stream has had.
ADVANCE_MAX = 32
#: An unused one is lost for the period, so only this first part of a rate is logged in advance.
ADVANCE_PART = 0.1
#: A session has at most this many recent starts, because each is a consumer. The log has all.
RECENT_STARTS_MAX = 1_000

#: A session that adds to a line sends a new ticket this often, in seconds. So a policy that lets
#: messages expire keeps the ticket about as long as the last task.
TICKET_PERIOD_S = 2.0

_PERSISTENT = 2


@dataclass
class _Use:
    """A session's use of a line."""

    tag: str
    used_at: float
    ticket_at: float = float("-inf")


@dataclass
class _Stream:
    """The starts of one log that follow each other within ``ADVANCE_S``."""

    until: float
    count: int = 0
    logged_in_advance: int = 0


class _Rate(NamedTuple):
    """The queues that count the starts of a limit, or of one of its values.

    Attributes:
        logging: The counter of the sessions that are about to add to the log.
    """

    log: str
    logging: str
    recent: str
    unused_s: float

    @classmethod
    def of(cls, limit: Limit, key: str) -> _Rate:
        name = limit.window(key)
        unused_s = limit.period_s + UNUSED_S
        return cls(f"{name}.log", f"{name}.logging", f"{name}.starting", unused_s)


class AmqpSession:
    """A permit maps the names of its counters to the tags of their consumers."""

    #: It is 0 for all later sessions, once a host has refused a further consumer on a channel.
    recent_starts_max = RECENT_STARTS_MAX

    def __init__(self, connection: Any, publishing: Any = None) -> None:
        self._connection = connection
        self._publisher = Publisher(publishing or connection)
        connection.connection.sock.settimeout(ANSWER_S)
        # RabbitMQ closes a channel for a fault with a message. The permits must outlast that.
        self._counters = connection.channel()
        self._declared_at: dict[str, float] = {}
        self._unused_since: dict[Line, float] = {}
        #: The lines of each limit that had a ticket at the last reading, also the empty ones.
        self._listed: dict[str, set[Line]] = {}
        self._recent_starts: list[tuple[float, str]] = []  # a heap of their ends and tags
        self._streams: dict[tuple[Limit, str], _Stream] = {}
        self._tags = (f"cyme-{number}" for number in itertools.count())
        self._open_messages()

    def _open_messages(self) -> None:
        self._messages = self._connection.channel()
        self._messages.auto_decode = False
        self._uses: dict[Line, _Use] = {}

    def acquire(
        self, limit: Limit, key: str, spare: Mapping[str, str] | None = None
    ) -> dict[str, str] | None:
        counters = limit.counters(key)
        spare = dict(spare or {})
        permit = {each.name: spare.pop(each.name) for each in counters if each.name in spare}
        for tag in spare.values():
            self._leave_soon(tag)
        try:
            if self._complete(permit, limit, key):
                return permit
        except ChannelError:
            self.release(permit)
            raise
        self.release(permit)
        return None

    def _complete(self, permit: dict[str, str], limit: Limit, key: str) -> bool:
        """Join the counters that a permit lacks, and count a start; return whether all had room."""
        for counter in limit.counters(key):
            if counter.name not in permit:
                permit[counter.name], value = self._join_and_count(counter.name)
                if counter.most is not None and value > counter.most:
                    return False
        return limit.starts is None or self._log_start(limit, key, limit.starts)

    def register(self, limit: Limit, key: str) -> dict[str, str]:
        for counter in limit.counters(key):  # a refusal must come before the first is joined
            self._ensure(counter.name)
        return {counter.name: self._join(counter.name) for counter in limit.counters(key)}

    def release(self, permit: Mapping[str, str]) -> None:
        for tag in permit.values():
            self._counters.basic_cancel(tag)

    def free(self, limit: Limit, key: str, wanted: int) -> int:
        for counter in limit.counters(key):
            if counter.most is not None and wanted > 0:
                wanted = min(wanted, counter.most - self._count(counter.name))
        if limit.starts is not None and wanted > 0:
            wanted = min(wanted, self._starts_left(_Rate.of(limit, key), limit.starts))
        return max(0, wanted)

    def lines(self, limit: Limit, queues: Container[str] | None) -> Mapping[Line, int] | None:
        with self._joined(f"{limit.name}.reading") as readers:
            if readers > 1:
                return None
            tickets = self._read_tickets(limit)
            selected_lines = [line for line in tickets if queues is None or line.queue in queues]
            lengths = {line: self._declare(line.name).message_count for line in selected_lines}
            for line, length in lengths.items():
                if length:
                    self._unused_since.pop(line, None)
                elif self._delete_if_unused(line):
                    self._messages.basic_ack(tickets.pop(line))
            self._listed[limit.name] = set(tickets)
            for tag in tickets.values():
                self._messages.basic_reject(tag, requeue=True)
            self._declare(list_of(limit.name))  # the tickets are back before the next one reads
        return {line: length for line, length in lengths.items() if length}

    def keep(self, line: Line) -> bool:
        return self._enter(line) is not None

    def running(self, limit: Limit) -> int:
        return self._count(limit.in_use)

    def keep_alive(self) -> None:
        take_in(self._connection)
        self._publisher.keep_alive()
        self._end_old_starts()
        now = time.monotonic()
        for line, use in list(self._uses.items()):
            if now - use.used_at > LINE_IDLE_S_MAX:
                self._messages.basic_cancel(self._uses.pop(line).tag)
        self._streams = {key: each for key, each in self._streams.items() if each.until > now}
        _forget_before(now - LINE_IDLE_S_MAX, self._declared_at)
        _forget_before(now - UNUSED_S, self._unused_since)

    # Counters

    def _count(self, counter: str) -> int:
        count = self._declare(counter, UNUSED_S).consumer_count
        self._declared_at[counter] = time.monotonic()
        return int(count)

    def _ensure(self, counter: str) -> None:
        if time.monotonic() - self._declared_at.get(counter, float("-inf")) > LINE_IDLE_S_MAX:
            self._count(counter)

    def _join(self, counter: str, channel: Any = None) -> str:
        self._ensure(counter)
        consume = (channel or self._counters).basic_consume
        return str(consume(counter, no_ack=True, callback=lambda _: None))

    def _join_and_count(self, counter: str) -> tuple[str, int]:
        """Join a counter and read it, with one answer: a channel does its steps in order."""
        self._ensure(counter)
        return self._join_soon(counter), self._recount(counter)

    def _join_soon(self, counter: str) -> str:
        """Join an existing counter without waiting for the answer."""
        tag = next(self._tags)
        # After the tag come no-local, no-ack, exclusive and no-wait.
        consume: tuple[object, ...] = (0, counter, tag, False, True, False, True, {})
        self._counters.send_method(spec.Basic.Consume, "BssbbbbF", consume)
        return tag

    def _recount(self, counter: str) -> int:
        """Read an existing counter after all earlier steps with counters."""
        try:
            return int(self._counters.queue_declare(counter, passive=True).consumer_count)
        except ChannelError as exc:
            raise ConnectionError(f"RabbitMQ has closed the channel of the permits: {exc}") from exc
        except NotAllowed as exc:
            if "consumers per channel" in str(exc):
                logger.warning("Rates use only their log at this broker: %s", exc)
                AmqpSession.recent_starts_max = 0
            raise

    def _leave_soon(self, tag: str) -> None:
        """Leave a counter without waiting for the answer."""
        self._counters.send_method(spec.Basic.Cancel, "sb", (tag, True))

    @contextmanager
    def _joined(self, counter: str) -> Iterator[int]:
        """Join a counter for a moment, and yield its value."""
        tag = self._join(counter)
        try:
            yield self._count(counter)
        except ChannelError:  # any other error ends the whole session
            self._counters.basic_cancel(tag)
            raise
        self._counters.basic_cancel(tag)

    # Rates

    def _logged(self, rate: _Rate) -> int:
        return int(self._declare(rate.log, rate.unused_s, EXPIRING).message_count)

    def _starts_left(self, rate: _Rate, most: int) -> int:
        self._end_old_starts()
        logged = self._logged(rate)
        if logged >= most:
            return 0
        return most - max(logged, self._count(rate.recent))

    def _log_start(self, limit: Limit, key: str, most: int) -> bool:
        """Count a start if there is room for it and for those that others are about to count."""
        now = time.monotonic()
        stream = self._streams.get((limit, key))
        if stream is None or stream.until < now:
            stream = self._streams[limit, key] = _Stream(now)
        stream.count += 1
        if stream.logged_in_advance:
            stream.logged_in_advance -= 1
            return True
        self._end_old_starts()
        granted = self._count_starts(limit, key, most, min(stream.count // 4, ADVANCE_MAX))
        stream.logged_in_advance = max(0, granted - 1)
        stream.until = now + ADVANCE_S
        return granted > 0

    def _count_starts(self, limit: Limit, key: str, most: int, advance: int) -> int:
        """Count one start, and up to some more in advance; return how many may be used."""
        rate = _Rate.of(limit, key)
        tags: list[str] = []
        with ExitStack() as joined:
            joined.callback(self._leave_all, tags)
            tag, recent = self._join_and_count(rate.recent)
            tags.append(tag)
            tag, adding = self._join_and_count(rate.logging)
            joined.callback(self._leave_soon, tag)
            logged = self._logged(rate)
            taken = max(recent, adding + logged)
            if taken > most:
                return 0
            advance = min(advance, max(0, int(ADVANCE_PART * most) - taken))
            room = self.recent_starts_max - len(self._recent_starts)
            life_s = limit.period_s + (ADVANCE_S if advance else 0)
            if not self._add_to_log(rate, life_s, 1 + advance):
                # The log may now have other starts than the counter has, so both count in full.
                if room < 1 or recent + logged > most:
                    return 0
                advance = 0
            tags += [self._join_soon(rate.recent) for _ in range(min(advance, room - 1))]
            # Others have counted this session as one start. So it reads again after it has added.
            if advance and self._taken_starts(rate) > most:
                advance = 0
            while tags and room > 0:
                heapq.heappush(self._recent_starts, (time.monotonic() + life_s, tags.pop()))
        return 1 + advance

    def _taken_starts(self, rate: _Rate) -> int:
        recent = self._recount(rate.recent)
        logged = self._recount(rate.logging) + self._logged(rate)
        return max(recent, logged)

    def _add_to_log(self, rate: _Rate, life_s: float, count: int) -> bool:
        entry = Message(b"", expiration=str(round(life_s * 1000)), delivery_mode=_PERSISTENT)
        with suppress(NotParked):
            return all(self._publisher.publish([("", rate.log, entry)] * count) or [False])
        return False

    def _end_old_starts(self) -> None:
        now = time.monotonic()
        while self._recent_starts and self._recent_starts[0][0] <= now:
            self._leave_soon(heapq.heappop(self._recent_starts)[1])

    def _leave_all(self, tags: list[str]) -> None:
        for tag in tags:
            self._leave_soon(tag)

    # Lines

    def _enter(self, line: Line) -> _Use | None:
        """Become a user of a line, unless another session may be deleting it."""
        if line not in self._uses:
            tag = self._join(f"{line.name}.users", self._messages)
            if self._count(f"{line.limit}.closing"):
                self._messages.basic_cancel(tag)
                return None
            self._declare(line.name)
            self._uses[line] = _Use(tag, 0.0)
        self._uses[line].used_at = time.monotonic()
        return self._uses[line]

    def _open_line(self, line: Line) -> None:
        """Make sure that a line exists and is listed, before a message is added to it."""
        self._publisher.check()
        use = self._enter(line)
        name = list_of(line.limit)
        if use is None:
            raise NotParked("the line is being deleted")
        if use.used_at - use.ticket_at > TICKET_PERIOD_S:
            self._declare(name)
            if not self._publish(name, Message(line.entry.encode())):
                raise NotParked(f"RabbitMQ has refused a message for the queue {name}")
            use.ticket_at = use.used_at
        self._listed.setdefault(line.limit, set()).add(line)

    def _waiting_copy(self, message: Any) -> Any:
        copy = copy_of(self._messages, message)
        delivery = message.delivery_info
        copy.headers[ORIGIN_HEADER] = [delivery.get("exchange"), delivery.get("routing_key")]
        copy.properties.pop("expiration", None)  # a line would drop it without a dead letter
        copy.properties["delivery_mode"] = _PERSISTENT
        return copy

    def _read_tickets(self, limit: Limit) -> dict[Line, int]:
        """Take all tickets, and delete all but the newest of each line."""
        tickets: dict[Line, int] = {}
        for _ in range(self._declare(list_of(limit.name)).message_count):
            ticket = self._messages.basic_get(list_of(limit.name))
            if ticket is None:
                break
            line = Line.of(limit, ticket.body)
            if line in tickets:
                self._messages.basic_ack(tickets[line])
            tickets[line] = ticket.delivery_tag
        return tickets

    def _delete_if_unused(self, line: Line) -> bool:
        """Delete an empty line once it has had no user for a while."""
        users = f"{line.name}.users"
        now = time.monotonic()
        if line in self._uses or self._count(users):
            self._unused_since.pop(line, None)
            return False
        # The messages of a user that has died need a moment to return.
        if now - self._unused_since.setdefault(line, now) < LINE_IDLE_S_MAX:
            return False
        del self._unused_since[line]
        with self._joined(f"{line.limit}.closing"):
            is_unused = not self._count(users) and self._is_idle(line)
            if is_unused:
                self._counters.queue_delete(line.name, if_unused=True, if_empty=True)
        return is_unused

    def _is_idle(self, line: Line) -> bool:
        queue = self._declare(line.name)
        return not queue.message_count and not queue.consumer_count

    # Queues and messages

    def _declare(
        self, queue: str, expires_s: float | None = None, arguments: Mapping[str, str] = CLASSIC
    ) -> Any:
        expiry = {} if expires_s is None else {"x-expires": round(expires_s * 1000)}
        return self._messages.queue_declare(
            queue, durable=True, auto_delete=False, arguments={**arguments, **expiry}
        )

    def _publish(self, queue: str, message: Any) -> bool:
        """Publish a message, and return whether RabbitMQ has it on disk."""
        message.properties["delivery_mode"] = _PERSISTENT
        stored = self._publisher.publish([("", queue, message)])
        if stored is None:
            self._publisher.check()
        if self._publisher.returned:
            self._declare(queue)  # somebody has deleted it
        return stored == [True]


def _forget_before(oldest: float, moments: dict[Any, float]) -> None:
    for key, at in list(moments.items()):
        if at < oldest:
            del moments[key]


def list_of(limit: str) -> str:
    return f"{limit}.lines"
