"""Which message a schedule keeps when its application has written a new one.

Earlier versions recorded a message by really sending the task. A task class that takes a lock
(celery-once, celery-singleton) may therefore hold a lock that no queued task will release, and
would refuse all runs. So the next run of such a schedule is sent from the stored message, and
releases the lock when it ends.
"""

from __future__ import annotations

from cyme.models.prepared_tasks import has_body, has_plan, is_same, plan_of, with_plan
from cyme.models.records import Schedule
from cyme.values import replace
from cyme.watching.schedules.rules.timetable import recurrence


def with_message(schedule: Schedule, message: str | None, now: float) -> Schedule:
    """Return the schedule with a new message, or the same object if the message is unchanged."""
    if message is not None and (until := _stored_until(schedule, message, now)):
        message = with_plan(message, replace(plan_of(message), stored_until=until))
    return schedule if is_same(schedule.message, message) else replace(schedule, message=message)


def _stored_until(schedule: Schedule, message: str, now: float) -> float:
    if schedule.message is None or not plan_of(message).may_lock or not has_body(message):
        return 0.0
    if has_plan(schedule.message):
        return plan_of(schedule.message).stored_until
    return recurrence(schedule).after(max(now, schedule.since)) or now
