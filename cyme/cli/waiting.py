"""Waits until instances reach a state, and reports their progress."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from cyme.base.text.words import first_few
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.rows import infos
from cyme.cli.session import AWAY, CommandSession
from cyme.client.errors import NotFound
from cyme.client.replies.cluster import BranchInfo
from cyme.client.replies.workers import InstanceInfo
from cyme.models.status import ChangeState

#: How long to wait for the workers of a drained branch to finish their tasks.
DRAIN_WAIT_S = 24 * 3600.0
_WAIT_POLL_S = 0.25
_WAIT_POLL_S_MAX = 1.0
#: A restarting branch is back within this time.
_AWAY_S_MAX = 60.0
#: More instances than this are read in one list.
_ALONE_MAX = 5
_NAMES_MAX = 5

#: Returns whether an instance has reached the goal, and raises if it never will. The row is None if
#: the instance does not exist.
Goal = Callable[[str, InstanceInfo | None], bool]


def until(
    session: CommandSession,
    timeout_s: float,
    poll: Callable[[bool], bool],
    *,
    answered_at: float = -math.inf,
) -> None:
    """Call ``poll`` until it returns True.

    Its argument is True when the time is up; it must then succeed or raise. A branch that has
    answered before may be unavailable for a while, for example during a restart.
    """
    deadline = time.monotonic() + timeout_s
    is_away = False
    pause_s = _WAIT_POLL_S
    while True:
        left_s = deadline - time.monotonic()
        try:
            if poll(left_s < 0):
                return
        except AWAY as exc:
            if left_s < 0 or time.monotonic() - answered_at > _AWAY_S_MAX:
                raise
            if not is_away:
                session.warn(f"{exc.detail} Trying again.")
            is_away = True
        else:
            answered_at = time.monotonic()
            is_away = False
        time.sleep(min(pause_s, max(0.0, left_s) + 0.01))
        pause_s = min(_WAIT_POLL_S_MAX, pause_s * 1.2)


def over_restarts(session: CommandSession, action: Callable[[], object]) -> None:
    """Run an action, and retry while the branch is unavailable, for example during a restart."""

    def poll(_is_last: bool) -> bool:
        action()
        return True

    until(session, _AWAY_S_MAX, poll, answered_at=time.monotonic())


# --- goals ----------------------------------------------------------------------------------------


def is_running(name: str, row: InstanceInfo | None) -> bool:
    if row is None:
        raise CommandFailed(f"There is no instance named {name!r} any more.", Exit.NOT_FOUND)
    if row.state == "disabled":
        raise CommandFailed(
            f"The instance {name} does not run: {row.reason}. 'cyme logs {name}' shows its "
            f"worker's log, 'cyme start {name}' tries again."
        )
    check_taken_up(name, row)
    return row.state == "running" and row.change == ChangeState.NONE


def check_taken_up(name: str, row: InstanceInfo) -> None:
    """Raise if the old worker keeps running because no worker can run with the change."""
    if row.state == "running" and row.change == ChangeState.BLOCKED:
        raise CommandFailed(f"The instance {name} keeps running unchanged: {row.reason}")


def is_stopped(_name: str, row: InstanceInfo | None) -> bool:
    return row is None or row.state == "stopped"


def is_gone(_name: str, row: InstanceInfo | None) -> bool:
    return row is None


def runs_anew(before: Mapping[str, Sequence[int]], *, alone: bool = False) -> Goal:
    """Return the goal that each instance runs with a new worker process.

    With ``alone``, the earlier worker must also have finished its tasks.
    """

    def goal(name: str, row: InstanceInfo | None) -> bool:
        pids = list(row.pids) if row else []
        old = list(before.get(name, ()))[:1]
        return is_running(name, row) and pids[:1] != old and not (alone and {*old} & {*pids})

    return goal


def in_state(state: str) -> Goal:
    def is_in_state(name: str, row: InstanceInfo | None) -> bool:
        if row is None:
            raise CommandFailed(f"There is no instance named {name!r}.", Exit.NOT_FOUND)
        return row.state == state

    goals = {"running": is_running, "stopped": is_stopped, "deleted": is_gone}
    return goals.get(state, is_in_state)


# --- instances ------------------------------------------------------------------------------------


def wait_for(
    session: CommandSession,
    names: Sequence[str],
    goal: Goal,
    what: str,
    *,
    before: Iterable[InstanceInfo] = (),
) -> None:
    """Wait until all instances have reached a goal. ``what`` names the goal in messages.

    ``before`` has the instances as they were before the command acted. Such a state is not
    reported, because it would read as the result.
    """
    timeout_s = session.given.wait_timeout_s
    left = list(names)
    first: dict[str, InstanceInfo] = {}
    last: dict[str, InstanceInfo] = {}
    stale = {row.name: _worker_state(row) for row in before}
    reported: dict[str, tuple[str, str]] = {}

    def report(name: str) -> None:
        if reported.get(name) != (state := _state(last[name])):
            session.info(f"{name}: {': '.join(filter(None, state))}")
            reported[name] = state

    def poll(is_last: bool) -> bool:
        for name, row in _rows(session, left.copy()):
            now = row or InstanceInfo({})
            first.setdefault(name, now)
            last[name] = now
            if name in reported or _worker_state(now) != stale.get(name):
                report(name)
            if goal(name, row):
                report(name)
                left.remove(name)
        if is_last and left:
            name, *others = left
            they = f"{name} and {len(others)} others are" if others else f"{name} is"
            why = _why_not(name, first[name], last[name])
            late = f"After {timeout_s:g} s {they} not {what}: {why}"
            raise CommandFailed(late, Exit.TIMED_OUT)
        return not left

    until(session, timeout_s, poll)


def _state(row: InstanceInfo) -> tuple[str, str]:
    return (row.state, row.reason) if row else ("gone", "")


def _worker_state(row: InstanceInfo) -> tuple[object, ...]:
    return (*_state(row), *row.pids[:1])


def _why_not(name: str, first: InstanceInfo, last: InstanceInfo) -> str:
    """Describe an instance's state, and any restarts during the wait, which the state may hide."""
    state, reason = _state(last)
    text = f"{name} is {state}{f' ({reason})' if reason else ''}."
    restarts = (last.restarts or 0) - (first.restarts or 0)
    if restarts < 1:
        return text
    times = "once" if restarts == 1 else f"{restarts} times"
    return f"{text} It was restarted {times} meanwhile; 'cyme describe instance {name}' shows why."


