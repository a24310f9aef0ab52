"""Compares the outline of a group's release with that of its earlier code.

Laws:

* A waiting message fails a release only if the earlier code takes it, and the new code does not.
* New senders run during a rollout. So a message whose arguments are unknown is only a doubt.
* So is a message of a task whose arguments other code may change.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.base.text.words import counted
from cyme.models.releases import Verdict
from cyme.models.releases.groups import GroupRelease, Histories, group_title
from cyme.models.releases.outlines import Outline
from cyme.models.running_workers import RunningWorker
from cyme.values import replace
from cyme.watching.releases.rules.periodic_tasks import doubt_about_removed
from cyme.watching.releases.rules.report import named
from cyme.watching.releases.rules.signatures import Narrowed, narrowed_among
from cyme.watching.releases.rules.waiting_calls import Waiting
from cyme.worker_protocol.additions import OUTLINE_ADDITION

#: Beside its latest release, a group keeps the outlines of this many that it may return to.
EARLIER_OUTLINES_MAX: Final = 2


class Review(NamedTuple):
    """An ``objection`` fails a release. While it ``is_open``, a later look may settle a doubt."""

    objection: str = ""
    doubts: tuple[str, ...] = ()
    is_open: bool = False


class Difference(Struct, frozen=True):
    """What a release has taken away. ``indirect`` are its tasks that are not ``is_direct``."""

    narrowed: Sequence[Narrowed]
    indirect: frozenset[str]
    removed_entries: Sequence[str]

    @property
    def tasks(self) -> set[str]:
        """The tasks whose waiting messages matter."""
        return {each.task for each in self.narrowed}

    def review(self, waiting: Waiting) -> Review:
        doubts = []
        for task in self.narrowed:
            calls = Counter(each.call for each in waiting.calls if each.task == task.task)
            refusals = {it: why for it in calls if it is not None and (why := task.new_refusal(it))}
            refused = sum(calls[each] for each in refusals)
            if refused and task.task not in self.indirect:
                return Review(_objection(task.task, refused, min(refusals.values())))
            if at_risk := refused + calls[None]:
                messages = counted(at_risk, "waiting message")
                doubts.append(
                    f"the new {task.task} has other parameters, and may refuse {messages}"
                )
        if not waiting.is_whole:
            tasks = named(sorted(self.tasks))
            doubts.append(f"Cyme could not check all waiting messages against the new {tasks}")
        doubts += map(doubt_about_removed, self.removed_entries)
        # Such a message is on its way to another worker, or its worker is busy.
        is_open = any(each.is_scheduled and each.call is None for each in waiting.calls)
        return Review(doubts=tuple(doubts), is_open=is_open)


def _objection(task: str, count: int, why: str) -> str:
    return (
        f"the new {task} refuses the arguments of at least {counted(count, 'waiting message')}: "
        f"{why}. Keep the task compatible with its waiting messages, or cancel them"
    )


def difference(old: Outline, new: Outline) -> Difference:
    before = {each.name: each.signature for each in old.tasks}
    after = {each.name: each.signature for each in new.tasks}
    indirect = frozenset(each.name for each in new.tasks if not each.is_direct)
    # Entries without a name of their own share that of their task.
    removed = () if new.periodic is None else Counter(old.periodic) - Counter(new.periodic)
    return Difference(narrowed_among(before, after), indirect, sorted(removed))


def may_describe(worker: RunningWorker) -> bool:
    """Return whether a worker has the addition, or may have been too busy to announce it."""
    if not worker.runs:
        return False
    return OUTLINE_ADDITION in worker.additions if worker.has_answered else worker.is_identified


def without_outline(trial: GroupRelease, new: Sequence[RunningWorker]) -> Review:
    """Review a release whose workers have not sent their outline, as the earlier ones did."""
    if any(each.has_answered and OUTLINE_ADDITION not in each.additions for each in new):
        return Review()
    doubt = (
        f"no new worker of {group_title(trial.group)} has answered, so Cyme has not compared "
        "the parameters and the periodic tasks"
    )
    return Review(doubts=(doubt,), is_open=True)


def predecessor(trial: GroupRelease, histories: Histories) -> GroupRelease | None:
    """Return the release whose messages a trial inherits. Other queues make another group."""
    releases = (each for history in histories.values() for each in history)
    kept = [each for each in releases if each.is_kept and each.label != trial.label]
    own = [each for each in kept if each.group == trial.group]
    related = (it for it in kept if it.group in trial.replaces or {*it.queues} & {*trial.queues})
    return max(own or related, key=lambda each: each.reached_at, default=None)


def comparable(history: Sequence[GroupRelease]) -> list[GroupRelease]:
    """Return the releases of a group whose outlines a trial may need."""
    earlier = [each for each in history[1:] if each.is_kept]
    return [history[0], *earlier[:EARLIER_OUTLINES_MAX]]


def refused(trial: GroupRelease, objection: str, now: float) -> GroupRelease:
    ended = replace(trial, verdict=Verdict.FAILED, ended_at=now, is_suspect=False)
    return replace(ended, reason=objection, waits_for="")
