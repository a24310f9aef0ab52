"""Check: do the tasks of a name answer an outage with many retries at a fixed pace?"""

from __future__ import annotations

import builtins
from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from statistics import median
from typing import Final

from cyme.base.text.words import counted, duration, fine_duration
from cyme.watching.accounts.kinds import Nature
from cyme.watching.accounts.record import Account, Kind
from cyme.watching.review.rules.inputs import Retried, ReviewedTask, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Fine, Statement

#: A burst has so many retries within so many seconds, of so many tasks that retry repeatedly.
BURST_RETRIES_MIN: Final = 20
BURST_S: Final = 60.0
TASKS_MIN: Final = 5

#: The pauses grow if the last is this many times the first, and so many seconds longer.
GROWTH_FACTOR: Final = 1.25
GROWTH_S_MIN: Final = 0.3

#: Pauses within so many seconds are equal. Those of Celery's back-off differ by whole seconds.
EQUAL_S: Final = 0.7

#: Celery's pauses begin at random below the present one, so the cure allows at least so many.
RETRIES_MIN: Final = 10

#: This module makes its classes at run time, so nobody can import them.
_FACTORY: Final = "botocore.errorfactory"


def outage_of(account: Account) -> Kind | None:
    """Return the latest error of another service, if the tasks have retried enough for a burst."""
    kinds = (each for each in account.kinds.values() if each.pause_s is not None)
    retried = [each for each in kinds if each.nature is Nature.OUTAGE]
    retries = (each.work.repeated - each.succeeded_at_retry for each in account.periods)
    if not retried or sum(retries) < BURST_RETRIES_MIN:
        return None
    return max(retried, key=lambda each: each.last_at)


def without_backoff(facts: ReviewFacts, task: ReviewedTask) -> Statement:
    kind = outage_of(task.account)
    pauses_s = [_pauses_s(each) for each in task.retried]
    latest = [each for each in pauses_s if len(each) > 1][:TASKS_MIN]
    if kind is None or len(latest) < TASKS_MIN:
        return Fine()
    if _may_back_off(facts, task):
        return Fine()
    first_s = median(each[0] for each in latest)
    last_s = median(each[-1] for each in latest)
    does_grow = last_s >= max(GROWTH_FACTOR * first_s, first_s + GROWTH_S_MIN)
    burst = _largest_burst(task.retried)
    if does_grow or first_s > BURST_S or burst < BURST_RETRIES_MIN:
        return Fine()
    return _item(task, kind, last_s, burst)


def _may_back_off(facts: ReviewFacts, task: ReviewedTask) -> bool:
    """Return whether Celery may choose the pauses. They are random then, and need not grow.

    A task's own call of ``retry()`` ignores the options. Equal pauses on the present workers show
    such a call.
    """
    if not any(it.has_backoff and it.has_autoretry for _, it in task.options()):
        return False
    since = facts.now - min(each.facts.state_s for each in task.workers)
    present = [it for it in task.retried if len(it.attempts) > 1 and it.attempts[0][0] > since]
    pauses_s = [pause_s for each in present for pause_s in _pauses_s(each)]
    return len(pauses_s) < BURST_RETRIES_MIN or max(pauses_s) - min(pauses_s) > EQUAL_S


def _pauses_s(task: Retried) -> list[float]:
    """Return the pauses. One mean stands for those around the attempts that are left out."""
    pauses_s = [start - end for (_, end), (start, _) in pairwise(task.attempts)]
    return [each / (1 + task.left_out) for each in pauses_s[:1]] + pauses_s[1:]


def _largest_burst(tasks: Sequence[Retried]) -> int:
    starts = sorted(start for each in tasks for start, _ in each.attempts[1:])
    return max(bisect_right(starts, at + BURST_S) - index for index, at in enumerate(starts))


def _item(task: ReviewedTask, kind: Kind, pause_s: float, burst: int) -> Item:
    failed = [each for each in task.retried if each.has_failed]
    distance = "The retries load the service while it is down, and hit it together when it is back."
    if failed:
        lasted_s = median(each.attempts[-1][1] - each.attempts[0][0] for each in failed)
        distance = (
            f"The retries run out after {duration(lasted_s)}, and "
            f"{counted(len(failed), 'recent task')} failed for that."
        )
    cure, advice = _cure(task, kind, pause_s)
    return Item(
        check=Check.RETRY_WITHOUT_BACKOFF,
        app=task.app,
        subject=task.name,
        reason=f"{task.name} retries every {fine_duration(pause_s)}, without back-off.",
        evidence=(f"At least {burst} retries came within a minute, after {kind.message}.",),
        distance=distance,
        cure=cure,
        advice=advice,
        weight=burst,
    )


def _cure(task: ReviewedTask, kind: Kind, pause_s: float) -> tuple[str, str]:
    declared = [options for _, options in task.options()]
    error = kind.handled_class or kind.class_name
    own_call = f"Let the task raise {error}, because its own call of retry() ignores retry_backoff."
    effect = "Celery then doubles each pause, and varies it."
    options = _backoff_options(task, pause_s)
    if any(each.has_autoretry and not each.has_backoff for each in declared):
        # A line with autoretry_for would replace the errors that the task lists there.
        advice = (
            f"Add the options to the task, and make sure that its autoretry_for covers {error}."
        )
        return f"@app.task({options})", f"{advice} {own_call} {effect}"
    importing, name = _named(kind)
    if not name or not declared or any(each.has_autoretry for each in declared):
        advice = "Give the task retry_backoff, and import the error's class for its autoretry_for."
        return "", f"{advice} {own_call} {effect}"
    decorator = f"@app.task(autoretry_for=({name},), {options})"
    if importing:
        return f"{importing}\n{decorator}", f"Add the import and the options. {own_call} {effect}"
    return decorator, f"Add the options to the task. {own_call} {effect}"


def _backoff_options(task: ReviewedTask, pause_s: float) -> str:
    """Return options that shorten neither the pause nor the number of retries."""
    backoff = f"retry_backoff={round(pause_s) if round(pause_s) > 1 else True}"
    limits = [options.max_retries for _, options in task.options()]
    if None in limits:
        return backoff
    seen = (len(each.attempts) + each.left_out - 1 for each in task.retried)
    return f"{backoff}, max_retries={max(RETRIES_MIN, *seen, *filter(None, limits))}"


def _named(kind: Kind) -> tuple[str, str]:
    """Return the import that an error needs, and its name after that; no name if it is unknown.

    Libraries reuse the names of Python's errors and of each other's. So the import has an alias.
    """
    *modules, name = parts = kind.handled_class.split(".")
    module = ".".join(modules)
    if name != kind.class_name.rpartition(".")[2] or not all(map(str.isidentifier, parts)):
        return "", ""
    if not module:
        return "", name if hasattr(builtins, name) else ""
    if module == _FACTORY or not module.islower():  # or a class within a class
        return "", ""
    alias = modules[0].title().replace("_", "") + name
    return f"from {module} import {name} as {alias}", alias
