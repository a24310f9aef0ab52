"""Compares the routes, queues, broker and signatures of new code with those of the running code.

Every change gets a sentence. Three kinds fail a deploy before its first restart, because no trial
is needed to see the harm: a task loses its last consumer, a task no longer takes a schedule's
arguments, or Cyme can no longer send a periodic task. A periodic task that the new code lacks is a
doubt, because no trial lasts until it is missed.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import Final

from msgspec import Struct

from cyme.base.text.words import first_few
from cyme.models.application import Application
from cyme.models.records import Release, ReleaseKind, Schedule
from cyme.models.releases import COMPARISON, STRANDING
from cyme.models.releases.outlines import Call
from cyme.watching.releases.rules.periodic_tasks import UnsentEntry, doubt_about_removed
from cyme.watching.releases.rules.signatures import Narrowed, narrowed, refusal

#: A check reports at most this many routes and schedules, and a sentence names this many.
LISTED_MAX: Final = 200
NAMED_MAX: Final = 5
SENTENCES_MAX: Final = 40

ON_PURPOSE: Final = "If that is intended, deploy with --allow-stranded-tasks"


class Route(Struct, frozen=True, kw_only=True):
    """The queue of some tasks with each code. ``before`` is empty for new tasks."""

    tasks: tuple[str, ...]
    before: str
    after: str


class Misfit(Struct, frozen=True, kw_only=True):
    """A schedule whose arguments fit its task in the running code, and not in the new one."""

    schedule: str
    task: str
    why: str


class Changes(Struct, frozen=True, kw_only=True):
    """What a branch has found in the new code of an app."""

    routes: tuple[Route, ...] = ()  # also those that stay
    #: The queues that a worker consumes from by default, before and after.
    consumed: tuple[tuple[str, ...], tuple[str, ...]] = ((), ())
    brokers: tuple[str, ...] = ()  # the masked URLs before and after; empty if they are one broker
    misfits: tuple[Misfit, ...] = ()
    unsent: tuple[UnsentEntry, ...] = ()
    narrowed: tuple[Narrowed, ...] = ()


class Consumers(Struct, frozen=True, kw_only=True):
    """The queues that the workers of a cluster consume from, also when they are stopped now."""

    named: frozenset[str] = frozenset()  # whatever the code of the app is
    has_default: bool = False  # whether an instance consumes from the queues that the code names


def between(old: Application, new: Application, schedules: Iterable[Schedule]) -> Changes:
    return Changes(
        routes=tuple(_routes(old, new)[:LISTED_MAX]),
        consumed=(old.consumed, new.consumed),
        misfits=tuple(_misfits(old, new, schedules)[:LISTED_MAX]),
        narrowed=tuple(narrowed(old, new)[:LISTED_MAX]),
    )


def _routes(old: Application, new: Application) -> list[Route]:
    old_queues = dict(old.routes)
    tasks_by_queues = defaultdict(list)
    for task, queue in new.routes:
        if task in old_queues or task not in old.tasks:  # otherwise a function has chosen its queue
            tasks_by_queues[old_queues.get(task, ""), queue].append(task)
    return [
        Route(tasks=tuple(tasks[:LISTED_MAX]), before=before, after=after)
        for (before, after), tasks in tasks_by_queues.items()
    ]


def _misfits(old: Application, new: Application, schedules: Iterable[Schedule]) -> list[Misfit]:
    before = dict(old.signatures)
    after = dict(new.signatures)
    in_both = before.keys() & after.keys()
    comparable = [each for each in schedules if each.is_enabled and each.task in in_both]
    misfits = []
    for schedule in comparable:
        why = _misfit(after[schedule.task], schedule)
        if why and not _misfit(before[schedule.task], schedule):
            misfits.append(Misfit(schedule=schedule.name, task=schedule.task, why=why))
    return misfits


def _misfit(signature: str, schedule: Schedule) -> str:
    args, kwargs = json.loads(schedule.arguments)
    return refusal(signature, Call(len(args), frozenset(kwargs)))


def _consumed(changes: Changes, consumers: Consumers) -> tuple[set[str], set[str]]:
    """Return the queues that have a consumer before the release, and after it."""
    before, after = changes.consumed if consumers.has_default else ((), ())
    return {*consumers.named, *before}, {*consumers.named, *after}


def stranded(every: Sequence[Changes], consumers: Consumers) -> list[Route]:
    """Return the routes of tasks that had a consumer, and would have none."""
    routes = []
    for changes in every:
        before, after = _consumed(changes, consumers)
        had_consumer = [route for route in changes.routes if route.before in before]
        routes += [route for route in had_consumer if route.after not in after]
    return routes


def is_reviewed(release: Release) -> bool:
    """Return whether the changes of a release may stop it, or be a doubt."""
    return release.kind is ReleaseKind.DEPLOY and COMPARISON not in (release.waived or ())


def doubts(release: Release, every: Sequence[Changes]) -> list[str]:
    removed = {each.name for changes in every for each in changes.unsent if each.is_removed}
    if STRANDING in (release.waived or ()) or not is_reviewed(release):
        return []
    return [doubt_about_removed(name) for name in sorted(removed)]


def objection(release: Release, every: Sequence[Changes], consumers: Consumers) -> str:
    """Return why a deploy must restart no worker; empty if it may."""
    waived = release.waived or ()
    if not is_reviewed(release):
        return ""
    if STRANDING not in waived and (routes := stranded(every, consumers)):
        return (
            f"the new code sends {_named(routes[0].tasks)} to {routes[0].after}, which no worker "
            f"would consume from. {ON_PURPOSE}"
        )
    if misfit := next((each for changes in every for each in changes.misfits), None):
        return (
            f"{misfit.task} would refuse the arguments of the schedule {misfit.schedule}: "
            f"{misfit.why}. Pause that schedule, and change it after the deploy"
        )
    dropped = [each for changes in every for each in changes.unsent if each.is_dropped]
    if STRANDING not in waived and dropped:
        return (
            f"Cyme could no longer send the periodic task {dropped[0].name}: {dropped[0].why}. "
            f"{ON_PURPOSE}"
        )
    return ""


def sentences(every: Sequence[Changes], consumers: Consumers) -> tuple[str, ...]:
    """Describe each change once, although several branches have found it."""
    lines: list[str] = []
    for changes in every:
        before, after = _consumed(changes, consumers)
        if changes.brokers:
            lines.append("The workers move from {} to {}.".format(*changes.brokers))
        old, new = map(set, changes.consumed)
        if consumers.has_default and old and new - old:
            lines.append(f"The workers begin to consume from {_named(sorted(new - old))}.")
        if consumers.has_default and old - new:
            lines.append(f"The workers stop consuming from {_named(sorted(old - new))}.")
        for route in changes.routes:
            gap = "" if route.after in after else " No worker consumes from that queue."
            has_moved = route.before not in ("", route.after)
            is_new_and_stranded = gap and before and not route.before
            if has_moved or is_new_and_stranded:
                instead = f", and not to {route.before}" if has_moved else ""
                lines.append(
                    f"The new code sends {_named(route.tasks)} to {route.after}{instead}.{gap}"
                )
        lines += [
            f"The new {it.task} refuses the arguments of the schedule {it.schedule}: {it.why}."
            for it in changes.misfits
        ]
        lines += [
            f"Cyme will not send the periodic task {it.name}: {it.why}." for it in changes.unsent
        ]
    return tuple(dict.fromkeys(lines))[:SENTENCES_MAX]


def _named(names: Collection[str]) -> str:
    return first_few(list(names), NAMED_MAX)
