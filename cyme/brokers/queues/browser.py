"""The port ``QueueBrowser`` over kombu: reads the tasks in queues and leaves them there.

Laws:

* no task is lost or changed, and those of a queue keep their order;
* a quorum queue drops a message after some deliveries, so a message that was returned before is
  replaced by a copy at the end of its queue;
* a task that waits from the beginning of a pass to its end is yielded, or counted as unread.
"""

from __future__ import annotations

import base64
import json
import time
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import field
from functools import partial
from itertools import compress, islice
from typing import Any, Final

import gevent
import redis
from amqp import spec
from amqp.exceptions import ChannelError, NotFound
from kombu import Connection

from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import LEAVE_S, connect, connection_to, leave
from cyme.brokers.queues.readers import sent_at
from cyme.brokers.surveys import QueuePass
from cyme.errors import NotSupported
from cyme.lazy_dataclasses import dataclass
from cyme.models.open_tasks import OpenTask
from cyme.models.records import Broker
from cyme.worker_protocol.rabbitmq import copy_of, is_absent, is_worn

CONNECT_S: Final = 5.0
#: The timeout of one step, in seconds.
ANSWER_S: Final = 10.0

#: This many messages are read at a time. Other greenlets run between the batches.
WINDOW: Final = 2_000
PAGE: Final = 100
PAUSE_S: Final = 0.001

#: If no message has come for this long, workers have taken the rest, in seconds.
SILENCE_S: Final = 0.5

#: Celery keeps a task with an ETA for a quorum queue in these queues; it moves towards the last.
DELAY_LEVELS: Final = 28
DELAY_QUEUES: Final = tuple(f"celery_delayed_{level}" for level in reversed(range(DELAY_LEVELS)))

#: A queue has this long to take its messages back, in seconds.
RETURN_S: Final = 10.0

#: Messages are replaced by copies for at most this long, in seconds, and up to this much memory.
REPLACE_S: Final = 15.0
WORN_BYTES_MAX: Final = 64 * 1024 * 1024
_MESSAGE_BYTES: Final = 3_000

#: A pass gets the messages before the workers do.
_FIRST: Final = {"x-priority": 1_000}


class KombuBrowser:
    """The ``QueueBrowser`` port."""

    def __init__(self, branch_id: str) -> None:
        self._name = f"cyme-{branch_id}-browser"

    @contextmanager
    def browse(
        self, broker: Broker, queues: Collection[str], *, may_take: bool, timeout_s: float
    ) -> Iterator[QueuePass]:
        deadline = time.monotonic() + timeout_s
        connection = connection_to(broker, self._name)
        try:
            with answering(broker, CONNECT_S):
                connect(connection)
                reader = _reader(connection, sorted(queues), may_take, deadline)
            yield _Pass(reader, broker)
            with answering(broker, REPLACE_S + RETURN_S + ANSWER_S):
                reader.give_back()
        finally:
            leave(connection, LEAVE_S)


def _reader(
    connection: Connection, queues: Sequence[str], may_take: bool, deadline: float
) -> _AmqpReader | _RedisReader:
    kind = connection.transport.driver_type
    if kind == "amqp":
        return _AmqpReader(connection, queues, deadline if may_take else 0.0)
    if kind == "redis":
        return _RedisReader(connection, queues, deadline)
    raise NotSupported(f"Cyme cannot read the queues of a {kind} broker.")


class _Pass:
    """A pass whose steps take a bounded time and let other greenlets run."""

    def __init__(self, reader: _AmqpReader | _RedisReader, broker: Broker) -> None:
        self._reader = reader
        self._broker = broker
        self.unread: Mapping[str, int] = reader.unread
        self.shows_taken = isinstance(reader, _RedisReader)

    def __iter__(self) -> Iterator[OpenTask]:
        tasks = self._reader.read()
        while True:
            with answering(self._broker, ANSWER_S):
                page = list(islice(tasks, PAGE))
            if not page:
                return
            yield from filter(None, page)
            gevent.sleep(PAUSE_S)


@dataclass(slots=True)
class _Taken:
    """The messages that a channel has taken from a queue; a window ends with a delivery tag."""

    queue: str
    channel: Any
    count: int = 0
    window_ends: list[int] = field(default_factory=list)


