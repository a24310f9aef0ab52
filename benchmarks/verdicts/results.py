"""The outcomes of trials, which of them are wrong, and their figures."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from statistics import median
from typing import NamedTuple, TypeVar

from benchmarks.verdicts.edits import Edit, Harm, Loss
from benchmarks.verdicts.plans import Change, Turn
from cyme.models.records import ReleaseState
from cyme.models.releases import OPEN
from tests.support.playing.defects import Defect, Planted

T = TypeVar("T")

#: A release must go back once its broken task has run so often.
RUNS_DUE = 40
#: A failing task must be named within so many runs or seconds, whichever is later.
NAMING_RUNS = 5
NAMING_S = 120.0
#: A task whose work has stopped must be named within so many seconds.
LOSS_S = 300.0
#: The event of a run has so many seconds to arrive.
ARRIVAL_S = 1.0


def is_finding_due(planted: Planted, now_s: float) -> bool:
    defect = planted.defect
    runs = planted.runs
    if defect.share < 1:
        return len(runs) >= RUNS_DUE
    runs_due = NAMING_RUNS if defect.error else 1  # One task that hangs may block all others.
    return len(runs) >= runs_due and now_s + ARRIVAL_S >= runs[0].at_s + NAMING_S


def names(text: str, defect: Defect) -> bool:
    """Return whether a text names the task and the error of a defect."""
    return defect.task in text and (defect.error is None or defect.error.exception in text)


@dataclass(frozen=True, slots=True, kw_only=True)
class Judged:
    """A release with its verdict."""

    label: str
    state: ReleaseState
    reason: str
    doubts: tuple[str, ...]
    took_s: float
    runs: int  # of the changed task with the new code, until the verdict
    struck: int  # those of them that a defect spoiled

    @property
    def is_back(self) -> bool:
        return self.state in {ReleaseState.REVERTING, ReleaseState.REVERTED, ReleaseState.FAILED}

    @property
    def has_doubt(self) -> bool:
        return not self.is_back and bool(self.doubts)

    def _described(self, truth: str) -> str:
        doubts = "".join(f" DOUBT {each}" for each in self.doubts)
        return f"{self.label} [{truth}] {self.state} in {self.took_s:.0f} s: {self.reason}{doubts}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Deploy(Judged):
    """A release of unchanged code, or of code with a defect."""

    change: Change
    defect: Defect | None
    is_named_later: bool | None = None  # None unless it was kept, and its task ran often enough

    @property
    def is_named(self) -> bool:
        texts = (self.reason,) if self.is_back else self.doubts
        return any(self.defect and names(each, self.defect) for each in texts)

    @property
    def is_silent(self) -> bool:
        return bool(self.struck) and not self.is_back and not self.is_named

    @property
    def wrong(self) -> str:
        """What is wrong with the verdict; empty if nothing is."""
        faults = {
            "STUCK": self.state in OPEN,
            "FALSE ROLLBACK": self.is_back and self.defect is None,
            "KEPT": not self.is_back and self.runs >= RUNS_DUE,
            "SILENT": self.is_silent,
            "NOT NAMED LATER": self.is_named_later is False,
        }
        return ", ".join(name for name, is_true in faults.items() if is_true)

    def __str__(self) -> str:
        truth = f"{self.defect}; {self.struck} of {self.runs}" if self.defect else self.change
        return self._described(truth)


@dataclass(frozen=True, slots=True, kw_only=True)
class Edited(Judged):
    """A good release that changes the code."""

    edit: Edit
    task: str

    @property
    def wrong(self) -> str:
        if self.state in OPEN:
            return "STUCK"
        return "FALSE ROLLBACK" if self.is_back else ""

    def __str__(self) -> str:
        return self._described(f"{self.edit} in {self.task}; {self.runs} runs")


@dataclass(frozen=True, slots=True, kw_only=True)
class Harmful(Judged):
    """A bad release. A doubt names its harm if it has one of the ``signs``."""

    harm: Harm
    signs: tuple[str, ...]

    @property
    def harmed_runs(self) -> int:
        return self.struck if self.harm is Harm.SIGNATURE else self.runs

    @property
    def is_silent(self) -> bool:
        doubts = self.doubts
        if self.harm is not Harm.SIGNATURE:  # A doubt about an everyday error is beside the point.
            doubts = tuple(each for each in doubts if " raised " not in each)
        is_named = any(sign in doubt for sign in self.signs for doubt in doubts)
        return self.harmed_runs > 0 and not self.is_back and not is_named

    @property
    def wrong(self) -> str:
        if self.state in OPEN:
            return "STUCK"
        if self.is_silent:
            return "SILENT"
        is_kept = self.harmed_runs > 0 and not self.is_back
        return "KEPT" if is_kept and self.harm.is_certain else ""

    def __str__(self) -> str:
        return self._described(f"{self.harm}; {self.harmed_runs} runs")


class Health(NamedTuple):
    label: str
    length_s: float
    alerts: tuple[str, ...]

    @property
    def wrong(self) -> str:
        return "FALSE ALARM" if self.alerts else ""

    def __str__(self) -> str:
        return "\n    ".join((self.label, *self.alerts))


class Naming(NamedTuple):
    label: str
    turn: Turn
    defect: Defect
    is_named: bool | None  # None if the task ran too seldom
    runs: int
    took_s: float  # since its first failure

    @property
    def wrong(self) -> str:
        return "NOT NAMED" if self.is_named is False else ""

    def __str__(self) -> str:
        return f"{self.label} [{self.turn}: {self.defect}] {self.runs} runs, {self.took_s:.0f} s"


class Incident(NamedTuple):
    label: str
    loss: Loss
    is_named: bool
    took_s: float

    @property
    def wrong(self) -> str:
        return "" if self.is_named else "NOT NAMED"

    def __str__(self) -> str:
        return f"{self.label} [{self.loss}] {self.took_s:.0f} s"


Result = Deploy | Edited | Harmful | Health | Naming | Incident


class Figure(NamedTuple):
    name: str
    value: str
    is_met: bool = True

    def __str__(self) -> str:
        return f"  {self.name:<56}{self.value}{'' if self.is_met else '  MISSED'}"


def figures(results: Sequence[Result]) -> Iterator[Figure]:
    """Yield the figures of the results of one kind of trial."""
    if deploys := [each for each in results if isinstance(each, Deploy)]:
        yield from (_of_good if deploys[0].defect is None else _of_broken)(deploys)
    if edited := [each for each in results if isinstance(each, Edited)]:
        yield from _of_edited(edited)
    if harmful := [each for each in results if isinstance(each, Harmful)]:
        yield from _of_harmful(harmful)
    if judged := [each for each in results if isinstance(each, Judged)]:
        yield _share("never ended", judged, lambda it: it.state in OPEN, most=0)
    if incidents := [each for each in results if isinstance(each, Incident)]:
        yield _share("named within 5 minutes", incidents, lambda it: it.is_named, least=1)
        yield _spread("seconds until then", (it.took_s for it in incidents if it.is_named))
    if days := [each for each in results if isinstance(each, Health)]:
        alerts = sum(len(it.alerts) for it in days)
        hours = sum(it.length_s for it in days) / 3600
        yield Figure("alerts", f"{alerts} in {hours:.1f} hours", 30 * alerts <= len(days))
        yield _share("days with an alert", days, lambda it: it.alerts)
    if turns := [it for it in results if isinstance(it, Naming) and it.is_named is not None]:
        yield _share("named within 5 runs or 2 minutes", turns, lambda it: it.is_named, least=1)
        yield _spread("runs until then", (it.runs for it in turns if it.is_named))
        yield _spread("seconds until then", (it.took_s for it in turns if it.is_named))


def _of_good(deploys: Sequence[Deploy]) -> Iterator[Figure]:
    yield _share("rolled back", deploys, lambda it: it.is_back, most=0.005)
    yield _share("kept with a doubt", deploys, lambda it: it.has_doubt, most=0.1)
    yield _spread("seconds of those kept", (it.took_s for it in deploys if not it.is_back))


def _of_edited(releases: Sequence[Edited]) -> Iterator[Figure]:
    same_work = [each for each in releases if not each.edit.changes_work]
    yield _share("rolled back", releases, lambda it: it.is_back, most=0.01)
    yield _share("kept with a doubt", releases, lambda it: it.has_doubt)
    yield _share("a doubt, if no work changes", same_work, lambda it: it.has_doubt, most=0.1)
    yield _spread("seconds of those kept", (it.took_s for it in releases if not it.is_back))


def _of_harmful(releases: Sequence[Harmful]) -> Iterator[Figure]:
    shown = [each for each in releases if each.harmed_runs]
    due = [each for each in shown if each.harmed_runs >= RUNS_DUE]
    least = 0.95 if releases[0].harm.is_certain else 0.0
    yield _share("harm showed during the release", releases, lambda it: it.harmed_runs)
    yield _share("of those, rolled back", shown, lambda it: it.is_back, least=least)
    yield _share("of those, passed in silence", shown, lambda it: it.is_silent)
    yield _share("passed in silence after 40 harmed runs", due, lambda it: it.is_silent, most=0)


def _of_broken(deploys: Sequence[Deploy]) -> Iterator[Figure]:
    # A rollback ends the runs, so one that comes early counts among those that were due.
    shown = [each for each in deploys if each.struck]
    back = [each for each in shown if each.is_back]
    due = [each for each in shown if each.is_back or each.runs >= RUNS_DUE]
    followed = [each for each in deploys if each.is_named_later is not None]
    yield _share("defect showed during the release", deploys, lambda it: it.struck)
    yield _share("of those, rolled back", shown, lambda it: it.is_back)
    yield _share("of those, passed in silence", shown, lambda it: it.is_silent, most=0)
    yield _share("rolled back, unless kept before 40 runs", due, lambda it: it.is_back, least=0.95)
    yield _share("rollbacks that name the task and the error", back, lambda it: it.is_named)
    yield _share("kept, and a finding names it in time", followed, lambda it: it.is_named_later)
    yield _spread("runs until a rollback", (each.runs for each in back))
    yield _spread("seconds of a release that goes back", (each.took_s for each in back))


def _share(
    name: str, every: Sequence[T], counts: Callable[[T], object], least: float = 0, most: float = 1
) -> Figure:
    if not every:
        return Figure(name, "0 of 0")
    count = sum(bool(counts(each)) for each in every)
    share = count / len(every)
    return Figure(name, f"{count} of {len(every)} ({share:.1%})", least <= share <= most)


def _spread(name: str, values: Iterable[float]) -> Figure:
    if not (ordered := sorted(values)):
        return Figure(name, "-")
    high = ordered[int(0.9 * len(ordered))]
    return Figure(name, f"median {median(ordered):.0f}, 90 % {high:.0f}, most {ordered[-1]:.0f}")
