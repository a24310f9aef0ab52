"""Derives facts about workers and queues from task events and the logs of workers."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final

from cyme.models.inspection import DeliveredTask
from cyme.models.stacks import Thread
from cyme.models.task_events import TaskEventKind, unregistered_name
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.attempts.states import WhyUnknown
from cyme.watching.diagnosis.rules.deviations import LOOP_S
from cyme.watching.diagnosis.rules.findings import LATELY_S
from cyme.watching.diagnosis.rules.inputs import TroubledTask, UnrunTask
from cyme.watching.ledger.outcomes import RETURN_S, Outcomes
from cyme.watching.ledger.task_stats import TaskLedger
from cyme.watching.settling.rules.deliveries import is_same_delivery
from cyme.worker_protocol.sessions.returns import DEATHS_MAX

#: A chain may have a few equal steps. A call that follows so many equal ones is part of a loop.
_SENDERS_MIN: Final = 5

#: The file of Celery in which a task waits for a result.
_RESULTS: Final = "celery/result.py"
_NETWORK: Final = ("socket.py", "ssl.py")

#: RabbitMQ closed the channel, because a delivery was not acknowledged in time.
_TIMEOUT: Final = re.compile(r"delivery acknowledgement on channel \d+ timed out")

#: Celery's pool found one of its processes killed.
_KILLED: Final = re.compile(r"Process '[^']*' pid:\d+ exited with 'signal")

#: A process of the pool did not start within ``worker_proc_alive_timeout``.
_LATE_START: Final = "Timed out waiting for UP message"

#: A worker continues without a queue. The traceback after that line ends with RabbitMQ's reason.
_LEFT_OUT: Final = re.compile(r"the queue (.+) cannot be declared and is left out")
_REFUSAL: Final = re.compile(r"\(\d{3}\) ([A-Z_]+ - .*)")

#: A task counts as missing once no worker has reported it for this many seconds.
UNRECEIVED_FROM_S: Final = 30.0


#: Returns the name that the facts have for the worker of a node name.
NameOf = Callable[[str], str]


def instance_of(node: str) -> str:
    return node.partition("@")[0]


def in_trouble(task: SeenTask, now: float, name_of: NameOf = instance_of) -> TroubledTask:
    return TroubledTask(
        uuid=task.uuid,
        name=task.name,
        instance=name_of(task.worker),
        queue=task.queue,
        deliveries=task.deliveries,
        starts=task.starts,
        at_s=max(0.0, now - last_event_at(task)),
        deaths=task.deaths,
    )


def last_event_at(task: SeenTask) -> float:
    """Return the time of a task's state, or of its sending if no worker has reported it."""
    return (task.is_unreceived and task.sent_at) or task.at


def troubled(
    tasks: Iterable[SeenTask], now: float, name_of: NameOf = instance_of
) -> list[TroubledTask]:
    """Return the unfinished tasks that were delivered more than once, and are no broadcast."""
    return [
        in_trouble(task, now, name_of)
        for task in tasks
        if task.deliveries > 1
        and not task.is_broadcast
        and (task.ended_at is None or task.kind is TaskEventKind.REJECTED)
    ]


def stranded(
    delivered: Iterable[DeliveredTask],
    tasks: Iterable[SeenTask],
    now: float,
    name_of: NameOf = instance_of,
    left_ids: Collection[str] = (),
) -> list[TroubledTask]:
    """Return the tasks that a worker had when it ended, and that no other worker can take yet."""
    requeued = TaskEventKind.REQUEUED
    left = {
        task.uuid: task
        for task in tasks
        # A return has a reason of its own if the end of its worker is not known.
        if (task.kind is requeued and not task.exception) or task.uuid in left_ids
    }
    delivered_by_id = {
        each.uuid: TroubledTask(
            uuid=each.uuid,
            name=each.name,
            instance=name_of(each.dead_node or left[each.uuid].worker),
            queue=each.queue,
            at_s=max(0.0, now - each.delivered_at),
            deaths=each.deaths,
        )
        for each in delivered
        if (each.uuid in left and is_same_delivery(left[each.uuid], each))
        or each.deaths >= DEATHS_MAX
    }
    # On a broker that does not show its deliveries, an event reports that a task has to wait.
    waiting = (task for task in left.values() if task.deaths >= DEATHS_MAX)
    return list(
        ({task.uuid: in_trouble(task, now, name_of) for task in waiting} | delivered_by_id).values()
    )


