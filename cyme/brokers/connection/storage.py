"""Reports what Cyme keeps at a broker, and makes it give way on Redis while no task fails."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator
from contextlib import suppress
from math import inf
from typing import Any, Final

from amqp.exceptions import AccessRefused, NotFound
from redis import Redis, ResponseError

from cyme.models.broker import BrokerStorage
from cyme.worker_protocol.failed_tasks import (
    BYTES_MAX,
    EARLIER_QUEUES,
    MESSAGES,
    MOMENTS,
    PRESENT_QUEUES,
    READER_MARK,
)
from cyme.worker_protocol.rabbitmq import is_absent
from cyme.worker_protocol.storage.budget import LIMIT_OPTION, Memory, stated_limit
from cyme.worker_protocol.storage.scripts import (
    GAVE_WAY,
    ITEMS,
    ORDER,
    OVERHEAD_BYTES,
    RESULTS,
    SHARES,
)
from cyme.worker_protocol.storage.store import Storage

logger = logging.getLogger(__name__)

#: The pause between two checks, in seconds. A check is one command.
CALM_PERIOD_S: Final = 12.0
#: The same while the items take a notable part of a server that could be full soon.
ALERT_PERIOD_S: Final = 1.0
NOTABLE_PART: Final = 0.01
AMPLE_FREE_BYTES: Final = 1024**3
#: While the used memory stands still, the keys are swept this often, in seconds.
SWEEP_PERIOD_S: Final = 120.0

#: A sweep mends for this many seconds, because the polls of queues wait for the connection.
MEND_SLICE_S: Final = 0.5
SCANNED_AT_ONCE: Final = 5_000
#: Mending scans all ids. It then rests, so that it reads only this many in a second on average.
SCANNED_IN_A_SECOND: Final = 3_000
#: A script reads each copy that it mends, and Redis serves nobody meanwhile.
MENDED_AT_ONCE: Final = 50

_RESULT_LABELS: Final = (f"[{RESULTS}\n", f"({RESULTS}\v")


def storage_at(channel: Any) -> Storage:
    return Storage(Redis(connection_pool=channel.pool), channel.connection.client.transport_options)


def mark_as_reader(channel: Any) -> None:
    """Show the workers on RabbitMQ that a branch reads the present queues of failed tasks."""
    with suppress(AccessRefused):  # they go on with the earlier queues
        channel.exchange_declare(READER_MARK, "fanout", durable=True, auto_delete=False)


# --- giving way ----------------------------------------------------------------------------------


class Sweeper:
    """Decides with few commands when the items on one Redis need a sweep."""

    def __init__(self) -> None:
        #: The figures after the last sweep.
        self._memory = Memory(None, None)
        self._own_bytes = 0
        self._swept_at = -inf
        self._rests_until = -inf

    def check(self, storage: Storage) -> float:
        """Sweep if that is due, and return the seconds until the next check."""
        if time.monotonic() < self._rests_until:
            return ALERT_PERIOD_S
        try:
            if self._is_due(storage):
                if not mend_index(storage):
                    # A worker of an earlier release may go on, and turn a backlog into copies
                    # while the used memory stands still.
                    self._swept_at = -inf
                    copies = storage.client.zcard(storage.key(MOMENTS))
                    self._rests_until = time.monotonic() + copies // SCANNED_IN_A_SECOND
                    return ALERT_PERIOD_S
                storage.trim()
                self._memory, self._own_bytes = storage.measure()
                self._swept_at = time.monotonic()
        except ResponseError as exc:  # this user may only read, for example
            logger.debug("Redis refuses a sweep: %s", exc)
            return CALM_PERIOD_S
        limit, used, _ = self._memory
        if limit is None or used is None or limit - used > AMPLE_FREE_BYTES:
            return CALM_PERIOD_S
        notable_bytes = min(limit * NOTABLE_PART, self._memory.budget_bytes(self._own_bytes) / 2)
        return ALERT_PERIOD_S if self._own_bytes > notable_bytes else CALM_PERIOD_S

    def _is_due(self, storage: Storage) -> bool:
        if not self._own_bytes:
            keys = map(storage.key, (MESSAGES, MOMENTS, ITEMS, ORDER, SHARES))
            return bool(storage.client.exists(*keys))
        age_s = time.monotonic() - self._swept_at
        if self._memory.limit_bytes is None or self._memory.used_bytes is None:
            return age_s >= CALM_PERIOD_S  # only a sweep finds out whether the server is full
        memory = storage.memory()
        growth = (memory.used_bytes or 0) - self._memory.used_bytes
        return (
            age_s >= SWEEP_PERIOD_S
            or abs(growth) > self._memory.limit_bytes * NOTABLE_PART
            or self._own_bytes > memory.budget_bytes(self._own_bytes)
        )


def mend_index(storage: Storage, duration_s: float = MEND_SLICE_S) -> bool:
    """Make the keys agree about the copies, for a limited time. Return whether they did before."""
    ids = list(_ids_in_doubt(storage))
    deadline = time.monotonic() + duration_s
    for start in range(0, len(ids), MENDED_AT_ONCE):
        batch = ids[start : start + MENDED_AT_ONCE]
        storage.mend(batch)
        if time.monotonic() > deadline:
            break
    return not ids


#: Returns the number of fields of ``MESSAGES``, of moments and of listed copies, and whether the
#: sizes agree. One script reads them all, because workers write meanwhile.
_COUNT_SCRIPT: Final = f"""
local messages, moments, items, order, shares = unpack(KEYS)
if redis.call('EXISTS', items, order, shares) < 3 then redis.call('DEL', items, order, shares) end
local listed = redis.call('ZCARD', order) - redis.call('ZLEXCOUNT', order, ARGV[1], ARGV[2])
local bytes = (redis.call('HGET', items, '') or 0) - listed * {OVERHEAD_BYTES}
    - (redis.call('ZSCORE', shares, '{RESULTS}') or 0) - (redis.call('HGET', messages, '') or 0)
