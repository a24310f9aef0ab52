"""``cyme wait``: waits until an object is in a state."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

import click

from cyme.base.text.words import counted
from cyme.cli import kinds, waiting
from cyme.cli.commands.queue import app_of_task, finish
from cyme.cli.completing import typed_words
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.options import OUTPUT, WAIT_TIMEOUT, command, option
from cyme.cli.reading import rows_of
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.releases import await_verdict, check_outcome, open_release
from cyme.cli.rows import infos
from cyme.cli.session import CommandSession
from cyme.cli.text.figures import parsed
from cyme.cli.type_names import split_types
from cyme.client.replies.health import QueueVitalsInfo
from cyme.client.replies.releases import ReleaseInfo
from cyme.client.replies.workers import AppInfo, InstanceInfo

#: All branches have read a change of an app after this many seconds.
SEEN_S = 5.0

_AWAITED = (kinds.INSTANCES, kinds.APPS, kinds.TASKS, kinds.QUEUES, kinds.RELEASES)
_STATES = ("running", "stopped", "deleted", "pending", "starting", "unresponsive", "disabled")

#: A broker that hides messages gives approximate counts, which a branch keeps for seven seconds. So
#: its queue must stay empty for this many seconds.
_STAYS_EMPTY_S = 8.0

#: A platform has to start a worker first, and the trial may take five minutes.
_VERDICT_TIMEOUT_S = 600.0


@command(
    "wait",
    "Wait until an instance is in a state, all enabled instances of an app run, a task is done, "
    "a queue is empty or a release of attached workers is good. The exit code is then 0. It is 1 "
    "if that can never happen (the task or the release failed, the instance was disabled after "
    "failures), and 7 after the timeout. For a release it is 8 if Cyme cannot tell, and 3 if no "
    "worker has announced it in time. The default timeout for a release is 10 minutes.",
    """
    cyme wait instance w1                       until it runs
    cyme wait instance w1 --for stopped --wait-timeout 30
    cyme wait app shop                          until its enabled instances run
    cyme wait task 0199c5a5-6b52-8d4e-9a62-3f7b0c61d2aa
    cyme wait queue orders -a shop              until it is empty
    cyme wait release v42 -a shop               until Cyme has judged it
    cyme wait release v42 -a shop --group mail --allow-unknown
    """,
)
@typed_words(_AWAITED, "TYPE NAME...")
@option(
    "--for STATE",
    "The state to wait for: running (the default), stopped, deleted, ...",
    name="state",
    type=click.Choice(_STATES),
)
@option("--group NAME", "Wait for the verdict in this group of workers.")
@option("--strict", "Let a doubt fail the release.")
@option(
    "--allow-unknown",
    "Exit with 0 if there is nothing to judge, as for a first release or without tasks.",
)
@WAIT_TIMEOUT
@OUTPUT
def wait(
    session: CommandSession,
    words: Sequence[str],
    state: str | None,
    *,
    group: str | None,
    strict: bool,
    allow_unknown: bool,
) -> int:
    kind, names = split_types(words, _AWAITED)
    if not names:
        raise BadUsage(f"Which {kind.singular}?")
    if kind is kinds.RELEASES:
        if len(names) > 1 or state:
            raise BadUsage("Name only one release, and no state.")
        is_typed = "wait_timeout_s" in session.given.unread
        timeout_s = session.given.wait_timeout_s if is_typed else _VERDICT_TIMEOUT_S
        return await_verdict(
            session,
            names[0],
            group=group,
            strict=strict,
            allows_unknown=allow_unknown,
            timeout_s=timeout_s,
        )
    for flag, is_given in (
        ("--group", group),
        ("--strict", strict),
        ("--allow-unknown", allow_unknown),
    ):
        if is_given:
            raise BadUsage(f"{flag} is only for a release.")
    if kind is kinds.TASKS:
        if len(names) > 1:
            raise BadUsage("Name only one task.")
        return finish(session, app_of_task(session, names[0]), names[0])
    if kind is kinds.QUEUES:
        _wait_for_queues(session, names)
        return Exit.OK
    return _wait_for_instances(session, kind, names, state or "running")


def _wait_for_instances(
    session: CommandSession, kind: kinds.ResourceKind[Any], names: list[str], state: str
) -> int:
    awaited: list[ReleaseInfo | None] = []
    if kind is kinds.APPS:
        apps = rows_of(session, kinds.APPS, RowFilter(names=names))
        awaited = [open_release(session, name) for name in names if state == "running"]
        instance_names = {name for app in apps for name in app.instances}
        rows = [row for row in infos(session.client.instances.all()) if row.name in instance_names]
        time.sleep(max((_unseen_s(app, row) for app in apps for row in rows), default=0.0))
        names = [row.name for row in rows if row.is_enabled or state != "running"]
        if not names:
            session.info("There is nothing to wait for.")
            return Exit.OK
    waiting.wait_for(session, names, waiting.in_state(state), state)
    for release in filter(None, awaited):
        check_outcome(session, release)
    return Exit.OK


def _unseen_s(app: AppInfo, instance: InstanceInfo) -> float:
    """Return how long an instance's state may still predate the last change of its app."""
    changed = parsed(app.updated_at)
    seen = parsed(instance.as_of)
    if changed is None or seen is None or app.version == 1:
        return 0.0
    return min(SEEN_S, max(0.0, SEEN_S - (seen - changed).total_seconds()))


def _wait_for_queues(session: CommandSession, names: Sequence[str]) -> None:
    timeout_s = session.given.wait_timeout_s
    rows = rows_of(session, kinds.QUEUES, RowFilter(names=names))
    filled_at = time.monotonic()

    def are_empty(is_last: bool) -> bool:
        nonlocal filled_at
        depths = {}
        is_approximate = False
        for row in rows:
            app = row.app
            name = row.name
            stats = session.client.apps.of(app).queues.of(name).stats()
            depths[name] = _waiting(session, app, name, stats)
            is_approximate |= stats.hidden is not None
        full = [name for name, depth in depths.items() if depth != 0]
        if full:
            filled_at = time.monotonic()
        if full and is_last:
            depth = depths[full[0]]
            left = "an unknown number of messages" if depth is None else counted(depth, "message")
            raise CommandFailed(
                f"After {timeout_s:g} s the queue {full[0]} still has {left}.", Exit.TIMED_OUT
            )
        is_sure = is_last or not is_approximate or time.monotonic() - filled_at > _STAYS_EMPTY_S
        return is_sure and not full

    waiting.until(session, timeout_s, are_empty)


def _waiting(session: CommandSession, app: str, queue: str, stats: QueueVitalsInfo) -> int | None:
    """Return how many tasks of a queue wait, also for a limit; None if that is not known."""
    if stats.depth_doubt and not stats.waiting:
        return None
    counts = [stats.waiting]
    if stats.hidden is not None:  # these include the tasks that workers have reserved
        counts.append(max(0, stats.hidden - (stats.reserved or 0)))
    # Tasks move from the queue to the lines of limits, so the lines are read last.
    for limit in infos(session.client.apps.of(app).limits.all()):
        by_queue = limit.waiting_by_queue
        counts.append(None if by_queue is None else by_queue.get(queue, 0))
    return None if None in counts else sum(filter(None, counts))
