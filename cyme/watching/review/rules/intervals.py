"""Check: does a beat restart so often that one of its intervals never ends?

A beat that has lost its file counts each interval from its own start. A container loses that file
at each deploy.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Final

from cyme.base.text.words import counted, duration
from cyme.watching.accounts.arrivals import Arrivals, last_arrival_at
from cyme.watching.accounts.record import Account
from cyme.watching.review.rules.inputs import BeatEntry, ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Doubt, Fine, Statement

#: An entry is missing after so many of its intervals.
INTERVALS_MIN: Final = 2

#: Another entry shows that the beat runs if this part of its runs has come in that time.
GOING_PART: Final = 0.5

#: A gap between two runs shows a restart if it is so much longer than their interval, in seconds.
DELAY_S_MIN: Final = 1.0


def never_due(facts: ReviewFacts) -> Iterator[Statement]:
    for app, entries in facts.beats.items():
        if entries is None:
            yield Doubt(
                f"Cyme has not read the beat_schedule of the app {app}; 'cyme watch -A' reads it"
            )
            continue
        yield Fine()
        accounts = {each.name: each.account for each in facts.tasks if each.app == app}
        for task, entry in entries.items():
            if entry.is_interval:
                yield _of_entry(facts, app, task, entries, accounts)


def _of_entry(
    facts: ReviewFacts,
    app: str,
    task: str,
    entries: Mapping[str, BeatEntry],
    accounts: Mapping[str, Account],
) -> Statement:
    period_s = entries[task].period_s
    since = facts.now - INTERVALS_MIN * period_s
    if task in accounts and last_arrival_at(accounts[task]) > since:
        return Fine()
    for other in sorted(entries.keys() & accounts.keys() - {task}):
        arrivals = Arrivals.of(accounts[other])
        expected = (facts.now - since) / entries[other].period_s
        if not arrivals.periods or arrivals.first_at > since:
            continue
        if arrivals.between(since, facts.now) < GOING_PART * expected:
            continue
        if sign := _sign_of_restarts(facts, app, other, entries[other], arrivals, period_s):
            return _item(app, task, period_s, other, sign)
    return Doubt(f"{task} comes every {duration(period_s)}, and Cyme has seen no run in that time")


def _sign_of_restarts(
    facts: ReviewFacts, app: str, name: str, entry: BeatEntry, arrivals: Arrivals, within_s: float
) -> str:
    """Return a sentence if the beat seems to have restarted within some time; else empty."""
    since = facts.now - INTERVALS_MIN * within_s
    gaps_s = (
        later.first_at - each.last_at
        for each, later in pairwise(arrivals.periods)
        if later.first_at > since
    )
    delays = sum(each >= entry.period_s + DELAY_S_MIN for each in gaps_s)
    if entry.is_interval and delays:
        return f"The interval of {name} began anew {counted(delays, 'time')}, as after a restart."
    workers = [each.facts.model for each in facts.workers if each.facts.app == app]
    ages_s = [facts.now - each.started_at for each in workers]
    if ages_s and max(ages_s) < within_s:
        return f"The workers were restarted {duration(max(ages_s))} ago, as in a deploy."
    return ""


def _item(app: str, task: str, period_s: float, other: str, sign: str) -> Item:
    missing = duration(INTERVALS_MIN * period_s)
    return Item(
        check=Check.INTERVAL_NEVER_DUE,
        app=app,
        subject=task,
        reason=f"{task} should come every {duration(period_s)}, but its beat restarts sooner.",
        evidence=(f"It has not come for {missing}, while the same beat has sent {other}.", sign),
        distance="The task does not run at all, and nothing fails.",
        advice="Let the beat's option --schedule name a file on a volume, so that it remembers its "
        "last runs. Or give the entry a crontab, which follows the clock.",
        is_certain=False,
        weight=-period_s,
    )
