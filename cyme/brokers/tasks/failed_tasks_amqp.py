"""Failed tasks in the queues of ``cyme.worker_protocol.failed_tasks``.

A kept message is acknowledged once the broker has confirmed its resent copy. All others stay
unacknowledged, and the broker requeues them in order when the channel closes. Each consumer has a
small prefetch window, and a new consumer replaces it when that is full. So the broker is never held
up.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple, cast

import gevent
from amqp.exceptions import AccessRefused, NotFound
from kombu import Connection
from kombu.utils.json import loads

from cyme.brokers.task_interfaces import FailedTask
from cyme.brokers.tasks.corrected_messages import corrected_copy
from cyme.brokers.tasks.kept_details import kept_details
from cyme.brokers.tasks.messages import readdressed
from cyme.models.tasks import KeptDetails
from cyme.worker_protocol.failed_tasks import COUNT_MAX, QUEUES
from cyme.worker_protocol.rabbitmq import is_absent

#: The prefetch count of each consumer.
WINDOW: Final = 200
#: After this many seconds without a message, check whether the queue is empty.
NEXT_MESSAGE_TIMEOUT_S: Final = 0.5

#: The maximum number of sent messages that wait for a confirm.
UNCONFIRMED_MAX: Final = 100

#: RabbitMQ accepts a message with a ``user_id`` only from that user.
_NOT_OURS: Final = "user_id"


class _Kept(NamedTuple):
    """A message that is kept."""

    tag: int
    sent: dict[str, Any]
    body: bytes


def _one_of_queues(sent: dict[str, Any]) -> str:
    """Return a message's queue, unless it came by the default exchange or its own route."""
    queue: str = sent.get("queue", "")
    is_own = sent["exchange"] == sent["routing_key"] == queue
    return "" if is_own or not sent["exchange"] else queue


