"""``cyme retry``, ``continue`` and ``cancel``."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping, Sequence
from typing import Any

import click

from cyme.cli import environment, waiting
from cyme.cli.actions import each_of
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.given import warn_of_ignored
from cyme.cli.moments import since, until
from cyme.cli.options import (
    NOWAIT,
    OUTPUT,
    QUEUE,
    TASK,
    YES,
    command,
    option,
    together,
)
from cyme.cli.printing import print_data
from cyme.cli.reading.task_values import list_taken
from cyme.cli.reading.tasks import note_unsearched_arguments
from cyme.cli.session import Session, present
from cyme.cli.text import figures
from cyme.client.replies.tasks import CancelledInfo, TaskRetryInfo
from cyme.text.words import counted

#: A retry reports its progress this often, in seconds.
PROGRESS_S = 2.0

_CHORD = "A chord's callback does not run after a retry; 'cyme continue TASK' runs it too."

_TASKS = click.argument("uuids", nargs=-1, metavar="[TASK]...", type=TASK)
#: The options that select tasks.
_FILTERS = together(
    option("--all", "Choose all tasks of the cluster.", name="is_all"),
    option("--state STATE", "Choose tasks in this state."),
    option("--queue NAME", "Choose tasks of this queue.", type=QUEUE),
    option("--name NAME", "Choose tasks of this name."),
    option("--group ID", "Choose the tasks of this group."),
    option(
        "-q, --search TEXT",
        "Choose tasks with this in their name, error, arguments or result.",
        name="q",
    ),
    option(
        "--arguments/--no-arguments",
        "Whether -q searches arguments and results.  [default: only on a terminal, without --yes]",
        default=None,
    ),
    option("--deep", "Let -q read nested and long arguments too, and match KEY=VALUE by key."),
    since("tasks", verb="Choose"),
    until("tasks", verb="Choose"),
    option("--dry-run", "Only count and list the tasks."),
)


def _chosen(
    session: Session, uuids: Sequence[str], filters: Mapping[str, Any], *, dry_run: bool
) -> dict[str, Any]:
    """Return the given filters. Refuse a mix of filters and task ids."""
    is_all = filters["is_all"]
    chosen = present({**filters, "is_all": None, "arguments": None, "deep": None})
    if uuids and (chosen or is_all):
        raise BadUsage("Name tasks, or choose them by options, but not both.")
    if uuids and dry_run:
        raise BadUsage(
            "--dry-run applies only to tasks that are chosen by options. Leave it out when you "
            "name tasks."
        )
    if not (uuids or chosen or is_all or session.given.app):
        raise BadUsage("Which tasks? Name them, choose them by options, or add --all.")
    if uuids:
        return {}
    session.check_app()
    if filters["deep"] and (not chosen.get("q") or filters["arguments"] is False):
        raise BadUsage("--deep searches arguments, so it needs -q and excludes --no-arguments.")
    if filters["deep"]:
        chosen["deep"] = True
    if chosen.get("q") and (filters["deep"] or _searches_arguments(session, filters["arguments"])):
        chosen["arguments"] = True
        note_unsearched_arguments(session)
    return present({"app": session.app, **chosen})


def _searches_arguments(session: Session, given: bool | None) -> bool:
    """A script of an earlier release must not act on more tasks while nobody sees their count."""
    if given is not None:
        return given
    if environment.may_ask() and not session.given.yes:
        return True
    session.warn("In a script and with --yes, -q searches arguments only if you add --arguments.")
    return False


@command(
    "retry",
    """Run failed tasks again, by their ids, by the id of their group, or by options.

