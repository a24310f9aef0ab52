"""``cyme start``, ``stop``, ``restart``, and the same for all instances of a branch."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

import click

from cyme.cli import actions, kinds, restarts, waiting
from cyme.cli.exits import BadUsage
from cyme.cli.options import (
    AT_A_TIME,
    INSTANCE,
    STOP_TIMEOUT,
    WAIT_TIMEOUT,
    YES,
    Decorator,
    command,
    kept,
    on_branch,
    option,
    selector,
    together,
)
from cyme.cli.reading import Wanted, here, rows_of
from cyme.cli.session import Session

if TYPE_CHECKING:
    from cyme.cli.text.tables import Row

_ANEW = "restarted with its earlier tasks done"
_ON_INSTANCES = together(
    click.argument("names", nargs=-1, metavar="[INSTANCE]...", type=INSTANCE),
    option("--all", "Choose all instances of the app, or of the cluster.", name="everything"),
    selector("Choose instances with this label. If repeated, instances must have all the labels."),
    on_branch("Choose instances on this branch."),
    kept("--wait", "Wait until it is done."),
    WAIT_TIMEOUT,
)


def _on_instances(name: str, description: str, examples: str) -> Decorator:
    """Make a command from a function that takes instances and whether the user named them."""

    def decorate(function: Callable[..., int]) -> click.Command:
        @functools.wraps(function)
        def called(
            session: Session,
            names: Sequence[str],
            everything: bool,
            labels: Mapping[str, str],
            branch: str | None,
        ) -> int:
            by_rule = everything or bool(labels) or branch is not None
            if names and by_rule:
                raise BadUsage("Name instances, or choose them with --all, --selector or --branch.")
            if not names and not by_rule:
                raise BadUsage(
                    "Which instances? Name them, or choose them with --all, --selector or --branch."
                )
            names = list(dict.fromkeys(names))
            wanted = Wanted(names=names, labels=labels, branch=branch)
            rows = rows_of(session, kinds.INSTANCES, wanted)
            return function(session, rows, are_named=bool(names))

        return command(name, description, examples)(_ON_INSTANCES(called))

    return decorate


@_on_instances(
    "start",
    "Start instances. An instance that was disabled after repeated failures is tried again.",
    """
    cyme start w1 w2 --wait
    cyme start -a shop --all
    """,
)
def start(session: Session, rows: Sequence[Row], are_named: bool) -> int:
    del are_named  # starting needs no confirmation
    return _run(session, rows, actions.start, waiting.is_running, "running")


@_on_instances(
    "stop",
    "Stop instances. Their workers finish their running tasks first. The instances stay stopped "
    "until you start them.",
    """
    cyme stop w1 --wait
    cyme stop w1 --stop-timeout 0               drop its running tasks
    cyme stop w1 --for 1h                       it starts again in an hour
    cyme stop -l zone=a --yes
    """,
)
@STOP_TIMEOUT
@kept("--for SECONDS", "Start them again after this long.")
@YES
def stop(session: Session, rows: Sequence[Row], are_named: bool) -> int:
    session.confirm(f"Stop {_count(rows)}", 0 if are_named else len(rows))
    return _run(session, rows, actions.stop, waiting.is_stopped, "stopped")


@_on_instances(
    "restart",
    "Restart the workers of instances. Running tasks finish. Several instances restart one after "
    "the other, each when the previous one runs again, so that the others keep working. If one "
    "does not come back, the rest are not restarted. Stopped instances stay stopped. --wait also "
    "waits for the tasks of the earlier workers.",
    """
    cyme restart w1 --wait
    cyme restart -a shop --all --yes            one after the other
    cyme restart -a shop --all --at-a-time 5
    cyme restart -a shop --all --at-a-time all  all at once, without waiting
    """,
)
@STOP_TIMEOUT
@AT_A_TIME
@YES
def restart(session: Session, rows: Sequence[Row], are_named: bool) -> int:
    if not are_named:
        rows = _without_stopped(session, rows)
    batch_size = min(session.given.at_a_time or 1, len(rows))
    is_rolling = 0 < batch_size < len(rows)
    how = f", {batch_size} at a time" if is_rolling else ""
    session.confirm(f"Restart {_count(rows)}{how}", 0 if are_named else len(rows))
    before = {str(row["name"]): row.get("pids", ()) for row in rows}
    goal = waiting.runs_anew(before, alone=True)
    if not is_rolling:
        return _run(session, rows, actions.restart, goal, _ANEW)
    if are_named or session.given.yes:
        session.info(f"{_count(rows)} restart{how}.")
    code = restarts.in_batches(session, list(before), partial(actions.restart, session))
    if session.given.wait and not code:
        waiting.wait_for(session, list(before), goal, _ANEW)
    return code


def _without_stopped(session: Session, rows: Sequence[Row]) -> list[Row]:
    """Return the instances that can restart, and name the others."""
    stopped = [
        str(row["name"])
        for row in rows
        if row.get("state") == "stopped" or not row.get("is_enabled", True)
    ]
    if stopped:
        session.info(f"Left stopped: {', '.join(stopped)}.")
    return [row for row in rows if row["name"] not in stopped]


def _run(
    session: Session,
    rows: Sequence[Row],
    action: Callable[[Session, Row], None],
    goal: waiting.Goal,
    what: str,
) -> int:
    if not rows:
        session.info("There are no such instances.")
        return 0
    code = actions.each_of(session, rows, partial(action, session))
    if session.given.wait and not code:
        waiting.wait_for(session, [str(row["name"]) for row in rows], goal, what, before=rows)
    return code


def _count(rows: Sequence[Row]) -> str:
    return f"{len(rows)} instance{'' if len(rows) == 1 else 's'}"


def _of_branch(
    name: str, description: str, action: Callable[[Session, Row], None], verb: str
) -> click.Command:
    @command(name, description)
    @on_branch("The branch.  [default: the one that the command talks to]")
    @YES
    def act(session: Session, branch: str | None) -> int:
        branch = branch or here(session)
        rows = rows_of(session, kinds.INSTANCES, Wanted(branch=branch))
        if not rows:
            session.info(f"The branch {branch} has no instances.")
        if action is actions.restart:
            rows = _without_stopped(session, rows)
        if verb:
            at_once = " at once" if len(rows) > 1 else ""
            session.confirm(f"{verb} {_count(rows)} of the branch {branch}{at_once}", len(rows))
        return actions.each_of(session, rows, partial(action, session))

    return act


start_all = _of_branch("start-all", "Start all instances of a branch.", actions.start, "")
restart_all = _of_branch(
    "restart-all",
    "Restart the workers of all instances of a branch at once, without waiting for them. Stopped "
    "instances stay stopped. 'cyme restart --branch BRANCH' restarts them one after the other.",
    actions.restart,
    "Restart",
)
shutdown_all = _of_branch(
    "shutdown-all",
    "Stop all instances of a branch, for example before its machine is switched off. 'start-all' "
    "starts them again.",
    actions.stop,
    "Stop",
)
