"""Moves the tasks of lines that no worker serves back to their queues.

A stopping worker does that for its own lines, and a branch for those of a worker that was killed.
Paused calls stay in their line, because a plain worker would run them from the queue.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Any

from amqp.exceptions import ChannelError
from kombu import Queue

from cyme.worker_protocol.limits import awaited
from cyme.worker_protocol.limits.backoff import pause
from cyme.worker_protocol.limits.definitions import Limit, Line
from cyme.worker_protocol.limits.session import NotParked, Session
from cyme.worker_protocol.limits.usage import lines_of, reading_session
from cyme.worker_protocol.rabbitmq import differences

#: The broker may refuse a step for a moment, as while another worker deletes an empty line.
REFUSALS_MAX = 3


def returnable(limit: Limit, lines: Iterable[Line]) -> list[Line]:
    """Return the lines whose tasks may go back to their queue, in the order of their turns."""
    is_awaited = limit.task == awaited.TASK  # no user has paused those
    unpaused = (it for it in lines if is_awaited or not limit.pauses(it.key))
    return sorted(unpaused, key=lambda it: it.rank)


def emptying(session: Session, line: Line, queue: Any) -> Iterator[int]:
    """Yield how many tasks each step has moved, until the line is empty or has a server."""
    refusals = 0
    while not session.is_served(line):
        try:
            moved = session.give_back(line, queue)
        except NotParked:
            refusals += 1
            if refusals == REFUSALS_MAX:
                raise
            pause()
            continue
        if not moved:
            return
        yield moved


def give_back(
    connection: Any, limit: Limit, queues: Collection[str], until: float
) -> dict[str, int]:
    """Empty the unserved lines of some queues, and return how many tasks each queue has got.

    No step begins after the monotonic time ``until``. A queue that refuses its tasks gets none.
    """
    session = reading_session(connection)
    lines = returnable(limit, lines_of(session, limit))
    moved = dict.fromkeys(queues, 0)
    for name in queues:
        unserved = [each for each in lines if each.queue == name and not session.is_served(each)]
        if not unserved:
            continue
        queue = _with_bound(connection, name)
        with suppress(NotParked):
            for count in (it for line in unserved for it in emptying(session, line, queue)):
                moved[name] += count
                if time.monotonic() > until:
                    return moved
    return moved


def _with_bound(connection: Any, name: str) -> Any:
    """Return a queue with its maximum length, of which a branch may have no declaration."""
    most = None
    if connection.transport.driver_type == "amqp":
        with suppress(ChannelError), connection.channel() as channel:
            channel.queue_declare(name, passive=True)  # the next step would create a missing queue
            most = dict(differences(connection, name)).get("x-max-length")
    return Queue(name, max_length=most)
