"""Check: is a task sent before the transaction that writes its row has committed?"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from cyme.watching.accounts.evidence import ERRORS_MIN, STRONG, Count, has_stopped
from cyme.watching.accounts.periods import Period
from cyme.watching.accounts.record import Kind
from cyme.watching.review.rules.inputs import ReviewedTask, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Fine, Statement

#: Django, peewee and MongoEngine raise the first, and SQLAlchemy the second.
_MISSING_ROW: Final = re.compile(r"DoesNotExist|NoResultFound|(Record|Row|Object|Entity)NotFound")

#: The retry must have found the row in this part of the tasks. Other rows are really gone.
FOUND_PART: Final = 0.5


def sent_too_early(_facts: ReviewFacts, task: ReviewedTask) -> Statement:
    for key, kind in task.account.kinds.items():
        if not _MISSING_ROW.search(kind.class_name):
            continue
        errors = task.errors(key)
        if errors.recovered < max(ERRORS_MIN, FOUND_PART * errors.tasks):
            continue
        periods = [each for each in task.account.periods if each.last_at >= kind.first_at]
        since = _tasks_in(each for each in periods if each.first_at > kind.last_at)
        during = Count(errors.tasks, _tasks_in(periods) - since)
        if not has_stopped(since, during, STRONG):
            return _item(task, kind, during, errors.recovered)
    return Fine()


def _tasks_in(periods: Iterable[Period]) -> int:
    # A task that succeeds at its retry counts for its error, and again for its success.
    return sum(each.runs - each.succeeded_at_retry for each in periods)


def _item(task: ReviewedTask, kind: Kind, during: Count, found: int) -> Item:
    return Item(
        check=Check.SENT_BEFORE_COMMIT,
        app=task.app,
        subject=task.name,
        reason=f"{task.name} is sent before its row is committed.",
        evidence=(
            f"{during.hits:.0f} of {during.runs:.0f} tasks raised {kind.message}.",
            f"{found} of them succeeded at a retry.",
        ),
        distance="A slower commit outlasts the retries, and a task may read the row's old values.",
        advice="Send the task after the commit; in Django, from a callback of "
        "transaction.on_commit. If it reads from a replica, let it read from the primary.",
        is_certain=False,
        weight=found,
    )
