"""Repairs the state of limits after Redis has lost keys, as it does when it evicts some.

Without the list of sessions, or a session's hash of permits, nobody would release those permits.
Without the list of lines, nobody would call their tasks. No key can index the others safely, so
each worker walks through the database with ``SCAN``, one small step at a time. Every repair is
harmless if nothing was lost.
"""

from __future__ import annotations

import random
import re
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Any
from uuid import uuid4

from redis import ResponseError

from cyme.worker_protocol.limits.definitions import SHARED, Limit, Line
from cyme.worker_protocol.limits.redis import SESSIONS, RedisSession, list_of

#: A walk looks at about this many keys of the database in each period of so many seconds.
STEP_KEYS = 2_000
REPAIR_PERIOD_S = 5.0
#: Listing lines again blocks the worker for about this many seconds at most. The next walk goes on.
RELISTING_S_MAX = 0.5

_OF_SESSION = re.compile(r"(cyme\.limit\.session\..+)\.(?:permits|taken)")
_LABEL = re.compile(rb'"delivery_tag": "cyme-line:([\w~]+):')


def new_tag(line: Line) -> str:
    """Return a tag for a parked message. It has the label, which the line's name does not show."""
    return f"cyme-line:{line.label}:{uuid4()}"


class _Walk:
    def __init__(self) -> None:
        self.cursor = 0
        self.due_at = 0.0
        self.lines: set[str] = set()  # found since the cursor was 0


class RepairingSession(RedisSession):
    def __init__(self, connection: Any) -> None:
        super().__init__(connection)
        self._steps = connection.default_channel.priority_steps
        self._walks: dict[str, _Walk] = {}

    def repair(self, limit: Limit, queues: Collection[str]) -> None:
        """Take the next step for a limit, if it is due."""
        walk = self._walks.setdefault(limit.name, _Walk())
        now = time.monotonic()
        if now < walk.due_at:
            return
        walk.due_at = now + REPAIR_PERIOD_S
        with suppress(ResponseError):  # this user may not scan, or Redis is full
            self._count_own_permits(limit)
            keys = self._scan(walk)
            self._release_orphans(limit, keys)
            walk.lines.update(key for key in keys if key.startswith(f"{limit.name}.waiting."))
            if not walk.cursor:
                lines = walk.lines
                walk.lines = set()
                self._list_again(limit, lines, queues)

    def _scan(self, walk: _Walk) -> list[str]:
        pattern = re.sub(r"[][*?\\]", r"\\\g<0>", self._prefix) + "cyme.limit.*"
        walk.cursor, keys = self._client.scan(walk.cursor, pattern, STEP_KEYS)
        return [self._unprefixed(key.decode(errors="replace")) for key in keys]

    def _count_own_permits(self, limit: Limit) -> None:
        with self._client.pipeline(transaction=False) as pipeline:
            for permit in (each for each in self._permits if limit.in_use in each.counters):
                for counter in permit.counters:
                    pipeline.sadd(self._prefix + counter, permit.id)
            pipeline.execute()

    def _release_orphans(self, limit: Limit, keys: Sequence[str]) -> None:
        """Remove what belongs to no listed session. A session is never listed a second time."""
        counters = [self._prefix + key for key in keys if key.startswith(limit.in_use)]
        owners = {match[1] for match in map(_OF_SESSION.fullmatch, keys) if match}
        if not (counters or owners):
            return
        with self._client.pipeline(transaction=False) as pipeline:
            for counter in counters:
                pipeline.smembers(counter)
            pipeline.zrange(self._prefix + SESSIONS, 0, -1)  # last, or a new one could be missing
            *members, sessions = pipeline.execute()
            # A session's name ends with its id, and its permits begin with it.
            ids = {each.rpartition(b".")[2] for each in sessions}
            for counter, permits in zip(counters, members):  # noqa: B905 - Python 3.8
                if orphans := [each for each in permits if each.partition(b".")[0] not in ids]:
                    pipeline.srem(counter, *orphans)
            pipeline.execute()
        for session in owners.difference(self._unprefixed(each.decode()) for each in sessions):
            self._clear(session)

    def _list_again(self, limit: Limit, names: set[str], queues: Collection[str]) -> None:
        """Add those of some lines to their list that it lacks, if they belong to these queues."""
        key = self._prefix + list_of(limit.name)
        if not names or len(names) <= self._client.scard(key):
            return
        listed = {Line.of(limit, entry).name for entry in self._client.smembers(key)}
        deadline = time.monotonic() + RELISTING_S_MAX
        # In a fixed order, the lines of other queues could use up the time of every walk.
        unlisted = list(names - listed)
        random.shuffle(unlisted)
        while unlisted and time.monotonic() < deadline:
            name = unlisted.pop()
            for line in self._possible_lines(limit, name, queues):
                if line.name == name:
                    self._client.sadd(key, line.entry)

    def _possible_lines(self, limit: Limit, name: str, queues: Collection[str]) -> list[Line]:
        labels = _LABEL.findall(self._client.lindex(self._prefix + name, 0) or b"")
        if labels:
            return [Line(limit.name, queue, labels[-1].decode()) for queue in queues]
        # Workers before Cyme 0.5 write no label.
        return [Line.ranked(limit, queue, SHARED, step) for queue in queues for step in self._steps]
