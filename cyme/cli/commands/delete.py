"""``cyme delete``: apps, instances, queues, schedules, limits, consumers, branches."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from cyme.cli import actions, earlier_workers, environment, kinds, last_queue, scaler, waiting
from cyme.cli.commands.place import show_moves
from cyme.cli.completing import typed_words
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.options import NOWAIT, STOP_TIMEOUT, YES, command, kept, option, selector
from cyme.cli.reading import rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.session import CommandSession
from cyme.cli.type_names import split_types
from cyme.client.info import TypedInfo
from cyme.client.replies.apps import LimitInfo
from cyme.client.replies.workers import InstanceInfo

_DELETED = (
    kinds.APPS,
    kinds.INSTANCES,
    kinds.QUEUES,
    kinds.SCHEDULES,
    kinds.LIMITS,
    kinds.CONSUMERS,
    kinds.BRANCHES,
    kinds.EARLIER_WORKERS,
    kinds.GROUPS,
)


@command(
    "delete",
    "Delete objects. On a terminal the command asks first; a script that deletes several objects "
    "must pass --yes. Workers finish their tasks first. You can delete a branch once it has "
    "failed or left; its instances then run on other branches.",
    """
    cyme delete instance w1 w2
    cyme delete instances -a shop --all --yes
    cyme delete instances -l zone=a
    cyme delete queue orders -a shop
    cyme delete schedule nightly -a shop
    cyme delete limit shop.call_api -a shop     its waiting tasks then run
    cyme delete consumer w1 orders
    cyme delete earlier-workers w1              drop the tasks that its restarts left running
    cyme delete group reports -a shop           forget a group that has no worker
    cyme delete app shop --force                with all that belongs to it
    cyme delete branch branch3                  its machine is gone for good
    """,
)
@typed_words(_DELETED)
@NOWAIT
@option(
    "--all", "Delete all objects of the type, or all in the app given with -a.", name="everything"
)
@selector("Delete those with this label.")
@option(
    "--force",
    "Delete the object even if others depend on it or its branch is gone. For a branch, also run "
    "its pinned instances elsewhere.",
)
@YES
@option("--missing-ok", "Do not fail if it does not exist.")
@STOP_TIMEOUT
@kept("--wait", "Wait until instances are gone.")
def delete(
    session: CommandSession,
    words: Sequence[str],
    everything: bool,
    labels: Mapping[str, str],
    force: bool,
    missing_ok: bool,
) -> int:
    kind, names = split_types(words, _DELETED)
    if kind is kinds.CONSUMERS:
        return _delete_consumers(session, names, missing_ok=missing_ok)
    if kind is kinds.EARLIER_WORKERS:
        return earlier_workers.end(session, names)
    if session.given.stop_timeout_s is not None and kind is not kinds.INSTANCES:
        raise BadUsage("--stop-timeout is for instances.")
    if kind in {kinds.QUEUES, kinds.SCHEDULES, kinds.LIMITS, kinds.GROUPS}:
        session.need_app()
    chosen: Sequence[TypedInfo] = ()
    if not names or everything or labels:
        chosen = _chosen(session, kind, names, labels, everything=everything)
        names = [str(row[kind.key]) for row in chosen]
        if not names:
            session.info(f"There are no {kind.plural} to delete.")
            return 0
    _confirm(session, kind, names, force=force)
    action = partial(_delete_one, session, kind, force=force)
    code = actions.each_of(session, names, action, missing_ok=missing_ok)
    scaler.note_replacements(session, [row for row in chosen if isinstance(row, InstanceInfo)])
    if session.given.wait and kind is kinds.INSTANCES and not code:
        waiting.wait_for(session, names, waiting.is_gone, "gone")
    return code


def _delete_one(
    session: CommandSession, kind: kinds.ResourceKind[Any], name: str, *, force: bool
) -> None:
    if kind is kinds.BRANCHES:
        _delete_branch(session, name, force=force)
    elif kind is kinds.GROUPS:
        session.client.delete_group(session.need_app(), name)
        session.info(f"The group {name} is forgotten.")
    else:
        actions.delete(session, kind, name, force=force)


def _confirm(
    session: CommandSession, kind: kinds.ResourceKind[Any], names: Sequence[str], *, force: bool
) -> None:
    if kind is kinds.QUEUES and force:
        last_queue.warn_of_deletion(session, session.need_app(), names)
    if kind is kinds.APPS and not session.given.yes and environment.may_ask():
        for name in names:
            actions.warn_of_deletion(session, name)
    what = f"the {kind.singular} {names[0]}" if len(names) == 1 else f"{len(names)} {kind.plural}"
    session.confirm(f"Delete {what}", len(names))


def _chosen(
    session: CommandSession,
    kind: kinds.ResourceKind[Any],
    names: Sequence[str],
    labels: Mapping[str, str],
    *,
    everything: bool,
) -> list[TypedInfo]:
    """Return the objects that ``--all`` or ``--selector`` selects."""
    if kind is kinds.BRANCHES and not names:
        raise BadUsage("Which branches? Name them.")
    if names:
        raise BadUsage("Name what to delete, or choose it with --all or --selector.")
    if not everything and not labels:
        raise BadUsage(f"Which {kind.plural}? Name them, or add --all.")
    if labels and kind not in {kinds.APPS, kinds.INSTANCES}:
        raise BadUsage(f"--selector is for apps and instances; {kind.plural} have no labels.")
    session.check_app()
    if kind is kinds.APPS and session.given.app:
        raise BadUsage(f"Use 'cyme delete app {session.given.app}', or leave out -a to delete all.")
    rows: list[TypedInfo] = rows_of(session, kind, RowFilter(labels=labels))
    return [row for row in rows if not (isinstance(row, LimitInfo) and row.is_deleted)]


def _delete_branch(session: CommandSession, name: str, *, force: bool) -> None:
    """Delete a branch, and show where its instances move."""
    moves = session.client.branch_of(name).delete(force=force)
    session.info(f"The branch {name} is deleted.")
    if moves and show_moves(session, moves):
        raise CommandFailed(f"Some instances of {name} run nowhere now.", Exit.PARTLY)


def _delete_consumers(session: CommandSession, names: Sequence[str], *, missing_ok: bool) -> int:
    if len(names) < 2:  # noqa: PLR2004 - an instance and a queue
        raise BadUsage("Use: cyme delete consumer INSTANCE QUEUE.")
    instance, *queues = names
    last_queue.warn_of_cancel(session, instance, queues)
    session.confirm(f"Stop {instance} from consuming from {', '.join(queues)}", len(queues))
    return actions.each_of(
        session,
        queues,
        lambda queue: actions.set_consumer(session, instance, queue, consumes=False),
        missing_ok=missing_ok,
    )
