"""Actions on a cluster. All spellings of a command share one function for each action."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cyme.base.text.durations import duration_text
from cyme.base.text.words import counted
from cyme.cli import application, kinds
from cyme.cli.exits import CommandFailed, Exit, error_text, exit_of
from cyme.cli.kinds import ResourceKind
from cyme.cli.reading import row_of
from cyme.cli.reading.lookup import section_of
from cyme.cli.reading.queues import limited, limits_of
from cyme.cli.reading.workers import instance
from cyme.cli.rows import ConsumerRow
from cyme.client.errors import ClientError, ConnectionFailed, PreconditionFailed
from cyme.client.info import TypedInfo
from cyme.client.replies.workers import AppInfo, ConcurrencyInfo, InstanceInfo, OkInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession
    from cyme.client import Instances

#: Kinds whose names are unique only within an app.
_NAMED_IN_APP = frozenset({kinds.QUEUES, kinds.SCHEDULES})

MOVE_TIMEOUT_S = 140.0


def create(
    session: CommandSession,
    kind: ResourceKind[Any],
    name: str | None,
    members: Mapping[str, Any],
    *,
    may_exist: bool,
    app: str | None = None,
) -> TypedInfo:
    """Create an app or an object of an app. The branch names an instance that has no name."""
    app = str(name) if kind is kinds.APPS else app or session.need_app()
    if kind is kinds.INSTANCES:
        row_of(session, kinds.APPS, app)  # or the API would create it
    if kind in {kinds.APPS, kinds.INSTANCES} and session.given.broker:
        members = {"broker": session.given.broker, **members}
    nowait = session.given.nowait
    try:
        answer = section_of(session, kind, app).write(
            name,
            members,
            nowait=nowait,
            must_be_new=not may_exist,
            strict=kind is kinds.APPS and not nowait,
        )
    except PreconditionFailed as exc:
        if not name:
            raise
        raise CommandFailed(
            f"The {kind.singular} {name} exists already. 'cyme set {kind.singular} {name} "
            "NAME=VALUE' changes it.",
            Exit.CONFLICT,
        ) from exc
    written: TypedInfo = kind.shape(answer.info)
    how = "declared" if kind is kinds.QUEUES else "created"
    if answer.existed:
        how = "there already, with these parameters"
    elif isinstance(written, InstanceInfo) and written.branch:
        how += f" on the branch {written.branch}"
        how += " and pinned to it" if written.pinned else ""
    warnings = application.warnings_of(session, written) if isinstance(written, AppInfo) else ()
    _done(session, f"The {_called(kind, app, name or written[kind.key])} is {how}.")
    for each in warnings:
        session.warn(each)
    return written


def change(
    session: CommandSession,
    kind: ResourceKind[Any],
    app: str,
    name: str,
    members: Mapping[str, Any],
    *,
    what: str = "is changed",
) -> TypedInfo:
    """Change an existing object. ``If-Match: *`` keeps a typo from creating a new one."""
    section = section_of(session, kind, app)
    try:
        answer = section.write(name, members, nowait=session.given.nowait, if_match="*")
    except PreconditionFailed as exc:
        if kind is not kinds.QUEUES:
            raise
        raise CommandFailed(
            f"Only its application declares the queue {name}. 'cyme create queue {name} -a {app} "
            "NAME=VALUE' overrides that declaration.",
            Exit.CONFLICT,
        ) from exc
    written: TypedInfo = kind.shape(answer.info)
    _done(session, f"The {kind.singular} {name} {what}.")
    for each in application.warnings_of(session, written) if isinstance(written, AppInfo) else ():
        session.warn(each)
    return written


def delete(
    session: CommandSession, kind: ResourceKind[Any], name: str, *, force: bool = False
) -> None:
    """Delete an app or an object of an app."""
    stop_timeout_s = session.given.stop_timeout_s
    app = name
    answer = OkInfo({})
    left = left_at_broker(session, name) if kind is kinds.APPS else ""
    try:
        if kind is not kinds.APPS:
            app = app_of(session, name) if kind is kinds.INSTANCES else session.need_app()
        section = section_of(session, kind, app)
        answer = section.remove(name, nowait=session.given.nowait, force=force)
    except (ClientError, CommandFailed) as exc:
        # The worker of a deleted instance may still run tasks, which --stop-timeout can drop.
        if stop_timeout_s is None or exit_of(exc) is not Exit.NOT_FOUND:
            raise
    if stop_timeout_s is not None:
        session.client.instances.stop(name, stop_timeout=stop_timeout_s)
    note = _note_on_tasks(session, answer, "delete")
    _done(session, f"The {_called(kind, app, name)} is deleted.", note)
    if kind in {kinds.APPS, kinds.QUEUES} and answer.note:
        session.warn(answer.note)
    if left:
        session.warn(f"{left} Such tasks run when an app of that name has their limit again.")
    if kind is kinds.QUEUES:
        _report_queue_deletion(session, app, name, answer)


def _report_queue_deletion(session: CommandSession, app: str, name: str, answer: OkInfo) -> None:
    for group in answer.ended_policies:
        session.info(f"The scaling policy of the group {group} is deleted with it.")
    if waiting := for_limits(session, app, name):
        session.warn(f"{waiting} Such tasks run when a worker consumes from the queue again.")
    if answer.is_partial:
        raise CommandFailed(f"The queue {name} will come back.", Exit.PARTLY)


def for_limits(session: CommandSession, app: str, queue: str) -> str:
    """Describe the tasks of a queue that wait for a limit; empty if none do."""
    try:
        count = limited(limits_of(session, app), queue=queue)
    except ClientError:
        count = None
    if count is None:
        return f"Tasks of the queue {queue} may wait for a limit."
    verb = "waits" if count == 1 else "wait"
    return f"{counted(count, 'task')} of the queue {queue} {verb} for a limit." if count else ""


def warn_of_deletion(session: CommandSession, app: str) -> None:
    """Say what the deletion of an app would leave at its broker, and what it would delete there."""
    for each in filter(None, (_deleted_copies(session, app), left_at_broker(session, app))):
        session.warn(each)


def _deleted_copies(session: CommandSession, app: str) -> str:
    try:
        count = session.client.apps.of(app).copies().count
    except ClientError:
        return ""  # a branch of 0.7 deletes none, and the deletion reports other errors
    if count == 0:
        return ""
    tasks = "its failed tasks" if count is None else counted(count, "failed task")
    copies = "copy" if count == 1 else "copies"
    text = f"Deleting the app {app} also deletes the kept {copies} of {tasks}, which a retry needs."
    return f"{text} Cyme cannot count them now." if count is None else text


def left_at_broker(session: CommandSession, app: str) -> str:
    """Describe the tasks that wait for an app's limits, before its deletion; empty if none do."""
    try:
        count = limited(limits_of(session, app))
    except ClientError:
        return ""  # the deletion reports an error of the branch
    if count is None:
        return f"Tasks of the app {app} may wait for a limit, and would stay at the broker."
    if count == 1:
        return f"1 task of the app {app} waits for a limit, and stays at the broker."
    many = f"{count} tasks of the app {app} wait for a limit, and stay at the broker."
    return many if count else ""


