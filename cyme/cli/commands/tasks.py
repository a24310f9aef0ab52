"""``cyme retry``, ``continue`` and ``cancel``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import click

from cyme.base.text.words import counted
from cyme.cli import environment, reruns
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
from cyme.cli.printing import print_data, warn_of_periods
from cyme.cli.reading.history import read_missing_periods
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.reading.task_values import list_taken
from cyme.cli.reading.tasks import note_unsearched_arguments
from cyme.cli.reruns import FORCE_RERUN
from cyme.cli.session import CommandSession, present
from cyme.cli.text import figures
from cyme.client.replies.tasks import CancelledInfo

_TASKS = click.argument("uuids", nargs=-1, metavar="[TASK]...", type=TASK)
#: The options that select tasks.
_FILTERS = together(
    option("--all", "Choose the tasks of all apps.", name="is_all"),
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
        "Whether -q searches arguments and results.  [default: ask on a terminal, else not]",
        default=None,
    ),
    option("--deep", "The same as --arguments.", hidden=True),
    since("tasks", verb="Choose"),
    until("tasks", verb="Choose"),
    option("--dry-run", "Only count and list the tasks."),
)


def _chosen(
    session: CommandSession, uuids: Sequence[str], filters: Mapping[str, Any], *, dry_run: bool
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
    if chosen.get("q") and (filters["deep"] or _searches_arguments(session, filters["arguments"])):
        chosen |= {"arguments": True, "deep": True}  # a branch of 0.7 reads less without deep
        note_unsearched_arguments(session)
    return present({"app": session.app, **chosen})


def _searches_arguments(session: CommandSession, given: bool | None) -> bool:
    """Arguments let a search take more tasks, so it reads them only on request."""
    if given is not None:
        return given
    if environment.may_ask() and not session.given.yes:
        return session.answer("Search arguments and results too? [Y/n]") in {"", "y", "yes"}
    session.warn("In a script and with --yes, -q searches arguments only if you add --arguments.")
    return False


@command(
    "retry",
    """Run failed tasks again, by their ids, by the id of their group, or by options.

Each task is sent again with its original id and arguments. Workers keep the messages for seven
days, including those that they could not run at all. A failure runs again only once, however often
you ask. Options leave out the errors that a task has in 'throws', unless they name the failure.