Each task is sent again with its original id and arguments. Workers keep the messages for seven
days, including those that they could not run at all. The exit code is 1 if failed tasks match and
none of them can be sent.""",
    """
    cyme retry 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    cyme retry -a shop --name shop.tasks.charge --since 2h --dry-run
    cyme retry -q ann@example.com               those of 'cyme get tasks -q' that have failed
    cyme retry --failure 3f7b0c61d2 --rate 200  a row of 'cyme get failures'
    cyme retry --stop                           stop a retry that is under way
    """,
)
@_TASKS
@_FILTERS
@option("--failure ID", "Choose the tasks of this row of 'cyme get failures'.")
@option("--rate N", "Send at most this many tasks a second.  [default: 50]", type=float)
@option("--stop", "Stop a retry that is under way. Tasks that it has not sent stay failed.")
@YES
@NOWAIT
@OUTPUT
def retry(
    session: Session,
    uuids: Sequence[str],
    dry_run: bool,
    rate: float | None,
    stop: bool,
    **filters: Any,
) -> int:
    if stop:
        warn_of_ignored("rate", *filters)
        client = session.patient_client
        if dry_run:
            return _print_retries(session, [it for it in client.task_retries() if not it.ended_at])
        return _print_retries(session, client.stop_task_retries())
    chosen = _chosen(session, uuids, filters, dry_run=dry_run)

    def again(uuid: str) -> None:
        retries = session.patient_client.retry(uuid)
        is_one = all(each.ended_at for each in retries) and sum(each.sent for each in retries) == 1
        if retries and not is_one:  # a group, or a slow broker
            ended = retries if session.given.nowait else _ended(session, retries)
            _print_retries(session, ended)
            _require_some_sent(ended)
            return
        session.info(f"The task {uuid} runs again.")
        if sum(each.in_chord for each in retries):
            session.warn(f"It belongs to a chord. {_CHORD}")

    if uuids:
        warn_of_ignored("rate")
        return each_of(session, uuids, again)
    dry = _ended(session, session.patient_client.retry_tasks(dry_run=True, **chosen))
    count = sum(each.kept for each in dry)
    list_taken(session, [task for each in dry for task in each.tasks or ()], count)
    if dry_run:
        return _print_retries(session, dry)
    in_chord = sum(each.in_chord for each in dry)
    chords = f" ({in_chord} without their chord's callback)"
    session.confirm(
        f"Run {counted(count, 'failed task')} again{chords if in_chord else ''}",
        count,
    )
    if count and "q" in chosen:  # tasks that have failed since the count were not confirmed
        chosen.setdefault("until", figures.parsed(dry[0].began_at))
    begun = session.patient_client.retry_tasks(rate=rate, **chosen) if count else dry
    retries = begun if session.given.nowait else _ended(session, begun)
    _print_retries(session, retries)
    _require_some_sent(retries)
    return Exit.OK


def _require_some_sent(retries: Sequence[TaskRetryInfo]) -> None:
    """Raise ``CommandFailed`` if retries have ended, and could send none of their tasks."""
    unsent = sum((each.not_kept or 0) + each.refused + each.unsure for each in retries)
    has_ended = all(each.ended_at for each in retries)
    if has_ended and unsent and not sum(each.sent for each in retries):
        raise CommandFailed(
            f"None of {counted(unsent, 'failed task')} was sent again.", Exit.FAILED
        )


@command(
    "continue",
    """Run the failed tasks of a workflow again, so that the rest follows.

Name any task or group of the workflow. The callback of a chord runs once. If the stored results no
longer allow that, the command reports why and sends nothing.""",
    """
    cyme continue 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    cyme continue 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa --dry-run
    """,
)
@click.argument("uuid", metavar="TASK", type=TASK)
@option("--dry-run", "Only check whether the workflow can continue.")
@option("--rate N", "Send at most this many tasks a second.  [default: 50]", type=float)
@NOWAIT
@OUTPUT
def continue_(session: Session, uuid: str, dry_run: bool, rate: float | None) -> int:
    result = session.patient_client.continue_workflow(uuid, rate=rate, dry_run=dry_run)
    sending = result.retry
    if not session.given.nowait:
        [sending] = _ended(session, [sending])
    if session.given.output is not None:
        print_data(session, {**result, "retry": sending})
    unsent = sending.matched - sending.sent
    if sending.ended_at and unsent and not dry_run:
        why = sending.reason or "The retry was stopped, or their queue no longer exists."
        raise CommandFailed(f"{counted(unsent, 'task')} could not be sent. {why}", Exit.FAILED)
    session.info(
        f"The workflow {'can continue' if dry_run else 'continues'}: "
        f"{counted(result.tasks, 'failed task')} to run again"
        + (f", and {result.following} to follow." if result.following else ".")
    )
    if result.left_out:
        session.warn(
            f"{counted(result.left_out, 'failed task')} cannot run again: cancelled, lost, or "
            "without a kept message."
        )
    return Exit.OK


def _left_out(retry: TaskRetryInfo) -> list[str]:
    counts = (
        (retry.not_kept, "cannot run again (no message was kept)"),
        (retry.refused, "cannot run again (the queue no longer exists)"),
        (retry.unsure, "may have been sent before the broker became unavailable (still kept)"),
        (retry.cancelled, "more cancelled"),
        (retry.succeeded, "more succeeded in the meantime"),
    )
    return [f"{count} {words}" for count, words in counts if count]


def _ended(session: Session, retries: Sequence[TaskRetryInfo]) -> Sequence[TaskRetryInfo]:
    """Wait for retries and report their progress. They continue if the wait is interrupted."""
    ids = {each.id for each in retries}
    reported_at = time.monotonic()

    def poll(_is_last: bool) -> bool:
        nonlocal retries, reported_at
        retries = [each for each in session.patient_client.task_retries() if each.id in ids]
        is_over = all(each.ended_at is not None for each in retries)
        sent = sum(each.sent for each in retries)
        matched = sum(each.matched for each in retries)
        if sent and not is_over and time.monotonic() - reported_at >= PROGRESS_S:
            reported_at = time.monotonic()
            left = figures.age(max(0, matched - sent) / sum(each.rate for each in retries))
            session.info(f"{sent} of {matched} sent; about {left} to go.")
        return is_over

    if any(each.ended_at is None for each in retries):
        waiting.until(session, math.inf, poll, answered_at=time.monotonic())
    if len(retries) < len(ids):
        raise CommandFailed(
            "The branch that sent the tasks has stopped. Those that it did not send are still "
            "failed; retry again.",
            Exit.FAILED,
        )
    return retries


def _print_retries(session: Session, retries: Sequence[TaskRetryInfo]) -> int:
    if session.given.output is not None:
        print_data(session, retries)
    for each in retries:
        were = "was" if each.sent == 1 else "were"
        sent = f"{each.kept} would be" if each.dry_run else f"{each.sent} {were}"
        match = "task matches" if each.matched == 1 else "tasks match"
        parts = [f"{each.matched} failed {match}", f"{sent} sent again"]
        parts += _left_out(each)
        so_far = {"running": " so far", "stopped": "; the retry was stopped"}.get(each.state, "")
        session.info(f"{each.broker}: {', '.join(parts)}{so_far}.")
        if each.in_chord:
            session.warn(f"Tasks that belong to a chord: {each.in_chord}. {_CHORD}")
        if each.state == "failed":
            raise CommandFailed(each.reason, Exit.FAILED)
        if each.reason:
            session.warn(each.reason)
    return Exit.OK


@command(
    "cancel",
    """Cancel tasks by their ids, by the id of their group, or by options.