def set_consumer(session: CommandSession, name: str, queue: str, *, consumes: bool) -> ConsumerRow:
    """Make an instance start or stop consuming from a queue."""
    app = app_of(session, name)
    consumers = session.client.apps.of(app).instances.of(name).consumers
    if consumes:
        consumers.add(queue, session.given.nowait)
    else:
        consumers.delete(queue, session.given.nowait)
    end = "" if consumes else " no more"
    _done(session, f"The instance {name} consumes from the queue {queue}{end}.")
    return ConsumerRow({"app": app, "instance": name, "queue": queue})


def set_limits(session: CommandSession, name: str, limits: Mapping[str, int]) -> ConcurrencyInfo:
    """Set the limits of an instance's concurrency, and return them."""
    instances = session.client.apps.of(app_of(session, name)).instances
    return instances.autoscale(name, limits, nowait=session.given.nowait)


def start(session: CommandSession, row: InstanceInfo) -> None:
    """Start an instance. Also try again if it is disabled or in backoff."""
    model = _instances_beside(session, row).of(row.name)
    if not row.is_enabled:
        model.start()
    elif row.state in {"disabled", "backoff"}:
        model.restart()
    session.info(f"The instance {row.name} will start.")


def stop(session: CommandSession, row: InstanceInfo) -> None:
    """Stop an instance until it is started, and report the tasks that its worker finishes."""
    name = row.name
    stop_timeout_s = session.given.stop_timeout_s
    for_s = session.given.for_s
    instances = _instances_beside(session, row)
    answer = instances.stop(name, stop_timeout=stop_timeout_s, until=for_s)
    what = f"will stop for {duration_text(for_s)}" if for_s else "will stop"
    _report_end(session, name, answer, "stop", what)


