"""Tasks of workflows, with the plans that workers would report."""

import json

from cyme.watching.attempts.workflows import WorkflowTask
from cyme.watching.workflows.rules.drawing import rows_of
from cyme.watching.workflows.rules.shape import shape_of
from cyme.worker_protocol.workflows import UNLOCK_TASK

NOW = 1_000.0


def plan(*later, inside=None):
    """Return a plan of (id, after, inside, size). Groups are in capitals, the task is a dot."""
    steps = [(".", None, inside), *later]
    steps = [(*each, *(None, None, None, 0)[len(each) :]) for each in steps]
    index = {each[0]: number for number, each in enumerate(steps)}
    rows = [
        [
            uuid.strip(".?"),
            "" if uuid.isupper() else uuid,
            index.get(after, -1),
            index.get(of, -1),
            size,
        ]
        for uuid, after, of, size in steps
    ]
    return json.dumps(rows)


def task(uuid, at=10.0, state="SUCCESS", run_s=1.0, **more):
    """Return a task that was received at ``at``, and waited a second."""
    is_over = state in {"SUCCESS", "FAILURE", "REVOKED", "LOST", "UNKNOWN"}
    times = {"received_at": at, "started_at": at + 1, "at": at + 1 + run_s * is_over}
    times["ended_at"] = times["at"] if is_over else None
    return WorkflowTask(uuid, state=state, **{"name": uuid, **times, **more})


IN_CHORD = plan(("G",), ("end", "G"), inside="G")


def member(uuid, at=10.0, state="SUCCESS", **more):
    return task(uuid, at, state, group="G", plan=IN_CHORD, **more)


def unlock(state):
    return task("unlock", 9, state, name=UNLOCK_TASK, plan=IN_CHORD)


def rows(*tasks, focus="", members=10):
    return rows_of(shape_of(tasks), focus=focus, members=members, now=NOW)


def tree(*tasks, **how):
    return [
        f"{'  ' * row.depth}{'> ' * row.follows}"
        f"{row.name or f'{row.kind} of {row.progress.total}'} {row.state}"
        for row in rows(*tasks, **how)
    ]
