"""Converts entries of Celery beat to schedules.

- A run that became due after beat stopped is sent, and intervals keep their phase.
- Beat saves its last runs only every few minutes. So a run also counts as sent if its task arrived.
- Runs that were due while Cyme followed the application count as sent.
- A one-off entry is sent even if its time has passed, unless it was sent already.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import datetime
from hashlib import blake2b
from math import inf
from typing import Any, Final

from cyme.errors import InvalidRequest
from cyme.models.names import NAME_CHARS_MAX
from cyme.models.prepared_tasks import BeatEntry, plan_of
from cyme.models.records import Schedule, ScheduleName
from cyme.values import replace
from cyme.watching.schedules.rules.changes import TIMES, earlier_runs, is_retimed
from cyme.watching.schedules.rules.recurrence import Recurrence, recurrence_of
from cyme.watching.schedules.rules.stored_messages import with_message
from cyme.watching.schedules.rules.timetable import (
    LATE_S_MAX,
    is_past_deadline,
    last_run,
    recurrence,
)
from cyme.watching.schedules.rules.zones import zone_named

#: The fields of a schedule that come from the entry.
_COPIED: Final = ("task", "arguments", "queue", "priority", "timezone", *TIMES)

#: The clock of a worker may be this many seconds behind that of beat.
EARLY_S_MAX: Final = 1.0

_NOT_NAMES: Final = re.compile(r"[^A-Za-z0-9._-]+")


def schedule_of(
    entry: BeatEntry, before: Schedule, *, source: str, is_followed: bool, now: float
) -> Schedule:
    """Return the schedule that an entry describes, or ``before`` itself if nothing changed.

    Args:
        before: The current schedule. A schedule without a task is new.
        source: Where the entry is defined.
        is_followed: Whether the application was followed until now.
        now: Seconds since 1970 UTC.

    Raises:
        InvalidRequest: Cyme cannot send it.
    """
    if entry.why:
        raise InvalidRequest(entry.why)
    if before.task and not before.source:
        raise InvalidRequest(f"the app already has a schedule {before.name!r}")
    entry = _dated(entry) if entry.once else entry
    copied: dict[str, Any] = {each: getattr(entry, each) for each in _COPIED}
    # An entry that is defined in code stays paused if a user paused it in Cyme.
    keeps_switch = before.task and source != "django"
    is_enabled = before.is_enabled if keeps_switch else entry.is_enabled
    is_enabled = is_enabled and not _expires_first(entry, before, now)
    after = replace(before, is_enabled=is_enabled, source=source, **copied)
    after = with_message(before if after == before else after, entry.message, now)
    is_timed_anew = is_retimed(before, after)
    if not is_timed_anew and max(entry.starts_at or 0.0, before.since) <= now:
        return after
    timed = _timed(after, before, entry, is_followed=is_followed, now=now)
    return timed if is_timed_anew or _starts_anew(timed, before, now) else after


def _timed(
    after: Schedule, before: Schedule, entry: BeatEntry, *, is_followed: bool, now: float
) -> Schedule:
    """Return the schedule with ``since`` set to the time from which its runs count."""
    if after.at is not None and after.is_enabled:
        at = recurrence(after).after(0.0) or now
        return replace(after, since=at - 1.0, created_at=now, earlier=())  # it is not sent yet
    earlier = earlier_runs(before, now)
    since = now if entry.since is None else max(entry.since, *earlier[:1], 0.0)
    after = replace(after, since=since, earlier=earlier)
    missed = _last_unsent(after, now) if is_followed else None
    return after if missed is None else replace(after, since=missed)


def _starts_anew(timed: Schedule, before: Schedule, now: float) -> bool:
    """Return whether the start time of a schedule that has not started yet has changed."""
    if timed.at is not None:
        return False
    one, other = (recurrence(each).after(max(now, each.since)) for each in (timed, before))
    return abs((one or 0.0) - (other or 0.0)) > 1.0


def _expires_first(entry: BeatEntry, before: Schedule, now: float) -> bool:
    """Return whether an entry expires before its next run; it may not be read again until then."""
    if entry.expires_at is None:
        return False
    is_known = before.every_s == entry.every_s
    next_at = _times_of(entry, before.since if is_known else entry.since or 0.0).after(now)
    return next_at is not None and next_at >= entry.expires_at


def _times_of(entry: BeatEntry, anchor: float) -> Recurrence:
    return recurrence_of(
        cron=entry.cron,
        every=entry.every_s,
        solar=entry.solar,
        at=entry.at,
        timezone=entry.timezone,
        anchor=anchor,
        is_relative=plan_of(entry.message).is_relative,
    )


def _dated(entry: BeatEntry) -> BeatEntry:
    """Convert a one-off entry with recurring times to an entry at the first of those times."""
    since = entry.since or 0.0
    at = _times_of(entry, since).after(since)
    if at is None:
        raise InvalidRequest("it never runs")
    moment = datetime.fromtimestamp(at, zone_named(entry.timezone)).isoformat()
    return replace(entry, cron=None, every_s=None, solar=None, at=moment)


def missed_run(schedule: Schedule, now: float) -> float | None:
    """Return the due time of the run that beat missed and Cyme will send, or None."""
    due = _last_unsent(schedule, now)
    return None if due is None or is_past_deadline(schedule, due, now) else due


def sent_runs(missed: Sequence[tuple[BeatEntry, float]], arrivals: Sequence[float]) -> list[str]:
    """Return the names of the entries whose run beat has sent, though it has not saved that.

    Args:
        missed: The entries of one task, each with the due time of the run that seems missed.
        arrivals: When that task was sent, or else received.
    """
    span_s = EARLY_S_MAX + LATE_S_MAX
    # More arrivals than this are ordinary traffic, which proves nothing.
    most = sum(1 + span_s // (entry.every_s or inf) for entry, _ in missed)
    names = []
    for entry, due in missed:
        together = sum(abs(other - due) <= EARLY_S_MAX for _, other in missed)
        arrived = sum(due - EARLY_S_MAX < at <= due + LATE_S_MAX for at in arrivals)
        if together <= arrived <= most:
            names.append(entry.name)
    return names


def _last_unsent(schedule: Schedule, now: float) -> float | None:
    times = recurrence(schedule)
    due = times.after(schedule.since) if schedule.is_enabled else None
    return None if due is None or due > now else last_run(times, now)


def names_of(entries: Sequence[str]) -> Mapping[str, ScheduleName]:
    """Return a schedule name for each entry name of beat, which may contain any characters."""
    plain = {entry: _NOT_NAMES.sub("-", entry).strip("-.")[:NAME_CHARS_MAX] for entry in entries}
    often = Counter(plain.values())
    return {
        entry: ScheduleName(name if name and often[name] == 1 else _distinct(name, entry))
        for entry, name in plain.items()
    }


def _distinct(name: str, entry: str) -> str:
    digest = blake2b(entry.encode("utf-8", "replace"), digest_size=3).hexdigest()
    return f"{name[: NAME_CHARS_MAX - 7] or 'entry'}-{digest}"