class FailedTaskQueue:
    """The ``FailedTasks`` port on AMQP, over an open connection of its own."""

    is_atomic = False

    def __init__(self, connection: Connection) -> None:
        self.sent: set[str] = set()
        self.refused: set[str] = set()
        self.vanished: set[str] = set()
        self._connection = connection
        self._reading = connection.channel()
        self._reading.auto_decode = False  # bodies must stay unchanged
        self._sending = connection.channel()
        self._sending.confirm_select()
        self._sending.events["basic_ack"].add(self._on_taken)
        self._sending.events["basic_nack"].add(self._on_refused)
        self._sending.events["basic_return"].add(self._on_returned)
        self._count = 0
        self._unconfirmed: dict[int, FailedTask] = {}
        self._exchanges: dict[str, bool] = {"": True}

    def __iter__(self) -> Iterator[FailedTask]:
        for queue in self._readable_queues():
            yield from self._tasks_in(queue)

    def _readable_queues(self) -> Iterator[str]:
        """Yield the queues that exist. Raises if one is unreachable, or the user may read none."""
        refusals = []
        errors = []
        for queue in QUEUES:
            try:
                # A refusal closes its channel, which would requeue the messages that it has read.
                with self._connection.channel() as channel:
                    channel.queue_declare(queue, passive=True)
            except NotFound as exc:
                if not is_absent(exc):
                    errors.append(exc)  # its node is down, and the other queues may have the task
            except AccessRefused as exc:
                refusals.append(exc)  # workers of this user cannot use that queue either
            else:
                yield queue
        if errors:
            raise errors[0]
        if len(refusals) == len(QUEUES):
            raise refusals[0]

    def _tasks_in(self, queue: str) -> Iterator[FailedTask]:
        self._reading.basic_qos(0, WINDOW, False)
        # The queue's depth is no guide: messages of an earlier pass may still be returning.
        for _ in range(0, COUNT_MAX, WINDOW):
            came = 0
            for message in self._window(queue):
                came += 1
                try:
                    sent, _, body = message.body.partition(b"\n")
                    kept = _Kept(message.delivery_tag, loads(sent), body)
                    task = FailedTask(
                        kept.sent["id"], kept.sent["at"], kept, _one_of_queues(kept.sent)
                    )
                except (ValueError, KeyError, TypeError):
                    continue  # not a message that a worker kept
                yield task
            if came < WINDOW:
                return

    def _window(self, queue: str) -> Iterator[Any]:
        """Yield one window of messages, or fewer if the queue runs empty."""
        came: deque[Any] = deque()
        tag = self._reading.basic_consume(queue, exclusive=True, callback=came.append)
        taken = 0
        while taken < WINDOW:
            if came:
                taken += 1
                yield came.popleft()
                continue
            try:
                self._connection.drain_events(timeout=NEXT_MESSAGE_TIMEOUT_S)
            except TimeoutError:
                if not self._reading.queue_declare(queue, passive=True).message_count:
                    break
        self._reading.basic_cancel(tag)
        yield from came  # each acknowledgement let one more message arrive

    @property
    def unsure(self) -> frozenset[str]:
        return frozenset(task.id for task in self._unconfirmed.values())

    def count_given_way(self, _task_ids: Collection[str], /) -> int:
        return 0  # RabbitMQ does not report what a full queue drops

    def details(self, task: FailedTask, *, is_whole: bool = False) -> KeptDetails:
        _, sent, body = cast(_Kept, task.message)
        content_type = sent["content_type"]
        return kept_details(
            sent, sent["headers"], sent, body, content_type=content_type, is_whole=is_whole
        )

    def send(self, task: FailedTask) -> None:
        kept = cast(_Kept, task.message)
        sent, body = corrected_copy(kept.sent, kept.body, task.corrected)
        exchange, routing_key, headers = readdressed(sent, time.time())
        if not self._exists(exchange):
            self.refused.add(task.id)
            return
        properties = {name: each for name, each in sent["properties"].items() if name != _NOT_OURS}
        if headers.get("expires") is None:
            properties.pop("expiration", None)
        renewed_message = self._sending.prepare_message(
            body,
            properties.pop("priority", None),
            content_type=sent["content_type"],
            content_encoding=sent["content_encoding"],
            headers=headers,
            properties=properties,
        )
        self._count += 1
        self._unconfirmed[self._count] = task
        self._sending.basic_publish(
            renewed_message, exchange=exchange, routing_key=routing_key, mandatory=True
        )
        while len(self._unconfirmed) >= UNCONFIRMED_MAX:
            self._connection.drain_events()

    def wait(self, duration_s: float) -> None:
        # Acknowledge the messages that the broker confirms meanwhile.
        ends_at = time.monotonic() + duration_s
        with suppress(TimeoutError):
            while self._unconfirmed and (left_s := ends_at - time.monotonic()) > 0:
                self._connection.drain_events(timeout=left_s)
        gevent.sleep(max(0.0, ends_at - time.monotonic()))

    def drop(self, task: FailedTask) -> None:
        self._reading.basic_ack(cast(_Kept, task.message).tag)

    def settle(self) -> None:
        while self._unconfirmed:
            self._connection.drain_events()

    def give_back(self) -> None:
        """Requeue the unsent messages, so that the next pass finds them."""
        self._reading.close()

    def _exists(self, exchange: str) -> bool:
        """Return whether an exchange exists. Publishing to a missing one closes the channel."""
        if exchange not in self._exchanges:
            try:
                with self._connection.channel() as channel:
                    channel.exchange_declare(exchange, "direct", passive=True)
            except NotFound:
                self._exchanges[exchange] = False
            else:
                self._exchanges[exchange] = True
        return self._exchanges[exchange]

    # --- publisher confirms and returns ----------------------------------------------------------

    def _on_taken(self, tag: int, multiple: bool) -> None:
        for task in self._settled(tag, multiple):
            if task.id not in self.refused:
                self.sent.add(task.id)
                self.drop(task)

    def _on_refused(self, tag: int, multiple: bool) -> None:
        self.refused.update(task.id for task in self._settled(tag, multiple))

    def _on_returned(self, _error: object, _exchange: str, _key: str, message: Any) -> None:
        """Record that no queue accepts a message. The broker still confirms it afterwards."""
        # Messages of Celery's first protocol have the id in their body, and here.
        uuid = message.headers.get("id") or message.properties["correlation_id"]
        waiting = self._unconfirmed.values()
        originals = {each.corrected.successor: each.id for each in waiting if each.corrected}
        self.refused.add(originals.get(uuid, uuid))

    def _settled(self, tag: int, multiple: bool) -> list[FailedTask]:
        tags = [each for each in self._unconfirmed if each <= tag] if multiple else [tag]
        return [self._unconfirmed.pop(each) for each in tags if each in self._unconfirmed]