def unclaimed(
    unlisted: Iterable[DeliveredTask],
    tasks: Iterable[SeenTask],
    now: float,
    name_of: NameOf = instance_of,
    returning: Collection[str] = (),
) -> list[TroubledTask]:
    """Return the old deliveries that no worker has, neither by its answer nor by its events.

    A task has an ``instance`` if that worker is known to have had the same delivery.

    Args:
        returning: The node names of the workers that shut down, and will return their tasks.
    """
    old = {it.uuid: it for it in unlisted if now - it.delivered_at >= UNRECEIVED_FROM_S}
    holders = {}
    for task in (each for each in tasks if each.uuid in old):
        if task.kind in {TaskEventKind.RECEIVED, TaskEventKind.STARTED} or task.worker in returning:
            del old[task.uuid]
        elif task.kind is TaskEventKind.REQUEUED and is_same_delivery(task, old[task.uuid]):
            holders[task.uuid] = name_of(task.worker)
    return [
        TroubledTask(
            uuid=uuid,
            name=each.name,
            instance=holders.get(uuid, ""),
            queue=each.queue,
            at_s=now - each.delivered_at,
        )
        for uuid, each in old.items()
    ]


def frozen(ledger: TaskLedger, quiet: Collection[str], now: float) -> Iterator[SeenTask]:
    """Yield the running tasks that are lost if some silent workers, by their ids, have ended."""
    for task in ledger.recents.held() if quiet else ():
        worker = ledger.worker(task.worker_id) if task.worker_id in quiet else None
        if worker is None or task.kind is not TaskEventKind.STARTED:
            continue
        # A solo worker is silent from the start of a task on.
        has_stopped = worker.heartbeat_at > task.heard_at
        is_long = now - max(worker.seen_at, ledger.missed_at) >= RETURN_S
        if has_stopped and is_long and ledger.acks_late(worker.id, task.name) is False:
            yield task


def unheard(outcomes: Outcomes, now: float, name_of: NameOf = instance_of) -> list[TroubledTask]:
    """Return the tasks that have lately ended while their events did not arrive."""
    # A later event may have replaced that state.
    tasks = (it for it in outcomes.unheard.values() if it.exception == WhyUnknown.UNHEARD)
    return [in_trouble(each, now, name_of) for each in tasks if now - each.at < LATELY_S]


def lost(
    tasks: Iterable[SeenTask], now: float, name_of: NameOf = instance_of
) -> list[TroubledTask]:
    """Return the tasks that were lost after the last success of their name; the newest is first."""
    lost_tasks = []
    succeeded = set()
    for task in tasks:
        if task.kind is TaskEventKind.SUCCEEDED:
            succeeded.add(task.name)
        elif task.has_died and task.name not in succeeded:
            lost_tasks.append(in_trouble(task, now, name_of))
    return [each for each in lost_tasks if each.at_s < LATELY_S]


def unreceived(tasks: Iterable[SeenTask], now: float, missed_at: float) -> list[TroubledTask]:
    """Return the tasks that were sent a while ago, and that no worker has reported.

    Args:
        missed_at: The last time that events may have been missed; earlier tasks may have been
            received.
    """
    since = max(missed_at, now - LATELY_S)
    return [
        in_trouble(task, now)
        for task in tasks
        # RabbitMQ keeps a delayed task of a quorum queue elsewhere until it is due.
        if task.is_unreceived
        and not task.has_eta
        and since < last_event_at(task) <= now - UNRECEIVED_FROM_S
    ]


