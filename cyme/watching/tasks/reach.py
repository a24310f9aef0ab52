"""Says what a search of arguments has not read, and what an action by a filter takes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from cyme.base.text.values import cut
from cyme.base.text.words import counted, first_few
from cyme.models.figures.vitals import QueueVitals
from cyme.watching.attempts.snapshot import TaskSnapshot
from cyme.watching.listing.filters import TaskFilter

#: A search counts at most this many tasks whose arguments have gaps.
GAPS_COUNTED_MAX: Final = 100

#: An action lists this many of its tasks, with this many characters of their arguments.
LISTED_MAX: Final = 50
LISTED_CHARS_MAX: Final = 200


class ChosenTask(Struct, frozen=True, kw_only=True):
    """A task that a cancel or a retry takes. Its arguments are masked, or None if not shown."""

    uuid: str
    name: str = ""
    args: str | None = None
    kwargs: str | None = None


def taken(task: TaskSnapshot) -> ChosenTask:
    return ChosenTask(
        uuid=task.uuid,
        name=task.name,
        args=cut(task.args or "", LISTED_CHARS_MAX) or None,
        kwargs=cut(task.kwargs or "", LISTED_CHARS_MAX) or None,
    )


def note_on_gaps(tasks: Sequence[TaskSnapshot]) -> str | None:
    if not tasks:
        return None
    at_least = "at least " if len(tasks) >= GAPS_COUNTED_MAX else ""
    names = first_few(sorted({each.name for each in tasks}), most=3)
    return (
        f"The arguments of {at_least}{counted(len(tasks), 'task')} are cut or nested too deeply, "
        f"so a search reads them only in part: {names}."
    )


def note_on_unsearched(count: int) -> str:
    tasks = counted(count, "other task")
    return f"The arguments of {tasks} are cut or unknown, so the search may have missed a match."


def note_on_waiting(wanted: TaskFilter, queues: Iterable[QueueVitals]) -> str | None:
    filled = {
        each.name
        for each in queues
        if each.app and each.depth
        if each.app in (wanted.apps or [each.app]) and each.name in (wanted.queues or [each.name])
    }
    if not filled:
        return None
    names = first_few(sorted(filled), most=3)
    return f"This search leaves out the tasks that wait in queues: {names}."