def restart(session: CommandSession, row: InstanceInfo) -> None:
    name = row.name
    instances = _instances_beside(session, row)
    answer = instances.restart(name, stop_timeout=session.given.stop_timeout_s)
    _report_end(session, name, answer, "restart", "restarts")


def _report_end(session: CommandSession, name: str, answer: OkInfo, verb: str, what: str) -> None:
    """Report that the worker of an instance ends, with the branch's note about it."""
    session.info(f"The instance {name} {what}.{_note_on_tasks(session, answer, verb)}")
    if answer.note:
        session.warn(answer.note)


def _note_on_tasks(session: CommandSession, answer: OkInfo, verb: str) -> str:
    """Describe what happens to the tasks of a worker that ends; empty if it runs none."""
    tasks = answer.tasks
    if not tasks:
        return ""
    count = tasks.running
    what = "1 task, which has" if count == 1 else f"{count} tasks, the longest has"
    running = f"{what} run for {tasks.longest_s:.0f} s"
    timeout_s = session.given.stop_timeout_s
    if timeout_s == 0:
        return f" Its worker drops {running}."
    if timeout_s is not None:
        return f" Its worker has {timeout_s:g} s to finish {running}."
    them = "it" if count == 1 else "them"
    return f" Its worker finishes {running}; 'cyme {verb}' with --stop-timeout 0 drops {them}."


def move(session: CommandSession, name: str, branch: str | None) -> InstanceInfo:
    """Move an instance. Without ``branch``, the cluster chooses a suitable one."""
    before = instance(session, name)
    timeout_s = session.given.timeout_s or MOVE_TIMEOUT_S
    instances = _instances_beside(session, before)
    moved = instances.move(name, branch, nowait=session.given.nowait, timeout_s=timeout_s)
    to = moved.branch
    if to is not None and to == before.branch:
        session.info(f"The instance {name} was on the branch {to} already, and stays there.")
    else:
        _done(session, f"The instance {name} has moved{f' to the branch {to}' if to else ''}.")
    return moved


def each_of(
    session: CommandSession,
    things: Sequence[Any],
    action: Callable[[Any], object],
    *,
    missing_ok: bool = False,
) -> Exit:
    """Apply an action to each item, and continue after failures.

    The error is raised if there is only one item, or if the branch is unreachable before any item
    succeeded. Other errors are printed. The exit code is then PARTLY, or the first error's code if
    no item succeeded. With ``missing_ok``, a missing item counts as done.
    """
    done = 0
    codes = []
    for thing in things:
        try:
            action(thing)
        except (ClientError, CommandFailed) as exc:
            code = exit_of(exc)
            if not (missing_ok and code is Exit.NOT_FOUND):
                if len(things) == 1 or (isinstance(exc, ConnectionFailed) and not done):
                    raise
                session.warn(error_text(exc))
                codes.append(code)
                continue
        done += 1
    if codes and done:
        session.warn(f"Done: {done} of {len(things)}. Not done: {len(codes)}.")
        return Exit.PARTLY
    return codes[0] if codes else Exit.OK


def app_of(session: CommandSession, instance_name: str) -> str:
    return session.given.app or instance(session, instance_name).app


def _instances_beside(session: CommandSession, row: InstanceInfo) -> Instances:
    """Return the instances of the app that an instance belongs to."""
    return session.client.apps.of(row.app).instances


def _called(kind: ResourceKind[Any], app: str, name: str) -> str:
    return f"{kind.singular} {name}{f' of the app {app}' if kind in _NAMED_IN_APP else ''}"


def _done(session: CommandSession, text: str, more: str = "") -> None:
    session.info((f"{text[:-1]}, or will be soon." if session.given.nowait else text) + more)