def longest_runtimes(tasks: Iterable[SeenTask]) -> Mapping[str, float]:
    """Return the longest run of each name, in seconds."""
    longest: dict[str, float] = {}
    for task in tasks:
        if task.runtime_s is not None:
            longest[task.name] = max(task.runtime_s, longest.get(task.name, 0.0))
    return longest


def parents(tasks: Iterable[SeenTask]) -> frozenset[str]:
    """Return the ids of the tasks that have sent a task which has not begun."""
    waiting = {TaskEventKind.SENT, TaskEventKind.RECEIVED}
    return frozenset(task.parent for task in tasks if task.parent and task.kind in waiting)


def self_sent(tasks: Collection[SeenTask], now: float) -> Iterator[tuple[str, bool]]:
    """Yield the names of recent tasks that a task of their own name has sent without a countdown.

    Each comes with whether it repeats the call of its last ``_SENDERS_MIN`` senders.
    """
    children = [each for each in tasks if each.parent and not each.has_eta]
    recent = [each for each in children if now - (each.received_at or 0.0) < LOOP_S]
    by_id = {task.uuid: task for task in tasks} if recent else {}
    for task in recent:
        parent = by_id.get(task.parent, task)
        if parent is not task and parent.name == task.name:
            yield task.name, _repeats_senders(task, by_id)


def _repeats_senders(task: SeenTask, by_id: Mapping[str, SeenTask]) -> bool:
    # The last step of a replacement has the id of the replaced task, so parents can form a circle.
    sender = task
    passed = {task.uuid}
    for _ in range(_SENDERS_MIN):
        sender = by_id.get(sender.parent, task)
        if sender.uuid in passed or (sender.name, sender.call) != (task.name, task.call):
            return False
        passed.add(sender.uuid)
    return task.call != 0


def awaits_result(threads: Iterable[Thread]) -> bool:
    """Return whether the stacks of a process show that all its tasks wait for results."""
    return _all_in(threads, (_RESULTS,))


def awaits_network(threads: Iterable[Thread]) -> bool:
    return _all_in(threads, _NETWORK)


def _all_in(threads: Iterable[Thread], files: tuple[str, ...]) -> bool:
    running = [each for each in threads if each.runs_a_task]
    return bool(running) and all(
        any(frame.file.endswith(files) for frame in each.frames) for each in running
    )


def unrun(outcomes: Outcomes, now: float, name_of: NameOf = instance_of) -> list[UnrunTask]:
    """Return the tasks that were not run or whose followers were not, the newest first."""
    unrun_tasks = []
    for task, succeeded in reversed(outcomes.not_run.values()):
        stats = outcomes.by_name.get(task.name)
        unrun_tasks.append(
            UnrunTask(
                uuid=task.uuid,
                name=task.name or unregistered_name(task.exception),
                instance=name_of(task.worker),
                queue=task.queue,
                exception=task.exception,
                at_s=max(0.0, now - task.at),
                followers=task.followers,
                is_revoked=task.kind is TaskEventKind.REVOKED,
                succeeded_since=max(0, stats.succeeded - succeeded) if stats else 0,
            )
        )
    return unrun_tasks


def timeouts_in(text: str) -> int:
    """Return how often RabbitMQ timed out a delivery, ignoring repeats in a traceback."""
    return len({line[:20] for line in text.splitlines() if _TIMEOUT.search(line)})


def losses_in(text: str) -> int:
    return len(_KILLED.findall(text))


def late_starts_in(text: str) -> int:
    return text.count(_LATE_START)


def refused_in(text: str) -> dict[str, str]:
    """Return why RabbitMQ refused queues to a worker, by their names."""
    refused = {}
    queue = ""
    for line in text.splitlines():
        if left_out := _LEFT_OUT.search(line):
            queue = left_out[1]
        elif queue and (refusal := _REFUSAL.search(line)):
            refused[queue] = refusal[1]
            queue = ""
    return refused