class _AmqpReader:
    """Takes messages without acknowledging them, so that no worker gets one meanwhile."""

    def __init__(self, connection: Connection, queues: Sequence[str], deadline: float) -> None:
        self.unread: dict[str, int] = {}
        self._connection = connection
        self._queues = queues
        self._deadline = deadline
        # A broker closes a channel on which it refuses something, and returns its messages.
        self._asking = connection.channel()
        self._taken: list[_Taken] = []
        self._worn: list[tuple[Any, str]] = []
        self._worn_bytes = 0

    def read(self) -> Iterator[OpenTask | None]:
        has_delays = False
        with suppress(ChannelError):  # this user may not look at those queues
            has_delays = self._depth(DELAY_QUEUES[0]) is not None
        for queue in (*(DELAY_QUEUES if has_delays else ()), *self._queues):
            yield from self._read_queue(queue)

    def give_back(self) -> None:
        if self._worn:
            self._replace_worn()
        for taken in self._taken:
            # RabbitMQ would return the messages of several windows in any order. Unlike the end of
            # a channel, a nack counts as no failed delivery since RabbitMQ 4.3.
            for tag in taken.window_ends:
                taken.channel.send_method(spec.Basic.Nack, "Lbb", (tag, True, True))
            taken.channel.close()
            self._await_return(taken.queue, taken.count)

    def _await_return(self, queue: str, expected: int) -> None:
        """Wait while a queue takes its messages back; until then its depth is too low."""
        deadline = time.monotonic() + RETURN_S
        highest, grew_at = -1, 0.0
        while (now := time.monotonic()) < deadline:
            depth = self._depth(queue) or 0
            if depth > highest:
                highest, grew_at = depth, now
            # Workers take some meanwhile.
            if depth > expected - WINDOW // 2 or now - grew_at > 2 * SILENCE_S:
                return
            gevent.sleep(SILENCE_S / 5)

    def _replace_worn(self) -> None:
        """Publish copies, and acknowledge each original once the broker has confirmed its copy."""
        unconfirmed: dict[int, Any] = {}

        def settle(tag: int, multiple: bool, *, is_taken: bool) -> None:
            for each in [each for each in unconfirmed if each == tag or (multiple and each < tag)]:
                original = unconfirmed.pop(each)
                if is_taken:
                    original.ack()

        channel = self._connection.channel()
        channel.confirm_select()
        channel.events["basic_ack"].add(partial(settle, is_taken=True))
        channel.events["basic_nack"].add(partial(settle, is_taken=False))
        deadline = time.monotonic() + REPLACE_S
        for tag, (message, queue) in enumerate(self._worn, start=1):
            unconfirmed[tag] = message
            # Not the channel's basic_publish, which waits for each confirm if the app asks for it.
            channel._basic_publish(copy_of(channel, message), "", queue)  # noqa: SLF001
            if tag % PAGE == 0 or tag == len(self._worn):
                while unconfirmed:
                    self._connection.drain_events()
                if time.monotonic() > deadline:
                    return

    def _note_if_worn(self, message: Any, queue: str) -> bool:
        # The copy of a delayed message would wait anew.
        if not is_worn(message) or queue in DELAY_QUEUES or self._worn_bytes >= WORN_BYTES_MAX:
            return False
        self._worn_bytes += len(message.body) + _MESSAGE_BYTES
        self._worn.append((message.channel.message_to_python(message), queue))
        return True

    def _read_queue(self, queue: str) -> Iterator[OpenTask | None]:
        depth = at_first = self._depth(queue) or 0
        if depth and time.monotonic() < self._deadline:
            taken = _Taken(queue, self._connection.channel())
            taken.channel.auto_decode = False
            self._taken.append(taken)
        while depth and time.monotonic() < self._deadline:
            before, last_tag = taken.count, 0
            with suppress(ChannelError):  # an exclusive consumer has the queue
                for message in self._window(taken.channel, queue, min(depth, WINDOW)):
                    taken.count += 1
                    if not self._note_if_worn(message, queue):
                        last_tag = message.delivery_tag
                    yield self._task(message, queue)
            taken.window_ends += [last_tag] if last_tag else []
            depth = self._depth(queue) or 0
            if taken.count == before:
                break  # a single active consumer gets them all
            if before >= at_first and depth < PAGE:
                return  # these were sent since the pass began
        if depth:
            self.unread[queue] = depth

    def _window(self, channel: Any, queue: str, size: int) -> Iterator[Any]:
        came: deque[Any] = deque()
        channel.basic_qos(0, size, False)
        tag = channel.basic_consume(queue, callback=came.append, arguments=dict(_FIRST))
        with suppress(TimeoutError):
            for _ in range(size):
                while not came:
                    self._connection.drain_events(timeout=SILENCE_S)
                yield came.popleft()
        channel.basic_cancel(tag)
        yield from came

    def _task(self, message: Any, queue: str) -> OpenTask | None:
        if queue in DELAY_QUEUES:  # the routing key has a digit for each level, and then the queue
            queue = message.delivery_info["routing_key"].split(".", DELAY_LEVELS)[-1]
            if queue not in self._queues:
                return None
        return _task(message.headers or {}, message.properties, message.body, queue)

    def _depth(self, queue: str) -> int | None:
        try:
            return int(self._asking.queue_declare(queue, passive=True).message_count)
        except NotFound as exc:  # the channel opens itself again
            if is_absent(exc):
                return None
            raise  # the node that has the queue is down


