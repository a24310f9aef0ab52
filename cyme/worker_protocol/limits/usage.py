"""Reads how much of a limit is in use, and counts or deletes the tasks that wait for it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import islice
from typing import Any, Final

from cyme.worker_protocol.limits.backoff import pause
from cyme.worker_protocol.limits.definitions import SHARED, Limit, Line
from cyme.worker_protocol.limits.opening import session_on
from cyme.worker_protocol.limits.session import Session

#: The broker is asked for at most this many lines whether their tasks could start.
LINES_ASKED_MAX: Final = 100


def reading_session(connection: Any) -> Session:
    session = session_on(connection)
    session.keep_alive()  # which frees the permits of dead workers, if no other worker does
    return session


def lines_of(session: Session, limit: Limit) -> Mapping[Line, int]:
    while (lines := session.lines(limit, None)) is None:
        pause()
    return lines


def keep_line(session: Session, line: Line) -> None:
    while not session.keep(line):  # a worker is deleting some empty line
        pause()


def purge_lines(session: Session, limits: Iterable[Limit], queue: str) -> int:
    """Delete the tasks of one queue that wait for some limits, and return their number."""
    count = 0
    for limit in limits:
        for line in (each for each in lines_of(session, limit) if each.queue == queue):
            keep_line(session, line)
            count += session.purge(line)
    return count


def usage_of(session: Session, limit: Limit) -> dict[str, Any]:
    """Return the fields of ``cyme.models.limits.LimitUsage``."""
    by_queue: Counter[str] = Counter()
    by_key: Counter[str] = Counter()
    for line, length in lines_of(session, limit).items():
        by_queue[line.queue] += length
        by_key[line.key] += length
    in_use = session.running(limit)
    values = len((+by_key).keys() - {SHARED}) + by_key[SHARED] if limit.per else 0
    paused = sum(by_key.pop(key) for key in list(by_key) if limit.pauses(key))
    # The values in a shared line are not known, so each of its tasks counts as one with room.
    shared = by_key.pop(SHARED, 0) if limit.per else 0
    ready = shared if limit.starts is None else 0
    if limit.per and limit.for_each is None:
        ready += sum(by_key.values())
    else:
        asked = islice(by_key.items(), LINES_ASKED_MAX)
        ready += sum(session.free(limit, key, length) for key, length in asked)
    return {
        "task": limit.task,
        "in_use": in_use,
        "waiting": dict(+by_queue),
        "ready": ready if limit.total is None else max(0, min(ready, limit.total - in_use)),
        "values": values,
        "paused": paused,
    }
