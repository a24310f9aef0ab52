"""What becomes of the tasks that a worker had when its process ended.

Laws:

* a task is lost only where nothing runs it again: its worker had started it and, as most do,
  acknowledged it then;
* what a worker had received and not started, or acknowledges late, the broker delivers again, so
  it waits until another worker takes it;
* a branch knows the processes that it started. Of any other worker there are its events alone, and
  where they leave a doubt, its tasks stay as they are;
* an earlier worker that lists its tasks has those and no others, however old it is;
* of a task whose end may have been told and missed, nothing is known once its worker has ended, so
  it is forgotten;
* whatever is heard of a task later counts more than what is concluded here.
"""

from __future__ import annotations

from collections.abc import Collection

from cyme.models.task_events import TaskEvent, TaskEventKind
from cyme.monitoring.recent_tasks import SeenTask

#: Why a task is lost, in words.
WHY_LOST = "its worker ended while it ran"

#: What is heard of a task and of the processes of its worker within so long of each other, in
#: seconds, says nothing of which came first.
MARGIN_S = 2.0


def is_left(task: SeenTask, since: float | None, pids: Collection[int]) -> bool:
    """Tell whether the process is gone that a task was heard of from.

    Args:
        since: Since when its worker runs, in seconds since 1970 UTC: the oldest of those that do
            not list their tasks. None if there is none.
        pids: The processes of its worker, as they were told last; nothing if they were not.
    """
    if since is None or since > task.heard_at + MARGIN_S:
        return True
    # One that was killed has a successor at once, which only its number tells from it.
    is_near = since > task.heard_at - MARGIN_S
    return is_near and bool(pids) and task.pid is not None and task.pid not in pids


def end_of(task: SeenTask, now: float, *, acks_late: bool) -> TaskEvent:
    """Return what became of a task whose worker has ended, as an event.

    Args:
        acks_late: Whether it is acknowledged only when it is done.
    """
    if task.kind is TaskEventKind.STARTED and not acks_late:
        return TaskEvent(TaskEventKind.LOST, task.uuid, task.worker, now, exception=WHY_LOST)
    return TaskEvent(TaskEventKind.REQUEUED, task.uuid, task.worker, now)