return {{redis.call('HLEN', messages), redis.call('ZCARD', moments), listed, bytes == 0 and 1 or 0}}
"""


def _ids_in_doubt(storage: Storage) -> Iterator[bytes]:
    """Yield the task ids that some keys have, and others lack or have from another failure."""
    client = storage.client
    keys = [storage.key(name) for name in (MESSAGES, MOMENTS, ITEMS, ORDER, SHARES)]
    messages, moments, items, *_ = keys
    fields, timed, listed, is_same_size = client.eval(
        _COUNT_SCRIPT, len(keys), *keys, *_RESULT_LABELS
    )
    if fields == 1:  # an earlier release leaves the total behind
        storage.mend([])
    copies = max(0, fields - 1)
    if copies == timed == listed and is_same_size:
        return
    times = dict(client.zscan_iter(moments, count=SCANNED_AT_ONCE))
    if copies != timed:
        yield from (set(client.hkeys(messages)) - {b""}) ^ times.keys()
    for task_id, label in client.hscan_iter(items, count=SCANNED_AT_ONCE):
        if label.startswith(b"task:"):
            listed_at = float(label.split(b"\n")[1])
            if round(times.pop(task_id, inf), 6) != listed_at:
                yield task_id
    yield from sorted(times, key=times.__getitem__)


# --- reporting -----------------------------------------------------------------------------------


def redis_storage(channel: Any) -> BrokerStorage:
    storage = storage_at(channel)
    memory, own_bytes = storage.measure()
    asking = storage.client.pipeline(transaction=False)
    asking.zcard(storage.key(MOMENTS)).zlexcount(storage.key(ORDER), *_RESULT_LABELS)
    copies, results, gave_way = asking.llen(storage.key(GAVE_WAY)).execute()
    budget_bytes = memory.budget_bytes(own_bytes)
    return BrokerStorage(
        used_bytes=own_bytes,
        budget_bytes=budget_bytes,
        broker_used_bytes=memory.used_bytes,
        broker_limit_bytes=memory.limit_bytes,
        failed_tasks=copies,
        results=results,
        gave_way=gave_way,
        note=_note_on(memory, budget_bytes, channel.connection.client.transport_options),
    )


def _note_on(memory: Memory, budget_bytes: int, options: dict[str, Any]) -> str:
    if LIMIT_OPTION in options and stated_limit(options) is None:
        return f"{LIMIT_OPTION} has no effect, because it is not a positive whole number of bytes."
    if memory.limit_bytes is None:
        return (
            "Redis does not report its limit, so the budget is small. State the limit in bytes as "
            f"{LIMIT_OPTION} in broker_transport_options."
        )
    if not budget_bytes:
        return "Redis is nearly full, so Cyme keeps no failed tasks. Give it more memory."
    return ""


def amqp_storage(channel: Any) -> BrokerStorage:
    earlier = [_count_of(channel, queue) for queue in EARLIER_QUEUES]
    present = [_count_of(channel, queue) for queue in PRESENT_QUEUES]
    counts = earlier + present
    pairs_in_use = 2 if any(earlier) and any(present) else 1
    return BrokerStorage(
        budget_bytes=BYTES_MAX * len(PRESENT_QUEUES) * pairs_in_use,
        failed_tasks=None if None in counts else sum(filter(None, counts)),
        note="RabbitMQ shows its clients neither sizes nor limits, so the budget is fixed. A "
        "policy with max-length-bytes for the queues cyme.failed* lowers it.",
    )


def _count_of(channel: Any, queue: str) -> int | None:
    with suppress(AccessRefused):
        try:
            return int(channel.queue_declare(queue, passive=True).message_count)
        except NotFound as exc:
            return 0 if is_absent(exc) else None
    return None
