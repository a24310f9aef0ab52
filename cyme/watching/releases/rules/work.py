"""What it means for a release if its tasks do other work than with the earlier code.

Laws:

* Such a change may be meant, so it is a doubt and never a fault. Its sentence has both figures.
* Thin evidence is no doubt, and only lengthens the trial. Strong evidence does not.
* The baseline is the last release that ran the task. So only one release is blamed for a change.
* A change that the earlier code shows at the same time is not the release's.
* A task that is sent for the first time is no doubt, because it loses and doubles nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from msgspec import Struct

from cyme.base.text.words import fine_duration
from cyme.values import replace
from cyme.watching.accounts import work_changes
from cyme.watching.accounts.evidence import STRONG, SUGGESTIVE
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.record import Account
from cyme.watching.accounts.samples import Sides
from cyme.watching.accounts.work import Discard, Work, total_work
from cyme.watching.accounts.work_changes import Shift

#: Fewer runs may be the first ones of new processes, which are slow, or be of one customer.
RUNS_MIN: Final = 8

#: The tasks that a run has sent have this many seconds to reach a worker.
ARRIVAL_S: Final = 3.0

_Test = Callable[[Work, Work], Shift | None]


class WorkChange(Struct, frozen=True, kw_only=True):
    """``missing`` is the task that is sent less often, if that is the change."""

    text: str
    is_certain: bool
    missing: str = ""


class WorkVerdict(Struct, frozen=True):
    """Cyme sees a send when its task arrives. So a backlog may hide the missing tasks."""

    changes: tuple[WorkChange, ...] = ()

    @property
    def missing(self) -> frozenset[str]:
        return frozenset(each.missing for each in self.changes if each.is_certain and each.missing)

    def is_open(self, *, has_backlog: bool) -> bool:
        """Return whether more time may confirm or refute a change."""
        may_arrive = has_backlog and bool(self.missing)
        return may_arrive or not all(each.is_certain for each in self.changes)

    def doubts(self, *, has_backlog: bool) -> Iterator[str]:
        for each in self.changes:
            if each.is_certain:
                may_wait = has_backlog and each.missing
                yield f"{each.text}, unless they still wait in a queue" if may_wait else each.text


def judged(records: Sequence[Account], sides: Sides, now: float) -> WorkVerdict:
    tasks = (_task(each, sides, now) for each in records if each.name)
    return WorkVerdict(tuple(change for task in tasks if task for change in task.changes()))


class _Task(NamedTuple):
    """The work of one task.

    Attributes:
        beside: That of the earlier code, since the release has run the task.
        settled: That of the release, without the runs whose tasks may be on their way.
    """

    name: str
    old: Work
    beside: Work
    new: Work
    settled: Work

    def changes(self) -> Iterator[WorkChange]:
        for name in sorted(self.old.sent):
            yield from self._sends(name)
        for discard in Discard:
            if shift := self._shift(partial(work_changes.more_discarded, discard=discard)):
                yield self._change(shift, f"ends as {discard} in {_shares(shift)}")
        # The sender sets the ETA, so old workers get the late tasks of the new code too.
        if shift := self._shift(work_changes.more_held, is_controlled=False):
            yield self._change(shift, f"waits for a later ETA in {_shares(shift)}")
        if shift := self._shift(work_changes.slowdown):
            before = fine_duration(shift.before)
            after = fine_duration(shift.after)
            yield self._change(shift, f"took about {before}, and now takes about {after}")
        if shift := self._shift(work_changes.leak):
            before = _size(shift.before)
            after = _size(shift.after)
            yield self._change(shift, f"kept {before} of memory a run, and now keeps {after}")

    def _sends(self, name: str) -> Iterator[WorkChange]:
        fan_out = self._fan_out(name)
        per_run = self._sends_per_run(name)
        changes = [each for each in (fan_out, per_run) if each]
        if changes:
            yield max(changes, key=lambda each: each.is_certain)

    def _fan_out(self, name: str) -> WorkChange | None:
        shift = self._shift(partial(work_changes.changed_fan_out, name=name))
        return self._change(shift, _sent(shift, f"{name} at a time")) if shift else None

    def _sends_per_run(self, name: str) -> WorkChange | None:
        test = partial(work_changes.changed_sends, name=name)
        shift = self._shift(test)
        if shift is None:
            return None
        change = self._change(shift, _sent(shift, f"{name} a run"))
        if shift.after > shift.before:
            return change
        settled = test(self.old, self.settled)
        is_certain = settled is not None and settled.after < settled.before and _is_certain(settled)
        return replace(change, is_certain=is_certain, missing=name)

    def _shift(self, test: _Test, *, is_controlled: bool = True) -> Shift | None:
        shift = test(self.old, self.new)
        if shift is None or shift.evidence < SUGGESTIVE:
            return None
        has_control = is_controlled and _tasks(self.beside) >= RUNS_MIN
        if has_control and test(self.beside, self.new) is None:
            return None
        return shift

    def _change(self, shift: Shift, words: str) -> WorkChange:
        return WorkChange(text=f"{self.name} {words}", is_certain=_is_certain(shift))


def _task(record: Account, sides: Sides, now: float) -> _Task | None:
    new = [each for each in sides.new(record) if each.first_at >= sides.since]
    if not new:
        return None
    old = sides.old(record)
    settled = _work(new)
    settled.done = sum(each.work.done for each in new if each.last_at <= now - ARRIVAL_S)
    beside = [each for each in old if each.first_at >= new[0].first_at]
    return _Task(record.name, _baseline(old), _work(beside), _work(new), settled)


def _baseline(old: Sequence[Period]) -> Work:
    for release in sorted({each.release for each in old}, reverse=True):
        work = _work([each for each in old if each.release == release])
        if _tasks(work) >= RUNS_MIN:
            return work
    return Work()


def _work(periods: Sequence[Period]) -> Work:
    return total_work(each.work for each in periods)


def _tasks(work: Work) -> int:
    return work.done + work.discarded


def _is_certain(shift: Shift) -> bool:
    return shift.runs >= RUNS_MIN and shift.evidence >= STRONG


def _shares(shift: Shift) -> str:
    return f"{100 * shift.after:.0f} % of its tasks (before: {100 * shift.before:.0f} %)"


def _sent(shift: Shift, unit: str) -> str:
    return f"sent {_number(shift.before)} {unit}, and now sends {_number(shift.after)}"


def _number(mean: float) -> str:
    if not mean:
        return "none"
    return f"{mean:.1f}" if round(mean, 1) >= 1 else f"{mean:.2g}"


def _size(count: float) -> str:
    return f"{count / 1024**2:.1f} MB"
