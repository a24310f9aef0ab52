"""Rules: does work run twice, because a task has two senders or two deliveries?

No event identifies a beat. Each beat shows as a series of tasks without a known sender that arrive
at the period of the schedule.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import sub
from typing import Final

from cyme.base.text.words import counted, duration, listed
from cyme.models.task_events import is_random_id
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.diagnosis.rules.findings import LATELY_S, TASKS_MAX, Cause, Evidence, Finding
from cyme.watching.diagnosis.rules.inputs import DoubledSchedule, DoubledTask, Facts
from cyme.watching.diagnosis.rules.remedies import Remedy, RemedyAction, ToolLine
from cyme.watching.diagnosis.rules.rule import Note
from cyme.watching.ledger.heard_workers import WorkerRecord
from cyme.watching.settling.rules.processes import ORDER_MARGIN_S

#: This many consecutive intervals must equal the period. Short periods need more, because they
#: match by chance more easily.
INTERVALS_MIN: Final = 3
SHORT_INTERVALS_MIN: Final = 5
SHORT_S: Final = 30.0

#: An interval may differ from the period by this many seconds, or by this fraction of the period.
#: The maximum tells the minutes of a crontab apart.
TOLERANCE_S: Final = 0.25
TOLERANCE_PART: Final = 0.02
TOLERANCE_MAX_S: Final = 30.0

#: More tasks than this in one period are a stream, in which any period can be found.
BEATS_MAX: Final = 8

#: The position of the version in a UUID. Celery uses version 4, and Cyme's runs have version 5.
_VERSION: Final = slice(14, 15)
RUN_VERSION: Final = "5"


def beats_behind(tasks: Iterable[SeenTask], period_s: float, now: float, version: str = "4") -> int:
    """Return how many other senders have sent the latest tasks periodically, with such ids."""
    moments = sorted(
        moment
        for task in tasks
        if task.uuid[_VERSION] == version
        and not (task.app or task.parent or task.retries)
        and (moment := task.sent_at or task.received_at)
    )
    needed = SHORT_INTERVALS_MIN if period_s < SHORT_S else INTERVALS_MIN
    tolerance_s = min(max(TOLERANCE_S, TOLERANCE_PART * period_s), TOLERANCE_MAX_S)
    if not moments or now - moments[-1] >= 2 * period_s:
        return 0
    for beats in range(1, min(BEATS_MAX, len(moments) // (needed + 1)) + 1):
        latest = moments[-beats * (needed + 1) :]
        intervals_s = map(sub, latest[beats:], latest)
        if all(abs(each - period_s) <= tolerance_s for each in intervals_s):
            return beats
    return 0


def doubled_schedules(facts: Facts) -> Iterator[Finding]:
    return (_by_cluster(it) if it.is_by_cluster else _doubled(facts, it) for it in facts.doubled)


def _by_cluster(schedule: DoubledSchedule) -> Finding:
    task = schedule.task
    every = duration(schedule.period_s)
    return Finding(
        cause=Cause.BEAT_DOUBLED,
        app=schedule.app,
        name=schedule.name,
        reason=f"The schedule {schedule.name} runs twice: another cluster sends {task} too.",
        evidence=(Evidence(f"{task} arrives every {every} with the ids of another schedule"),),
        advice="Delete the schedule in one of the clusters. Or give both the same CYME_CLUSTER and "
        "an equal schedule; they then send each run once.",
        is_certain=False,
    )


def _doubled(facts: Facts, schedule: DoubledSchedule) -> Finding:
    watched = [it.instance for it in facts.workers if it.answer and not it.model.is_supervised]
    nodes = sorted(facts.beats) or [it.node for it in facts.unmanaged if it.answers] + watched
    suspects = (Evidence(f"workers that Cyme does not manage: {listed(nodes)}"),) if nodes else ()
    task = schedule.task
    every = f"every {duration(schedule.period_s)}"
    reason = f"{task} is sent {schedule.beats} times {every}: more than one beat is running."
    seen = f"the application's beat_schedule sends it once {every}"
    if schedule.name:
        reason = f"The schedule {schedule.name} runs twice: a beat sends {task} too."
        seen = f"{task} arrives {every}, in addition to the runs that Cyme sends"
    return Finding(
        cause=Cause.BEAT_DOUBLED,
        app=schedule.app,
        name=schedule.name or task,
        reason=reason,
        evidence=(Evidence(seen), *suspects),
        command=ToolLine.BEATS.at(),
        advice="Stop the extra beat, or the worker that was started with -B. It may be on any "
        "machine that reaches the broker.",
    )


def succeeded_again(
    tasks: Iterable[SeenTask], workers: Iterable[WorkerRecord], now: float, missed_at: float
) -> Iterator[DoubledTask]:
    """Yield the tasks that have succeeded again lately.

    Only random ids count. An application that derives its ids may use one again on purpose.

    Args:
        missed_at: Until then, the branch may have missed the event of a worker that reconnected.
            After a restart of the broker, that event often comes before the branch listens again.
    """
    by_node = {each.node: each for each in workers}
    for task in (each for each in tasks if each.successes > 1 and is_random_id(each.uuid)):
        if task.earlier_receipt and now - task.heard_at < LATELY_S:
            node, received_at = task.earlier_receipt
            worker = by_node.get(node)
            has_stayed = (
                worker is not None
                and worker.left_at is None
                and max(worker.began_at, missed_at) <= received_at + ORDER_MARGIN_S
                and worker.seen_at >= task.heard_at
            )
            yield DoubledTask(
                uuid=task.uuid,
                name=task.name,
                at_s=max(0.0, now - task.heard_at),
                is_explained=bool(task.returned) or not has_stayed,
            )


def doubled_tasks(facts: Facts) -> Iterator[Finding | Note]:
    """Yield the names whose tasks succeed twice. The end of a worker may cause that at any time."""
    by_name: dict[str, list[DoubledTask]] = {}
    for task in sorted(facts.doubled_tasks, key=lambda each: (each.is_explained, each.at_s)):
        by_name.setdefault(task.name, []).append(task)
    for name in (each for each in facts.names if each.name in by_name):
        tasks = by_name[name.name]
        twice = f"{counted(len(tasks), 'task')} of {name.name} succeeded twice or more"
        if tasks[0].is_explained:
            yield Note(f"{twice}, probably because a worker ended or reconnected")
            continue
        yield Finding(
            cause=Cause.TASKS_DOUBLED,
            app=name.app,
            queue=name.queue,
            name=name.name,
            reason=f"{twice}: the same id was delivered again.",
            evidence=(Evidence(f"the last is {tasks[0].uuid}", tasks[0].at_s),),
            remedy=Remedy(RemedyAction.DESCRIBE_TASK, name.app, task=tasks[0].uuid),
            advice="Check that its route leads to one queue only, and that its sender publishes it "
            "once. On Redis, the shortest visibility_timeout of all applications in the database "
            "must exceed its countdown and its run time. A lost connection also delivers "
            "tasks again, and a worker with --without-heartbeat does not report that.",
            tasks=tuple(each.uuid for each in tasks[:TASKS_MAX]),
        )
