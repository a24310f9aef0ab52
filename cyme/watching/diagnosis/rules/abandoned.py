"""Rule: which stray queues are only left over from earlier times?

Laws:

* a queue is abandoned if its messages are from before Cyme listened, and none has come since;
* a broker may not show how long a queue has been idle, and any reader resets that time. So a queue
  that the first search has found is also abandoned once it has not grown for ``LATELY_S``;
* a queue that has grown is never abandoned, nor is one whose alert has outlasted a restart.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from math import inf
from typing import Final, NamedTuple

from cyme.base.text.words import counted, duration
from cyme.models.inspection import StrayQueue
from cyme.models.latest import Latest
from cyme.values import replace
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.inputs import Facts
from cyme.watching.diagnosis.rules.rule import Note

#: Maximum number of stray queues that are remembered.
REMEMBERED_MAX: Final = 200

Strays = tuple[StrayQueue, ...]


class _Past(NamedTuple):
    depth: int
    idle_since: float
    abandoned_at: float


class StrayPasts:
    """The stray queues that the searches of one broker have found."""

    def __init__(self) -> None:
        self._pasts: Latest[tuple[str, str], _Past] = Latest(REMEMBERED_MAX)
        self._has_searched = False

    def split(
        self,
        strays: Iterable[StrayQueue],
        now: float,
        listened_s: float,
        alerted: Container[str] = (),
    ) -> tuple[Strays, Strays]:
        """Note the result of a search, and return the queues in use and the abandoned ones."""
        lists: dict[tuple[str, str], list[StrayQueue]] = {}  # Redis has one for each priority
        for each in strays:
            lists.setdefault((each.name, each.location), []).append(each)
        in_use = []
        abandoned = []
        for key, own in lists.items():
            depth = sum(it.depth for it in own)
            idle_s = min(it.idle_s or 0.0 for it in own)
            wait_s = 0.0 if idle_s > listened_s else inf if self._has_searched else LATELY_S
            if own[0].name in alerted:
                wait_s = inf
            past = self._pasts.get(key) or _Past(depth, now - idle_s, now + wait_s)
            # Fewer messages may be new ones too, after a purge.
            past = self._pasts[key] = past if depth == past.depth else _Past(depth, now, inf)
            if now < past.abandoned_at:
                in_use += own
            else:
                abandoned.append(replace(own[0], depth=depth, idle_s=now - past.idle_since))
        self._has_searched = True
        return tuple(in_use), tuple(abandoned)


def abandoned_queues(facts: Facts) -> Iterator[Note]:
    for each in facts.abandoned:
        if not each.has_workers and (not each.task or each.task in facts.known_tasks):
            where = f" in {each.location}" if each.location else ""
            yield Note(
                f"the queue {each.name}{where} has {counted(each.depth, 'old message')} and no "
                f"worker (none has arrived for at least {duration(each.idle_s or 0.0)})"
            )