def _rows(
    session: CommandSession, names: Sequence[str]
) -> Iterator[tuple[str, InstanceInfo | None]]:
    if len(names) > _ALONE_MAX:
        rows = {row.name: row for row in infos(session.client.instances.all())}
        yield from ((name, rows.get(name)) for name in names)
        return
    for name in names:
        try:
            yield name, session.client.instances.get(name).info
        except NotFound:
            yield name, None


# --- branches -------------------------------------------------------------------------------------


def wait_until_empty(session: CommandSession, branch: str) -> None:
    """Wait until no worker is left on a drained branch, and report the remaining ones."""
    reported = ""

    def poll(is_last: bool) -> bool:
        nonlocal reported
        row = session.client.branch(branch).info
        if not row.drained:
            raise CommandFailed(f"The branch {branch} accepts instances again.")
        left = _left(row)
        if is_last and left:
            raise CommandFailed(f"The branch {branch} still has {left}.", Exit.TIMED_OUT)
        if left and left != reported:
            session.info(f"The branch {branch} still has {left}.")
            reported = left
        return not left

    until(session, DRAIN_WAIT_S, poll)
    session.info(f"The branch {branch} is empty: no worker is left on it.")


def _left(row: BranchInfo) -> str:
    """Describe the workers that remain on a branch; empty if there are none."""
    names = row.leaving
    if names is None:
        # The branch is unreachable.
        return f"{row.instances} instances" if row.instances else ""
    return f"workers of {first_few(names, _NAMES_MAX)}" if names else ""
