"""Failed tasks in a Redis hash. Each is moved to its queue atomically, so none is lost."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Sequence
from typing import Any

import gevent
from kombu import Connection
from kombu.utils.json import dumps, loads

from cyme.brokers.connection.redis_routes import lists_for
from cyme.brokers.connection.storage import mend_index, storage_at
from cyme.brokers.task_interfaces import Corrected, FailedTask
from cyme.brokers.tasks.corrected_messages import Message, corrected_message
from cyme.brokers.tasks.kept_details import kept_details
from cyme.brokers.tasks.messages import renewed
from cyme.models.tasks import KeptDetails
from cyme.worker_protocol.failed_tasks import MESSAGES, MOMENTS
from cyme.worker_protocol.redis import evaluate
from cyme.worker_protocol.storage import scripts
from cyme.worker_protocol.storage.store import digest

SCAN_SCRIPT = "return redis.call('ZSCAN', KEYS[1], ARGV[1], 'COUNT', 200)"
READ_SCRIPT = "return redis.call('HGET', KEYS[1], ARGV[1])"

#: Yield to other greenlets for this many seconds between two pages of the scan.
YIELD_S = 0.001
#: A pass mends the keys for at most this many seconds, and leaves the rest to the next sweep.
MEND_S_MAX = 5.0


class FailedTaskHash:
    """The ``FailedTasks`` port on Redis, over an open connection of its own."""

    is_atomic = True
    #: Redis answers each step, so nothing is ever in doubt.
    unsure: frozenset[str] = frozenset()

    def __init__(self, connection: Connection) -> None:
        self.sent: set[str] = set()
        self.refused: set[str] = set()
        self.vanished: set[str] = set()
        self._channel: Any = connection.default_channel

    def __iter__(self) -> Iterator[FailedTask]:
        self._restore_moments()
        cursor = b"0"
        moments: dict[bytes, float] = {}
        while True:
            cursor, pairs = evaluate(self._channel, SCAN_SCRIPT, [MOMENTS], cursor)
            moments.update(zip(pairs[::2], map(float, pairs[1::2]), strict=True))
            if int(cursor) == 0:
                break
            gevent.sleep(YIELD_S)
        for task_id in sorted(moments, key=moments.__getitem__):
            yield FailedTask(task_id.decode(), moments[task_id], None)

    def _restore_moments(self) -> None:
        """Make a pass find exactly the copies that exist, also if Redis has evicted a key."""
        storage = storage_at(self._channel)
        copies = max(0, storage.client.hlen(storage.key(MESSAGES)) - 1)
        if copies != storage.client.zcard(storage.key(MOMENTS)):
            mend_index(storage, MEND_S_MAX)

    def count_given_way(self, task_ids: Collection[str]) -> int:
        storage = storage_at(self._channel)
        noted = set(storage.client.lrange(storage.key(scripts.GAVE_WAY), 0, -1))
        digests = (digest(each.encode())[: scripts.DIGEST_CHARS] for each in task_ids)
        return sum(each.encode() in noted for each in digests) if noted else 0

    def details(self, task: FailedTask, *, is_whole: bool = False) -> KeptDetails:
        kept = evaluate(self._channel, READ_SCRIPT, [MESSAGES], task.id)
        if kept is None:
            return KeptDetails()
        about = loads(kept)
        headers, content_type, body = self._opened(about["message"])
        route = about["message"]["properties"].get("delivery_info") or {}
        return kept_details(
            about, headers, route, body, content_type=content_type, is_whole=is_whole
        )

    def _opened(self, message: dict[str, Any]) -> Message:
        encoding = message["properties"].get("body_encoding")
        body = self._channel.decode_body(message.get("body") or "", encoding)
        return Message(message.get("headers") or {}, message.get("content-type") or "", body)

    def _correct(self, kept: dict[str, Any], corrected: Corrected) -> None:
        message = kept["message"]
        headers, _, body = corrected_message(self._opened(message), corrected)
        properties = message["properties"]
        message["headers"] = headers
        message["body"], properties["body_encoding"] = self._channel.encode_body(body, "base64")
        properties["correlation_id"] = corrected.successor
        if queue := corrected.correction.queue:
            kept.update(queue=queue, other_queues=[])
            properties["delivery_info"] = {"exchange": "", "routing_key": queue}

    def send(self, task: FailedTask) -> None:
        kept = evaluate(self._channel, READ_SCRIPT, [MESSAGES], task.id)
        if kept is None:
            self.vanished.add(task.id)
            return
        kept = loads(kept)
        if task.corrected is not None:
            self._correct(kept, task.corrected)
        message = kept["message"]
        message["headers"] = renewed(message.get("headers") or {}, time.time())
        properties = message["properties"]
        properties["delivery_tag"] = self._channel._next_delivery_tag()  # noqa: SLF001 - as kombu
        way = properties["delivery_info"]
        routes = [(way["exchange"] or "", way["routing_key"])]
        if kept.get("queue"):
            routes = [("", each) for each in sorted({kept["queue"], *kept["other_queues"]})]
        kind = kept["exchange_type"]
        keys = [key for each in routes for key in lists_for(self._channel, message, *each, kind)]
        if not keys:
            self.refused.add(task.id)
        elif self._move(task.id, keys, dumps(message)):
            self.sent.add(task.id)
        else:
            self.vanished.add(task.id)

    def drop(self, task: FailedTask) -> None:
        self._move(task.id)

    def wait(self, duration_s: float) -> None:
        gevent.sleep(duration_s)

    def settle(self) -> None:
        """Do nothing: Redis has already answered each step."""

    def give_back(self) -> None:
        """Do nothing: a message stays where it is until it is sent."""

    def _move(self, task_id: str, keys: Sequence[str] = (), message: str = "") -> bool:
        arguments = ([*scripts.KEYS, *keys], task_id, message)
        return bool(evaluate(self._channel, scripts.MOVE, *arguments))
