"""``cyme get``: lists objects, and watches them for changes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from typing import Any

import click

from cyme.base.text.words import did_you_mean
from cyme.cli import kinds
from cyme.cli.completing import typed_words
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.given import warn_of_ignored
from cyme.cli.moments import since, until
from cyme.cli.options import FOLLOW, LISTED, QUEUE, command, on_branch, option, selector
from cyme.cli.printing import EXPORTS, form_of, print_rows, table
from cyme.cli.reading import rows_of
from cyme.cli.reading.cluster import EVENTS_MAX
from cyme.cli.reading.history import read_audit, read_missing_periods
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.reading.tasks import (
    OTHER_HARM,
    lacking_tasks,
    note_reach_of_search,
    note_unknown_queues,
    note_unsearched_arguments,
    read_other_harm,
    read_sorted_tasks,
)
from cyme.cli.reading.waiting_tasks import WAITING_TASKS, read_waiting_tasks
from cyme.cli.session import CommandSession
from cyme.cli.text.columns import sorted_by
from cyme.cli.text.figures import parsed
from cyme.cli.type_names import split_types
from cyme.client.info import TypedInfo
from cyme.client.replies.cluster import MissingPeriodInfo
from cyme.client.replies.tasks import SeenTaskInfo
from cyme.client.task_methods import TASKS_IN_A_PAGE_MAX

#: States of instances, branches and tasks, for a shell to complete.
_STATES = (
    "backoff", "disabled", "pending", "running", "starting", "stopped", "stopping", "unknown",
    "unresponsive",
    "alive", "failed", "leaving", "left", "suspect",
    "CURED", "FAILURE", "LOST", "PENDING", "RECEIVED", "RETRY", "REVOKED", "SCHEDULED",
    "STARTED", "SUCCESS", "UNKNOWN",
)  # fmt: skip

#: Kinds for which a name selects a subject, so one name may match several rows.
_ABOUT_NAMES = frozenset(
    {kinds.CONSUMERS, kinds.EVENTS, kinds.ALERTS, kinds.EARLIER_WORKERS, kinds.RELEASES}
)

#: Kinds that come from the history of tasks.
_OF_TASKS = (kinds.TASKS, kinds.FAILURES, kinds.WORKFLOWS)

#: A branch lists this many tasks unless it gets a limit.
_TASKS_LISTED = 50

#: Kinds that a branch lists in pages.
_PAGED = (kinds.TASKS, kinds.WORKFLOWS, kinds.AUDIT)

#: An export without a limit has at most this many rows.
_EXPORTED_MAX = 50_000

#: The filters of ``--waiting``.
_OF_WAITING = frozenset({"text", "queue", "name", "limit"})

#: The orders in which a branch sorts its whole history.
_WHOLE_ORDERS = ("runtime_s", "-runtime_s")

#: For each filter: its option, and the kinds that support it.
_CHOICES: Mapping[str, tuple[str, Sequence[kinds.ResourceKind[Any]]]] = {
    "labels": ("--selector", (kinds.APPS, kinds.INSTANCES, kinds.CONSUMERS, kinds.BRANCHES)),
    "state": (
        "--state",
        (
            kinds.INSTANCES,
            kinds.CONSUMERS,
            kinds.BRANCHES,
            kinds.TASKS,
            kinds.FAILURES,
            kinds.RELEASES,
            kinds.WORKFLOWS,
        ),
    ),
    "branch": ("--branch", (kinds.INSTANCES, kinds.CONSUMERS, kinds.EVENTS, kinds.TOKENS)),
    "queue": ("--queue", (kinds.INSTANCES, kinds.CONSUMERS, *_OF_TASKS)),
    "failure": ("--failure", (kinds.TASKS,)),
    "text": ("--search", (*_OF_TASKS, kinds.AUDIT)),
    "name": ("--name", _OF_TASKS),
    "hide": ("--hide", (kinds.TASKS, kinds.FAILURES)),
    "release": ("--release", (kinds.TASKS, kinds.FAILURES)),
    "since": ("--since", (*_OF_TASKS, kinds.AUDIT)),
    "until": ("--until", (*_OF_TASKS, kinds.AUDIT)),
    "limit": ("--limit", (kinds.TASKS, kinds.EVENTS, kinds.RELEASES, kinds.WORKFLOWS, kinds.AUDIT)),
    "kind": ("--kind", (kinds.AUDIT,)),
    "by": ("--by", (kinds.AUDIT,)),
}


def _states(_ctx: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    return [state for state in _STATES if state.startswith(incomplete)]


@command(
    "get",
    "List the objects of a type. Give the type as its singular, plural or short name "
    f"(a, i, q, s, c, b, t, e).\n\nThe types are {', '.join(it.plural for it in kinds.KINDS)}.",
    """
    cyme get workers                            with their queues, slots and running tasks
    cyme get instances                          the workers that Cyme runs
    cyme get i -a shop -l zone=a -o wide        of one app, with a label, in full width
    cyme get instance w1 -o yaml
    cyme get instances -o 'jsonpath={.items[?(@.state=="running")].name}'
    cyme get queues -o wide                     with rates and declarations too
    cyme get schedules                          periodic tasks: the next and last run, in local time
    cyme get limits                             limits on tasks: how many run, how many wait
    cyme get policies                           how apps and groups of queues scale
    cyme get releases -a shop                   what changed, who did it, and how it went
    cyme get tasks --state STARTED              those that are running now
    cyme get tasks --state FAILURE --since 2d --until 1d
    cyme get tasks --state FAILURE --limit 1    the latest; 'cyme describe task' has its traceback
    cyme get tasks --sort -runtime_s            the slowest of the whole history
    cyme get tasks --since 1d -o csv            all that match, for a spreadsheet; or jsonl
    cyme get tasks --waiting -q 4711            those that wait in queues or at workers
    cyme get periodic-tasks                     those that Celery's own beat sends
    cyme get earlier-workers                    those that still finish tasks after a restart
    cyme get failures --since 1d                failed tasks by exception and location
    cyme get failures --state cured             errors after which a retry succeeded; or lost
    cyme get workflows --state failed           chains, groups and chords; or running, or done
    cyme get audit --by anna --since 30d        who changed what, was refused, or read a secret
    cyme get groups                             workers that do the same job; also at zero
    cyme get unmanaged-workers                  workers on the brokers that Cyme did not start
    cyme get adoptions -o wide                  the progress of 'cyme adopt'
    cyme get instances -f                       and every change from now on
    """,
)
@typed_words(kinds.KINDS)
@LISTED
@FOLLOW
@selector("Show only those with this label.")
@option("--state STATE", "Show only those in this state.", shell_complete=_states)
@on_branch("Show only those on this branch.")
@option("--queue NAME", "Show tasks of this queue, or instances that consume from it.", type=QUEUE)
@option("-q, --search TEXT", "Show tasks with this in an argument, name or error.", name="text")
@option("--name NAME", "Show tasks of this name.")
@option("--hide NAME", "Leave out tasks of this name. May be repeated.", multiple=True)
@option("--release RELEASE", "Show tasks of workers that run this release of the code.")
@option("--failure ID", "Show the tasks of this row of 'cyme get failures'.")
@option("--waiting", "Search the tasks in queues and at workers, and not the history.")
@option("--redeliver", "Let --waiting read RabbitMQ's messages, which marks them as redelivered.")
@option("--by NAME", "Show the entries of the audit record for this token.")
@option(
    "--kind",
    "Show those of this kind.",
    type=click.Choice(["change", "refusal", "secret-read", "sent-task"]),
)
@since("tasks or entries")
@until("tasks or entries")
@option(
    "--limit N",
    f"Show only this many tasks, workflows, releases or entries, or up to {EVENTS_MAX} events.",
    type=click.IntRange(1, 10000),
)
@option("--sort MEMBER", "Sort by this field; -FIELD reverses the order.")
def get(
    session: CommandSession,
    words: Sequence[str],
    follow: bool,
    sort: str | None,
    waiting: bool,
    redeliver: bool,
    **filters: Any,
) -> int:
    kind, names = _kind_and_names(words)
    given = {name for name, value in filters.items() if value not in (None, {}, ())}
    _refuse(kinds.INSTANCES if kind is kinds.WORKERS else kind, given)
    if names and kind in {kinds.TASKS, kinds.WORKFLOWS}:  # they are read by their ids
        warn_of_ignored(*filters)
    row_filter = RowFilter(names=names, with_vitals=session.given.output != "name", **filters)
    if waiting or redeliver:
        if not waiting or kind is not kinds.TASKS or names or follow or sort or given - _OF_WAITING:
            raise BadUsage(
                "'get tasks --waiting' takes only -a, -q, --queue, --name, --limit and --redeliver."
            )
        return _print_waiting(session, row_filter, redeliver=redeliver)
    if kind is kinds.EVENTS and (row_filter.limit or 0) > EVENTS_MAX:
        raise BadUsage(f"--limit is at most {EVENTS_MAX} for events.")
    if row_filter.text and kind in {kinds.TASKS, kinds.FAILURES}:
        note_reach_of_search(session, row_filter)
    if follow:
        if kind is kinds.AUDIT:
            raise BadUsage(
                "The audit record cannot be watched; 'cyme get events -f' shows changes."
            )
        if sort:
            raise BadUsage(
                "--follow prints changes in the order in which they happen; leave --sort out."
            )
        from cyme.cli.following import watch_rows  # noqa: PLC0415 - on request

        watch_rows(session, kind, row_filter)
        return Exit.OK
    rows, missing, is_whole = _read_sorted(session, kind, row_filter, sort)
    is_one = len(names) == 1 and kind not in _ABOUT_NAMES
    is_one |= kind is kinds.RELEASES and len(names) == 1 and names[0].isdecimal()
    nothing = "The audit record has no such entries." if kind is kinds.AUDIT else ""
    print_rows(
        session, kind, rows, single=is_one, is_part=bool(given), nothing=nothing, missing=missing
    )
    if kind is kinds.FAILURES and not (names or row_filter.state):
        _print_other_harm(session, row_filter)
    # A person reads the warning below a table, but a program reads only the exit code.
    form = form_of(session)
    is_data = form.name in EXPORTS or (kind in {*_PAGED, *_OF_TASKS} and not form.is_table)
    return Exit.PARTLY if is_data and not is_whole else Exit.OK


def _print_waiting(session: CommandSession, row_filter: RowFilter, *, redeliver: bool) -> int:
    if row_filter.text:
        note_unsearched_arguments(session)
    form = form_of(session)
    is_export = form.name in EXPORTS and row_filter.limit is None
    rows = read_waiting_tasks(session, row_filter, is_export=is_export, redeliver=redeliver)
    print_rows(session, WAITING_TASKS, rows, nothing="No waiting task was found.")
    return Exit.PARTLY if session.lacks and not form.is_table else Exit.OK


def _print_other_harm(session: CommandSession, row_filter: RowFilter) -> None:
    """Show a person the lost and the cured tasks too. A script asks for them with ``--state``."""
    form = form_of(session)
    if not form.is_table or session.given.no_headers:
        return
    columns = kinds.FAILURES.columns_for(wide=form.name == "wide")
    for state, title in OTHER_HARM.items():
        if rows := read_other_harm(session, row_filter, state):
            session.out_lines(["", f"{title} (--state {state})", *table(session, columns, rows)])


def _kind_and_names(words: Sequence[str]) -> tuple[kinds.ResourceKind[Any], list[str]]:
    if words[0].lower() in kinds.WORKERS.names:
        return kinds.WORKERS, list(words[1:])
    return split_types(words, kinds.KINDS)


def _read_sorted(
    session: CommandSession, kind: kinds.ResourceKind[Any], row_filter: RowFilter, sort: str | None
) -> tuple[Sequence[TypedInfo], list[MissingPeriodInfo] | None, bool]:
    """Return the rows, the periods that they lack, and whether they are all that was asked for."""
    is_history = kind is kinds.TASKS and not row_filter.names
    is_export = form_of(session).name in EXPORTS and not (row_filter.limit or row_filter.names)
    most = EVENTS_MAX if kind is kinds.EVENTS else _EXPORTED_MAX
    is_export &= kind in {*_PAGED, kinds.EVENTS}
    if is_export:
        row_filter = row_filter._replace(limit=most)
    limit = row_filter.limit or _TASKS_LISTED
    lacks_before = session.lacks
    rows: Sequence[TypedInfo]
    missing = None
    is_sorted = is_history and sort in _WHOLE_ORDERS and limit <= TASKS_IN_A_PAGE_MAX
    if sort and is_sorted:
        rows = read_sorted_tasks(session, row_filter, sort)
    elif kind is kinds.AUDIT:
        rows, missing = read_audit(session, row_filter)
    else:
        rows = rows_of(session, kind, row_filter)
    is_whole = session.lacks == lacks_before
    if kind in _OF_TASKS and not row_filter.names:
        missing = _missing_periods(session, row_filter, () if is_sorted else rows)
        # A branch that has failed is not late. One that is late only now has given its rows.
        if is_export and not session.missing_branches:
            is_whole &= all(each.reason != "branch-away" for each in missing)
    if is_export and len(rows) >= most:
        hint = " --until reaches older ones." if kind in _PAGED else ""
        session.warn(f"These are only the newest {most} rows.{hint}")
        is_whole = False
    elif is_history and sort and not is_sorted and len(rows) >= limit:
        session.info(f"Only the newest {limit} tasks are sorted.")
    if is_history and is_export and not is_whole:
        session.warn(f"The export lacks {lacking_tasks(session, row_filter, len(rows))}.")
    if sort and not is_sorted:
        rows = _sorted(kind, rows, sort.lstrip("-"), reverse=sort.startswith("-"))
    return rows, missing, is_whole


def _missing_periods(
    session: CommandSession, row_filter: RowFilter, rows: Sequence[TypedInfo]
) -> list[MissingPeriodInfo]:
    if row_filter.queue:
        note_unknown_queues(session, row_filter)
    is_cut = len(rows) >= (row_filter.limit or _TASKS_LISTED)
    # The table does not reach earlier periods.
    if is_cut and isinstance(last := rows[-1], SeenTaskInfo) and form_of(session).is_table:
        row_filter = row_filter._replace(since=parsed(last.at))
    return read_missing_periods(session, row_filter)


def _refuse(kind: kinds.ResourceKind[Any], given: Set[str]) -> None:
    """Refuse a filter that the kind does not support, because it would match every row."""
    for name in sorted(given):
        option, chosen = _CHOICES[name]
        if kind not in chosen:
            raise BadUsage(
                f"{option} applies to {', '.join(each.plural for each in chosen)}, not to "
                f"{kind.plural}."
            )


def _sorted(
    kind: kinds.ResourceKind[Any], rows: Sequence[TypedInfo], member: str, *, reverse: bool
) -> Sequence[TypedInfo]:
    members = sorted({name for row in rows for name in row})
    if rows and member not in members:
        raise BadUsage(
            f"No {kind.singular} has {member!r} to sort by.{did_you_mean(member, members)} "
            f"There are {', '.join(members)}."
        )
    if member == "runtime_s" and "took_s" in members:
        member = "took_s"  # failed tasks have it too
    return sorted_by(lambda row: row.get(member), rows, reverse=reverse)
