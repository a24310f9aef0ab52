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
    """Up to version 5.5, Kombu also counts the rows that it has delivered."""
    try:
        return int(channel._query_all(queue).filter_by(visible=True).count())
    finally:
        # MySQL answers all reads of a transaction from the snapshot of the first.
        channel.session.rollback()
