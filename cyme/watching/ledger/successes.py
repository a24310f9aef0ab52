"""Joins the events of each task that simply succeeds, so that the ledger handles the task once.

Most tasks are received, started and ended by one worker at their first try. Such a *success* is
also what a branch gives up first when it falls behind: it can drop the whole task, and leaves no
task half recorded. The successes of a burst pass as one list, so that the ledger can count them
together. All other events pass unchanged.

Laws:

* the events of one task keep their order, and so do the ends of the tasks of one name. Otherwise
  failures would seem to come in a row;
* no event of a worker overtakes a success.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from typing import Final

from cyme.models.task_events import RECEIVED, SENT, STARTED, SUCCEEDED, TaskEvent, WorkerEvent

#: At most this many tasks wait for their ends. Beyond that, the oldest passes as single events.
WAITING_MAX: Final = 50_000

#: So many successes, or those of so many names, pass before their burst ends. Counting them holds
#: the event loop, and each name is counted by itself.
JOINED_MAX: Final = 300
JOINED_NAMES_MAX: Final = 30

_BEGINNINGS: Final = frozenset({SENT, RECEIVED, STARTED})

#: The events of a success: its ``sent`` if it has one, then its receipt, its start and its end.
Success = list[TaskEvent]


class Detail(IntEnum):
    """What a branch keeps of a success."""

    NOTHING = 0
    COUNTS = 1
    ALL = 2


#: A branch keeps only this much once its backlog is so many seconds old, or so full.
_LIMITS: Final = ((Detail.NOTHING, 10.0, 0.75), (Detail.COUNTS, 5.0, 0.5))


def affordable_detail(lag_s: float, fill: float) -> Detail:
    for detail, lag_s_max, fill_max in _LIMITS:
        if lag_s > lag_s_max or fill > fill_max:
            return detail
    return Detail.ALL


class Successes:
    """Keeps the first events of new tasks until their ends, or until ``release``.

    Args:
        is_known: Returns whether an earlier event of a task has passed.
    """

    def __init__(self, is_known: Callable[[str], object]) -> None:
        self._is_known = is_known
        self._waiting: OrderedDict[str, list[TaskEvent]] = OrderedDict()
        self._joined: dict[str, Success] = {}
        self._before_gap: dict[str, list[TaskEvent]] = {}

    def join(
        self, events: Iterable[TaskEvent | WorkerEvent], released_max: int, *, is_last: bool = True
    ) -> Iterator[list[Success] | TaskEvent | WorkerEvent]:
        """Yield successes and other events. Up to ``released_max`` unfinished tasks pass too.

        Args:
            is_last: Whether these events end a burst. Otherwise the rest may have further ends.
        """
        names: dict[str, str] = {}  # only the first events of a task have its name
        for each in self._join(events, released_max, is_last=is_last):
            if isinstance(each, list):
                self._joined[each[0].uuid] = each
                continue
            if isinstance(each, WorkerEvent) or each.uuid in self._joined:
                yield from self._pass_joined()
            elif each.kind in _BEGINNINGS:
                names[each.uuid] = each.name or names.get(each.uuid, "")
            else:
                yield from self._pass_joined(names.get(each.uuid))
            yield each
        if is_last or self._has_enough():
            yield from self._pass_joined()

    def _has_enough(self) -> bool:
        names = {events[0].name for events in self._joined.values()}
        return len(self._joined) >= JOINED_MAX or len(names) >= JOINED_NAMES_MAX

    def _pass_joined(self, name: str | None = None) -> Iterator[list[Success] | TaskEvent]:
        """Yield the successes of a name, or all without one."""
        joined = self._joined
        uuids = [uuid for uuid, it in joined.items() if it[0].name == name] if name else [*joined]
        successes = []
        for uuid in uuids:
            if self._is_known(uuid):  # a branch has reported its sending
                yield from joined.pop(uuid)
            else:
                successes.append(joined.pop(uuid))
        if successes:
            yield successes

    def _join(
        self, events: Iterable[TaskEvent | WorkerEvent], released_max: int, *, is_last: bool
    ) -> Iterator[Success | TaskEvent | WorkerEvent]:
        waiting = self._waiting
        for event in events:
            if isinstance(event, WorkerEvent):
                # A heartbeat counts the running tasks, so it must not overtake their starts.
                own_tasks = self._waiting_at(event.node)[:released_max] if released_max else []
                released_max -= len(own_tasks)
                for uuid in own_tasks:
                    yield from waiting.pop(uuid)
                own = event.own_state
                yield from waiting.pop(event.ignored if own is None else own.uuid, ())
                yield event
                continue
            uuid = event.uuid
            kind = event.kind
            earlier = waiting.get(uuid)
            if earlier is None and uuid in self._before_gap:
                earlier = waiting[uuid] = self._before_gap.pop(uuid)
            if earlier is None:
                is_first = (kind is RECEIVED or kind is SENT) and _is_first_try(event)
                if is_first and uuid not in self._joined and not self._is_known(uuid):
                    waiting[uuid] = [event]
                else:
                    yield event
            elif not _extend(earlier, event):
                yield from waiting.pop(uuid)
                yield event
            elif kind is SUCCEEDED:
                yield waiting.pop(uuid)
        yield from self._oldest(max(released_max if is_last else 0, len(waiting) - WAITING_MAX))

    def _waiting_at(self, node: str) -> list[str]:
        return [uuid for uuid, events in self._waiting.items() if events[-1].node == node]

    def release(self, tasks_max: int) -> Iterator[list[Success] | TaskEvent]:
        """Yield all successes, and the events of the unfinished tasks that have waited longest."""
        yield from self._pass_joined()
        yield from self._oldest(tasks_max)

    def _oldest(self, tasks_max: int) -> Iterator[TaskEvent]:
        for _ in range(min(tasks_max, len(self._waiting))):
            yield from self._waiting.popitem(last=False)[1]

    def note_gap(self) -> None:
        """Let the waiting tasks pass only with a further event, because their ends may be lost."""
        if len(self._before_gap) + len(self._waiting) > WAITING_MAX:
            self._before_gap.clear()
        self._before_gap.update(self._waiting)
        self._waiting.clear()


def _is_first_try(event: TaskEvent) -> bool:
    return not (event.retries or event.has_eta)


def _extend(events: list[TaskEvent], event: TaskEvent) -> bool:
    """Add an event to those of its task if they can still become a success."""
    last = events[-1]
    kind = event.kind
    if kind is STARTED or kind is SUCCEEDED:
        is_next = last.kind is (RECEIVED if kind is STARTED else STARTED)
        fits = is_next and event.node == last.node and event.at >= last.at
        fits = fits and not (event.name or event.exception)
    elif kind is SENT and events[0].kind is not SENT and _is_first_try(event):
        if event.name != events[0].name:  # one of them is a shadow name
            return False
        events.insert(0, event)  # a worker may report sooner than the sender
        return True
    else:
        fits = kind is RECEIVED and last.kind is SENT and _is_first_try(event)
        fits = fits and event.name == last.name
    if fits:
        events.append(event)
    return fits