No worker runs them any more, whether they wait in a queue, in a worker or for their ETA. Tasks that
are sent later are not affected. A running task continues, unless you add --terminate. The command
exits with 8 if it cannot reach or end a task, and explains why.""",
    """
    cyme cancel 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    cyme cancel 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa --terminate
    cyme cancel -a shop --name shop.tasks.remind --dry-run
    cyme cancel -q 4711                         the unfinished tasks of one order
    cyme cancel -q order=4711 --deep            only those with that number under that key
    """,
)
@_TASKS
@_FILTERS
@option("--terminate", "End running tasks too, if the pool of their worker supports it.")
@YES
@OUTPUT
def cancel(
    session: Session, uuids: Sequence[str], dry_run: bool, terminate: bool, **filters: Any
) -> int:
    chosen = _chosen(session, uuids, filters, dry_run=dry_run)
    results: list[CancelledInfo] = []

    def end(uuid: str) -> None:
        app = session.given.app or None
        results.append(session.patient_client.cancel(uuid, app=app, terminate=terminate))
        session.info(_cancelled_by_id(uuid, results[-1], terminate=terminate))

    def matching(*, dry_run: bool) -> CancelledInfo:
        return session.patient_client.cancel_matching(
            terminate=terminate, dry_run=dry_run, **chosen
        )

    code = Exit.OK
    if uuids:
        code = each_of(session, uuids, end)
    else:
        if not dry_run and not session.given.yes:
            forecast = matching(dry_run=True)
            most = forecast.count + forecast.unread
            bound = "up to " if forecast.unread else ""
            list_taken(session, forecast.tasks or (), forecast.count)
            session.confirm(f"Cancel {bound}{counted(most, 'task')}", most)
            chosen["selection"] = forecast.selection
        results.append(matching(dry_run=dry_run))
        if dry_run or session.given.yes:
            list_taken(session, results[0].tasks or (), results[0].count)
        # The count is the command's result, unless another format has it.
        report = session.out if session.given.output is None else session.info
        report(_cancelled(results[0], dry_run=dry_run, terminate=terminate))
    for warning in dict.fromkeys(each for result in results for each in result.warnings):
        session.warn(warning)
    if session.given.output is not None:
        print_data(session, results if uuids else results[0])
    is_complete = dry_run or all(each.is_complete for each in results)
    return code or (Exit.OK if is_complete else Exit.PARTLY)


def _cancelled(result: CancelledInfo, *, dry_run: bool, terminate: bool) -> str:
    """Return the counts of a cancel in words."""
    count = result.count
    ended = result.terminated
    running = result.running
    verb = "would be" if dry_run else "is" if count == 1 else "are"
    sentences = [f"{counted(count, 'task')} {verb} cancelled."]
    if ended:
        was = "would be" if dry_run else "was" if ended == 1 else "were"
        sentences.append(f"{ended} of them had started and {was} ended.")
    if running and not terminate:
        goes = "task has started and keeps" if running == 1 else "tasks have started and keep"
        sentences.append(f"{running} more {goes} running; --terminate ends running tasks.")
    if result.unread and not dry_run:
        sentences.append("Workers also discard the tasks of the group that were not counted.")
    return " ".join(sentences)


def _cancelled_by_id(uuid: str, result: CancelledInfo, *, terminate: bool) -> str:
    count = result.count
    running = result.running
    if count + running > 1:
        return f"Group {uuid}: {_cancelled(result, dry_run=False, terminate=terminate)}"
    if running and terminate:
        return f"The task {uuid} is not known to have ended."
    if running:
        return (
            f"The task {uuid} has started and keeps running, without retries; --terminate ends it."
        )
    if count:
        return f"The task {uuid} is {'ended' if result.terminated else 'cancelled'}."
    if result.missed or result.out_of_reach:
        return f"The task {uuid} {'was not cancelled' if result.missed else 'may still run'}."
    return (
        f"No waiting task was found for {uuid}. Workers discard the task or the group of that id "
        "if they receive it."
    )