The exit code is 8 if only some of the failed tasks can be sent, and 1 if none can. A single id
that cannot run again gives 5.""",
    """
    cyme retry 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    cyme retry -a shop --name shop.tasks.charge --since 2h --dry-run
    cyme retry -q 4711 --arguments              the failed tasks of one order
    cyme retry --failure 3f7b0c61d2 --rate 200  a row of 'cyme get failures'
    cyme retry -a shop --since 1h --anew        also those of plain workers
    cyme retry --stop                           stop a retry that is under way
    """,
)
@_TASKS
@_FILTERS
@option("--failure ID", "Choose the tasks of this row of 'cyme get failures'.")
@option("--rate N", "Send at most this many tasks a second.  [default: 50]", type=float)
@option("--anew", "Send tasks without a kept message anew, from their recorded arguments.")
@FORCE_RERUN
@option("--stop", "Stop a retry that is under way. Tasks that it has not sent stay failed.")
@YES
@NOWAIT
@OUTPUT
def retry(
    session: CommandSession,
    uuids: Sequence[str],
    dry_run: bool,
    rate: float | None,
    anew: bool,
    force: bool,
    stop: bool,
    **filters: Any,
) -> int:
    client = session.patient_client
    if stop:
        warn_of_ignored("rate", "anew", "force", *filters)
        if dry_run:
            return reruns.report(session, [it for it in client.task_retries() if not it.ended_at])
        return reruns.report(session, client.stop_task_retries())
    chosen = _chosen(session, uuids, filters, dry_run=dry_run)
    codes = []

    def again(uuid: str) -> None:
        begun = client.retry(uuid, anew=anew, force=force)
        retries = begun if session.given.nowait else reruns.ended(session, begun)
        codes.append(reruns.report_by_id(session, uuid, retries))

    if uuids:
        warn_of_ignored("rate")
        return each_of(session, uuids, again) or max(codes)
    chosen |= {"anew": anew, "force": force}
    _note_unsearched_failures(session, chosen)
    dry = reruns.ended(session, client.retry_tasks(dry_run=True, **chosen))
    count = sum(map(reruns.sendable, dry))
    list_taken(session, [task for each in dry for task in each.tasks or ()], count)
    if dry_run:
        return reruns.report(session, dry)
    session.confirm(reruns.question(dry), count)
    if count and ("q" in chosen or anew):  # tasks that have failed since were not confirmed
        chosen.setdefault("until", figures.parsed(dry[0].began_at))
    begun = client.retry_tasks(rate=rate, **chosen) if count else dry
    retries = begun if session.given.nowait else reruns.ended(session, begun)
    reruns.report(session, retries)
    return reruns.exit_of(retries)


def _note_unsearched_failures(session: CommandSession, chosen: Mapping[str, Any]) -> None:
    """Warn of the failures that a retry cannot find in the history, as a list does."""
    period = RowFilter(since=chosen.get("since"), until=chosen.get("until"))
    warn_of_periods(session, read_missing_periods(session, period), "'cyme get tasks -o yaml'")
    if chosen.get("arguments"):
        filters = {name: chosen.get(name) for name in ("app", "queue", "name", "since", "until")}
        if note := session.patient_client.argument_search(**filters).cut_note:
            session.warn(note)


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
def continue_(session: CommandSession, uuid: str, dry_run: bool, rate: float | None) -> int:
    result = session.patient_client.continue_workflow(uuid, rate=rate, dry_run=dry_run)
    sending = result.retry
    if not session.given.nowait:
        [sending] = reruns.ended(session, [sending])
    if session.given.output is not None:
        print_data(session, {**result, "retry": sending})
    if sending.repeated and not sending.sent and sending.rerun:
        session.info(f"The workflow was continued already, {reruns.by_whom(sending.rerun)}.")
        return Exit.OK
    unsent = 0 if dry_run or not sending.ended_at else sending.matched - sending.sent
    if unsent or sending.unsure:
        why = sending.reason or "The retry was stopped, or their queue no longer exists."
        if sending.unsure:
            why = reruns.UNSURE
        code = Exit.PARTLY if sending.sent else Exit.FAILED
        raise CommandFailed(
            f"{counted(unsent or sending.unsure, 'task')} could not be sent. {why}", code
        )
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
    return Exit.PARTLY if result.left_out and not dry_run else Exit.OK


_REMEMBERED = "Cyme remembers the id, and workers discard its task or group if they receive it."
_OUTCOMES = {
    "waiting": "The task {} is cancelled. It has not started, and its worker will discard it.",
    "discarded": "The task {} is cancelled. Its worker has discarded it.",
    "terminated": "The task {} is ended.",
    "already-cancelled": "The task {} was cancelled before, and will not run.",
    "running": "The task {} has started and keeps running, without retries; --terminate ends it.",
    "ended": "The task {} was not cancelled, because it has already ended.",
    "uncertain": "The task {} may still run.",
    "not-found": f"No task {{}} was found, in a queue or at a worker. {_REMEMBERED}",
    "not-searched": f"No task {{}} was found, but not all messages were read. {_REMEMBERED}",
}


@command(
    "cancel",
    """Cancel tasks by their ids, by the id of their group, or by options.

No worker runs them any more, whether they wait in a queue, in a worker or for their ETA. Tasks that
are sent later are not affected. A running task continues, unless you add --terminate. The command
exits with 8 if it cannot read, reach or end a task, and explains why.""",
    """
    cyme cancel 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    cyme cancel 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa --terminate
    cyme cancel -a shop --name shop.tasks.remind --dry-run
    cyme cancel -q 4711 --arguments             the unfinished tasks of one order
    cyme cancel -q order=4711 --arguments       only those with that number under that key
    """,
)
@_TASKS
@_FILTERS
@option("--terminate", "End running tasks too, if the pool of their worker supports it.")
@YES
@OUTPUT
def cancel(
    session: CommandSession, uuids: Sequence[str], dry_run: bool, terminate: bool, **filters: Any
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
    if result.outcome == "running" and terminate:
        return f"The task {uuid} is not known to have ended."
    if result.outcome in _OUTCOMES:
        return _OUTCOMES[result.outcome].format(uuid)
    of_what = f"Group {uuid}" if result.outcome == "group" else uuid
    return f"{of_what}: {_cancelled(result, dry_run=False, terminate=terminate)}"