class _RedisReader:
    """Reads the lists of queues, and the hash of the messages that workers have taken."""

    def __init__(self, connection: Connection, queues: Sequence[str], deadline: float) -> None:
        self.unread: dict[str, int] = {}
        self._channel = connection.default_channel
        # Not kombu's own client: it adds the `global_keyprefix` to the keys of some commands only.
        self._client: Any = redis.Redis(connection_pool=self._channel.pool)
        self._prefix = self._channel.global_keyprefix
        self._queues = queues
        self._deadline = deadline

    def read(self) -> Iterator[OpenTask | None]:
        # Messages move both ways between the hash and the lists, so the hash is read twice.
        yield from self._taken()
        lists = [
            (queue, self._prefix + self._channel._q_for_pri(queue, step))  # noqa: SLF001 - as kombu
            for queue in self._queues
            for step in self._channel.priority_steps
        ]
        # A limit may have thousands of lines, and most of their lists are empty.
        for part in (lists[at : at + PAGE] for at in range(0, len(lists), PAGE)):
            with self._client.pipeline(transaction=False) as pipeline:
                for _, key in part:
                    pipeline.llen(key)
                lengths = pipeline.execute()
            for queue, key in compress(part, lengths):
                yield from self._waiting(queue, key)
            yield None
        yield from self._taken()

    def give_back(self) -> None:
        """Do nothing: no message was taken."""

    def _waiting(self, queue: str, key: str) -> Iterator[OpenTask | None]:
        """Yield the tasks of a list, the oldest first.

        New messages arrive at the left, which only repeats some tasks. Workers take from the right.
        """
        messages: list[OpenTask | None] = []
        while time.monotonic() < self._deadline:
            page = self._client.lrange(key, len(messages), len(messages) + PAGE - 1)
            messages += (_enveloped(_json(each), queue) for each in page)
            if len(page) < PAGE:
                break
            yield from [None] * PAGE  # so that the pass yields to other greenlets
        else:
            left = self._client.llen(key) - len(messages)
            if left > 0:
                self.unread[queue] = self.unread.get(queue, 0) + left
        yield from reversed(messages)

    def _taken(self) -> Iterator[OpenTask | None]:
        key = f"{self._prefix}{self._channel.unacked_key}"
        for _, entry in self._client.hscan_iter(key, count=PAGE):
            match _json(entry):
                case [envelope, _, str(queue)] if queue in self._queues:
                    yield _enveloped(envelope, queue)
                case [envelope, exchange, _] if exchange:  # routed, to a queue that is not known
                    yield _enveloped(envelope, "")
                case _:
                    yield None


def _enveloped(envelope: object, queue: str) -> OpenTask | None:
    """Return the task in a message as kombu writes it to Redis."""
    match envelope:
        case {"properties": dict(properties), "body": str(text)} if isinstance(envelope, dict):
            body: str | bytes = text
            if properties.get("body_encoding") == "base64":
                with suppress(ValueError):
                    body = base64.b64decode(text)
            headers = envelope.get("headers")
            return _task(headers if isinstance(headers, dict) else {}, properties, body, queue)
    return None


def _task(
    headers: Mapping[str, Any], properties: Mapping[str, Any], body: str | bytes, queue: str
) -> OpenTask | None:
    """Return the task in a message; None if it has none. A body is read only if it is JSON."""
    fields, groups = headers, [headers.get("group")]
    if "task" not in headers:  # Celery's first protocol
        decoded = _json(body)
        fields = decoded if isinstance(decoded, dict) else {}
        groups = [fields.get("group") or fields.get("taskset")]
    elif isinstance(body, bytes) and b'"group_id"' in body:
        groups += _groups_of_chain(_json(body))
    uuid = fields.get("id") or properties.get("correlation_id")
    if not isinstance(uuid, str):
        return None
    return OpenTask(
        uuid,
        str(headers.get("shadow") or fields.get("task") or ""),
        queue,
        tuple(each for each in groups if isinstance(each, str)),
        sent_at=sent_at(headers),
        is_retry=bool(fields.get("retries")),
    )


def _groups_of_chain(body: object) -> Iterator[object]:
    match body:
        case [_, _, {"chain": list(links)}]:
            for link in links:
                match link:
                    case {"options": {"group_id": group}}:
                        yield group


def _json(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None
