"""Counts the result of a cancel from the workers' answers, and warns of what is uncertain."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from cyme.base.text.words import counted
from cyme.models.open_tasks import CancelOutcome, Holdings, OpenTask
from cyme.models.tasks import TaskState
from cyme.watching.attempts.seen_task import SeenTask
from cyme.watching.cancelling.report import Cancelled, Outcome, combined, remark, shortfall
from cyme.watching.cancelling.search import CancelRequest, CancelSearch, Match
from cyme.watching.tasks.reach import note_on_unsearched
from cyme.worker_protocol.additions import described

_WAY_OUT = "To end it, stop the instance with a stop_timeout."


def tally(
    request: CancelRequest,
    matches: Mapping[str, Match],
    holdings: Mapping[str, Holdings],
    outcomes: Mapping[str, CancelOutcome],
    heard: Sequence[SeenTask],
) -> Cancelled:
    """Return the counts; ``holdings`` are the answers before the cancel, ``outcomes`` after it.

    ``heard`` has the waiting tasks of which events have told since the cancel began.
    """
    reports: list[Cancelled] = []
    # A task counts as running until a worker that listed it reports another outcome.
    running = {uuid: each.node for uuid, each in matches.items() if each.task.runs}
    terminated = set[str]()
    ended = set[str]()
    out_of_reach = set[str]()
    for node, outcome in outcomes.items():
        for task in holdings[node].tasks:
            running.pop(task.uuid, None)
        running |= dict.fromkeys(matches.keys() & (outcome.running | outcome.ending), node)
        terminated |= matches.keys() & outcome.terminated
        ended |= matches.keys() & outcome.ended
        taken = outcome.out_of_reach & {*matches, request.uuid}
        out_of_reach |= taken
        reports += _left_at(node, len(taken), not outcome.with_children.isdisjoint(matches))
    unreported = [each for each in heard if each.worker not in outcomes]
    running |= {it.uuid: it.worker for it in unreported if it.state == TaskState.STARTED}
    ended |= {it.uuid for it in unreported if it.state in {TaskState.SUCCESS, TaskState.FAILURE}}
    # A worker also reports the run of an earlier message with that id, if it has just begun it.
    ended -= {each.uuid for each in heard if each.state == TaskState.REVOKED}

    waiting = {uuid for uuid, each in matches.items() if not each.task.runs}
    started = len(waiting & running.keys())
    waiting -= terminated | out_of_reach | running.keys()
    # Such a worker may still start its reserved tasks; ``caveats`` counts them as out of reach.
    unsafe = {node for node, each in holdings.items() if each.runs_revoked}
    waiting = {uuid for uuid in waiting if matches[uuid].node not in unsafe}

    if request.terminate:
        for node, count in Counter(running.values()).items():
            why = _why_not_ended(holdings.get(node), outcomes.get(node), matches)
            reports.append(shortfall(f"Not ended: {counted(count, 'task')} on {node}. {why}"))
    elif started:
        reports.append(
            shortfall(f"{counted(started, 'task')} started before the cancel reached the workers.")
        )
    if missed := len(waiting & ended):
        reports.append(
            shortfall(f"{counted(missed, 'task')} ran before the cancel reached the workers.")
        )
    counts = Cancelled(
        count=len(waiting - ended) + len(terminated),
        terminated=len(terminated),
        running=len(running),
        missed=missed,
    )
    # Only a worker that has reported its outcome has confirmed what became of its task.
    held = {uuid for uuid in matches.keys() & {request.uuid} if matches[uuid].node in outcomes}
    discarded = held & (waiting - ended)
    over = {uuid for uuid in held if matches[uuid].task.runs} - terminated - running.keys()
    word = Outcome.DISCARDED if discarded else Outcome.ENDED if over else None
    return combined([counts, *reports, Cancelled(outcome=word and word.value)])


def _left_at(node: str, taken: int, has_children: bool) -> Iterator[Cancelled]:
    if taken:
        warning = (
            f"Not cancelled: {counted(taken, 'task')} on {node}. The task's own Strategy "
            "had taken the message, and Cyme cannot take it back."
        )
        yield shortfall(warning, taken)
    if has_children:
        yield shortfall(
            f"Processes that {node} started during a terminated task are still running. A "
            "greenlet pool cannot know which task started them, so it does not end them."
        )


def unlisted_match(uuid: str, outcomes: Mapping[str, CancelOutcome]) -> dict[str, Match]:
    """Return a task that has begun, although it was on its way to its worker during the search."""
    for node, each in outcomes.items():
        if uuid in each.running | each.ended | each.ending | each.terminated:
            return {uuid: Match(OpenTask(uuid, "", ""), node)}
    return {}


def _why_not_ended(
    holdings: Holdings | None, outcome: CancelOutcome | None, matches: Mapping[str, Match]
) -> str:
    if holdings is not None and not holdings.can_terminate:
        return f"The worker's pool cannot end a task. {_WAY_OUT}"
    if holdings is not None and not holdings.is_current:
        return "The worker sends TERM, but it cannot confirm that a task has ended."
    if outcome is None:
        return f"The worker does not answer. It may be stopping, or blocked by a task. {_WAY_OUT}"
    if not outcome.ending.isdisjoint(matches):
        return f"The task kept running after it was interrupted. {_WAY_OUT}"
    return (
        "An earlier worker of that instance runs it; 'cyme delete earlier-workers' ends that "
        "worker."
    )


def left_out(search: CancelSearch) -> Iterator[Cancelled]:
    """Yield warnings about the tasks of which a search cannot tell whether they match."""
    if undated := len(search.undated):
        why = "Their messages do not record when they were sent; leave out since and until."
        yield shortfall(f"Not cancelled: {counted(undated, 'waiting task')}. {why}", undated)
    if ambiguous := len(search.ambiguous):
        why = "They may belong to another app with the same queue; use a token for all apps."
        yield shortfall(f"Not cancelled: {counted(ambiguous, 'waiting task')}. {why}", ambiguous)
    if unsearched := len(search.unsearched):
        yield shortfall(note_on_unsearched(unsearched), unsearched)


def caveats(
    request: CancelRequest,
    node: str,
    holdings: Holdings | None,
    *,
    prefetch: float,
    reads_stored_ids: bool,
    broker_shows_taken: bool,
) -> Iterator[Cancelled]:
    """Yield warnings about the matching tasks that a worker may still run.

    Args:
        holdings: The worker's answer; None if it gave none.
        prefetch: The most messages that it reserves, which may be infinite.
        reads_stored_ids: Whether it learns of a cancel without a command, also after a restart.
        broker_shows_taken: Whether its reserved messages were read at the broker.
    """
    # With a lasting id, a worker also recognizes the tasks that it has not listed.
    needs_list = request.lasting_id is None and request.includes_queues
    if not reads_stored_ids and holdings is None:
        yield shortfall(f"The worker {node} does not answer, and may run the tasks.")
    elif not reads_stored_ids:
        yield remark(f"The worker {node} discards cancelled tasks until it is restarted.")
    if holdings is not None and holdings.why_not_current:
        yield remark(f"In the worker {node}, {described('cancel', holdings.why_not_current)}.")
    if holdings is not None and not holdings.is_current:
        waiting = sum(not each.runs for each in holdings.tasks)
        may_run = f"The worker {node} may run up to {counted(waiting, 'task')} that it has reserved"
        if holdings.runs_revoked:
            yield shortfall(
                f"{may_run}: its thread pool starts them even if they are cancelled.", waiting
            )
        elif waiting and request.wanted.group is not None and not broker_shows_taken:
            yield shortfall(f"{may_run}: it does not report their groups.", waiting)
    elif reads_stored_ids and needs_list:
        unlisted = prefetch if holdings is None else holdings.unlisted
        if unlisted and not broker_shows_taken:
            yield _too_busy(node, unlisted)


def _too_busy(node: str, unlisted: float) -> Cancelled:
    too_busy = f"The worker {node} is too busy to list its reserved tasks."
    if math.isinf(unlisted):
        return shortfall(
            f"{too_busy} It has no known prefetch limit, so any number of them may match and run."
        )
    return shortfall(f"{too_busy} Up to {unlisted} of them may match and run.", int(unlisted))
