"""Rule: does a beat send the task of a schedule too?

No event identifies a beat. A beat shows as tasks without a known sender that arrive at the period
of the schedule.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import Final

from cyme.features.diagnosis.rules.findings import Cause, Evidence, Finding
from cyme.features.diagnosis.rules.inputs import DoubledSchedule, Facts
from cyme.monitoring.recent_tasks import SeenTask
from cyme.text.words import duration, listed

#: This many consecutive intervals must equal the period. Short periods need more, because they
#: match by chance more easily.
INTERVALS_MIN: Final = 3
SHORT_INTERVALS_MIN: Final = 5
SHORT_S: Final = 30.0

#: An interval may differ from the period by this many seconds, or by this fraction of the period.
TOLERANCE_S: Final = 0.25
TOLERANCE_PART: Final = 0.02

#: The position of the version in a UUID. Celery uses version 4, and Cyme's runs have version 5.
_VERSION: Final = slice(14, 15)


def comes_every(tasks: Iterable[SeenTask], period_s: float, now: float) -> bool:
    """Return whether the latest tasks arrived periodically from a sender other than Cyme."""
    moments = sorted(
        moment
        for task in tasks
        if task.uuid[_VERSION] == "4"
        and not (task.app or task.parent or task.retries)
        and (moment := task.sent_at or task.received_at)
    )
    needed = SHORT_INTERVALS_MIN if period_s < SHORT_S else INTERVALS_MIN
    latest = moments[-needed - 1 :]
    tolerance_s = max(TOLERANCE_S, TOLERANCE_PART * period_s)
    return (
        len(latest) > needed
        and now - latest[-1] < 2 * period_s
        and all(
            abs(later - earlier - period_s) <= tolerance_s for earlier, later in pairwise(latest)
        )
    )


def doubled(facts: Facts, schedule: DoubledSchedule) -> Finding:
    nodes = sorted(facts.beats) or [each.node for each in facts.unmanaged if each.answers]
    suspects = (Evidence(f"workers that Cyme does not manage: {listed(nodes)}"),) if nodes else ()
    seen = (
        f"{schedule.task} arrives every {duration(schedule.period_s)}, in addition to the runs "
        "that Cyme sends"
    )
    return Finding(
        cause=Cause.BEAT_DOUBLED,
        app=schedule.app,
        name=schedule.name,
        reason=f"The schedule {schedule.name} runs twice: a beat sends {schedule.task} too.",
        evidence=(Evidence(seen), *suspects),
        command="pgrep -af 'celery.*(beat|-B)'",
        advice="Stop that beat, or the worker that was started with -B. It may be on any machine "
        "that reaches the broker.",
    )
