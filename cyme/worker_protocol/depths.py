"""The depth of a queue on any transport of Kombu, whose own count is not always one."""

# ruff: noqa: SLF001 - Kombu has no public way to measure a queue

from __future__ import annotations

from typing import Any

from kombu.transport.virtual import Channel

#: These count only for a process that consumes from the queue, and give 0 to any other.
_WITHOUT_COUNTS = frozenset({"gcpubsub", "kafka"})


def depth_of(channel: Any, queue: str) -> int | str:
    """Return how many messages wait in a queue, or why the broker cannot count them."""
    driver = channel.connection.driver_type
    if driver == "sql":
        return _waiting_rows(channel, queue)
    if driver == "mongodb" and not channel.calc_queue_size:
        return "the application sets calc_queue_size=False"
    if driver in _WITHOUT_COUNTS or type(channel)._size is Channel._size:
        return f"Kombu does not count the messages of {driver}"
    depth = channel._size(queue)
    return "the broker gives no count" if depth is None or depth < 0 else int(depth)


def _waiting_rows(channel: Any, queue: str) -> int:
    """Count without Kombu's query, which includes delivered rows up to version 5.5.

    That query also creates a missing queue. A sender or a worker that creates it at the same time
    then fails with a duplicate key.
    """
    messages = channel.message_cls
    queues = channel.queue_cls
    try:
        waiting = channel.session.query(messages).filter_by(visible=True)
        of_queue = waiting.join(queues, queues.id == messages.queue_id).filter(queues.name == queue)
        return int(of_queue.count())
    finally:
        # MySQL answers all reads of a transaction from the snapshot of the first.
        channel.session.rollback()
