"""Follows and reports the reruns of failed tasks, for ``retry``, ``correct`` and ``continue``."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence

from cyme.base.text.words import counted
from cyme.cli import waiting
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.options import option
from cyme.cli.printing import print_data
from cyme.cli.reading.task_values import list_taken
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.client.replies.tasks import RerunInfo, TaskRetryInfo

#: A retry reports its progress this often, in seconds.
PROGRESS_S = 2.0

CHORD = (
    "A chord's callback does not run after a retry. 'cyme continue TASK --dry-run' says whether "
    "it still can."
)
NO_CHAIN = "A task that is sent anew has a new id, and no chain goes on after it."
UNSURE = (
    "A request was cut off while it sent tasks. Check whether they have run or wait. If not, "
    "'cyme retry --force' sends them."
)

FORCE_RERUN = option(
    "--force", "Send a task that an interrupted request may have sent, or whose chord must wait."
)


def ended(session: CommandSession, retries: Sequence[TaskRetryInfo]) -> Sequence[TaskRetryInfo]:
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
            "Cyme has stopped while it sent the tasks. Those that it did not send are still "
            "failed; retry again.",
            Exit.FAILED,
        )
    return retries


def sendable(retry: TaskRetryInfo) -> int:
    return retry.kept + _anew(retry)


def question(dry_runs: Sequence[TaskRetryInfo]) -> str:
    """Return what the user confirms."""
    counts = (
        (sum(each.in_chord for each in dry_runs), "without their chord's callback"),
        (sum(map(_anew, dry_runs)), "anew, with a new id and without their chain"),
    )
    remarks = "; ".join(f"{count} {words}" for count, words in counts if count)
    tasks = counted(sum(map(sendable, dry_runs)), "failed task")
    return f"Run {tasks} again{f' ({remarks})' if remarks else ''}"


def by_whom(rerun: RerunInfo) -> str:
    return f"by {rerun.by} at {figures.clock_time(rerun.at)}. Nothing was sent now"


def report_by_id(session: CommandSession, uuid: str, retries: Sequence[TaskRetryInfo]) -> Exit:
    """Report the retry of one task or of one group, and return its exit code."""
    own = next((each for each in retries if each.rerun), None)
    if own is None or own.rerun is None:  # a group, or a slow broker
        report(session, retries)
        return exit_of(retries)
    if session.given.output is not None:
        print_data(session, retries)
    successor = own.rerun.successor
    as_task = "" if successor == uuid else f" as {successor}"
    if not own.sent:
        session.info(f"The task {uuid} was run again already{as_task}, {by_whom(own.rerun)}.")
        return Exit.OK
    session.info(f"The task {uuid} runs again{as_task}.")
    if not own.kept:
        list_taken(session, own.tasks, own.sent)
        session.warn(NO_CHAIN)
    if own.in_chord:
        session.warn(f"It belongs to a chord. {CHORD}")
    return Exit.OK


def report(session: CommandSession, retries: Sequence[TaskRetryInfo]) -> Exit:
    if session.given.output is not None:
        print_data(session, retries)
    for each in retries:
        were = "was" if each.sent == 1 else "were"
        sent = f"{sendable(each)} would be" if each.dry_run else f"{each.sent} {were}"
        match = "task matches" if each.matched == 1 else "tasks match"
        parts = [f"{each.matched} failed {match}", f"{sent} sent again", *_left_out(each)]
        so_far = {"running": " so far", "stopped": "; the retry was stopped"}.get(each.state, "")
        session.info(f"{each.broker}: {', '.join(parts)}{so_far}.")
        for note in _notes(each):
            session.warn(note)
        if each.state == "failed":
            raise CommandFailed(each.reason, Exit.PARTLY if each.sent else Exit.FAILED)
        if each.reason:
            session.warn(each.reason)
    return Exit.OK


def exit_of(retries: Sequence[TaskRetryInfo]) -> Exit:
    """Return whether retries have sent all their tasks. Raises if they could send none."""
    if not all(each.ended_at for each in retries):
        return Exit.OK
    unsent = sum(max(0, it.matched - it.sent - it.succeeded, it.unsure) for it in retries)
    is_partial = any(each.state == "stopped" or each.is_partial for each in retries)
    if unsent and not sum(each.sent for each in retries):
        raise CommandFailed(
            f"None of {counted(unsent, 'failed task')} was sent again.", Exit.FAILED
        )
    return Exit.PARTLY if unsent or is_partial else Exit.OK


def _anew(retry: TaskRetryInfo) -> int:
    return retry.recorded if retry.anew else 0


def _left_out(retry: TaskRetryInfo) -> list[str]:
    not_kept = max(0, (retry.not_kept or 0) - (retry.recorded or 0))
    counts = (
        (None if retry.anew else retry.recorded, "can only be sent anew"),
        (not_kept, "cannot run again (no message was kept)"),
        (retry.refused, "cannot run again (refused, or the queue no longer exists)"),
        (retry.unsure, "may have been sent before a request was cut off"),
        (retry.repeated, "more had been sent again earlier"),
        (retry.expected, "more failed with an expected error"),
        (retry.cancelled, "more cancelled"),
        (retry.succeeded, "more succeeded in the meantime"),
    )
    return [f"{count} {words}" for count, words in counts if count]


def _notes(retry: TaskRetryInfo) -> list[str]:
    offer = (
        "Add --anew to send the tasks without a kept message from their recorded arguments, as "
        "'cyme correct ID' does for one."
    )
    expected = (
        "An expected error is one that its task has in 'throws'. To run such tasks again, name "
        "them by their ids, or by --failure."
    )
    notes = (
        (retry.in_chord, f"Tasks that belong to a chord: {retry.in_chord}. {CHORD}"),
        (retry.recorded, NO_CHAIN if retry.anew else f"{offer} {NO_CHAIN}"),
        (retry.expected, expected),
        (retry.unsure, UNSURE),
    )
    return [note for count, note in notes if count]
