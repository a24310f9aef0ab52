"""``cyme start``, ``stop``, ``restart``, and the same for all instances of a branch."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import click

from cyme.base.text.words import listed
from cyme.cli import actions, kinds, restarts, scaler, waiting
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
from cyme.cli.reading import rows_of
from cyme.cli.reading.cluster import here
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.rows import infos
from cyme.cli.scaling import pause_text
from cyme.cli.session import CommandSession
from cyme.client.errors import NotFound, PreconditionFailed
from cyme.client.replies.apps import ScalingInfo
from cyme.client.replies.workers import InstanceInfo

_ANEW = "restarted with its earlier tasks done"
_ON_INSTANCES = together(
    click.argument("names", nargs=-1, metavar="[INSTANCE]...", type=INSTANCE),
    option("--all", "Choose all instances of the app, or of the cluster.", name="everything"),
    selector("Choose instances with this label. If repeated, instances must have all the labels."),
    on_branch("Choose instances on this branch."),
    kept("--wait", "Wait until it is done."),
    WAIT_TIMEOUT,
)


@dataclass(frozen=True, slots=True)
class _Choice:
    """The instances that the user has chosen."""

    rows: Sequence[InstanceInfo]
    row_filter: RowFilter

    @property
    def are_named(self) -> bool:
        return bool(self.row_filter.names)

    def scaled_apps(self, session: CommandSession) -> dict[str, list[ScalingInfo]]:
        """Return the policies of the apps that the user has chosen as a whole."""
        row_filter = self.row_filter
        if row_filter.names or row_filter.labels:
            return {}
        policies_by_app = scaler.scaled_apps(session, session.app)
        if policies_by_app and row_filter.branch is not None:
            # On other branches, the scaler makes up for the stopped workers.
            branches = infos(session.client.all_branches())
            if [each.id for each in branches if each.state != "left"] != [row_filter.branch]:
                return {}
        return policies_by_app


def _on_instances(name: str, description: str, examples: str) -> Decorator:
    """Make a command from a function that takes a ``_Choice``."""

    def decorate(function: Callable[..., int]) -> click.Command:
        @functools.wraps(function)
        def called(
            session: CommandSession,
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
            row_filter = RowFilter(names=names, labels=labels, branch=branch)
            rows = rows_of(session, kinds.INSTANCES, row_filter)
            if not rows:
                session.info("There are no such instances.")
            return function(session, _Choice(rows, row_filter))

        return command(name, description, examples)(_ON_INSTANCES(called))

    return decorate


@_on_instances(
    "start",
    "Start instances. An instance that was disabled after repeated failures is tried again. "
    "--all also resumes the scaling of their apps.",
    """
    cyme start w1 w2 --wait
    cyme start -a shop --all
    """,
)
def start(session: CommandSession, choice: _Choice) -> int:
    return _start(session, choice)


def _start(session: CommandSession, choice: _Choice) -> int:
    rows = _to_start(choice)
    whole = choice.scaled_apps(session)
    code = actions.each_of(session, rows, partial(actions.start, session))
    # The scaler continues last, or it would add workers in place of the stopped ones.
    paused = [app for app, policies in whole.items() if pause_text(policies)]
    code = actions.each_of(session, paused, partial(scaler.resume, session)) or code
    scaler.note_pauses(session, [row.app for row in rows if row.app not in whole])
    return _wait(session, rows, code, waiting.is_running, "running")


def _to_start(choice: _Choice) -> list[InstanceInfo]:
    """Leave out the stopped instances that the scaler is about to delete."""
    return [row for row in choice.rows if choice.are_named or not scaler.is_retiring(row)]


@_on_instances(
    "stop",
    "Stop instances. Their workers finish their running tasks first. The instances stay stopped "
    "until you start them. --all also pauses the scaling of their apps.",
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
def stop(session: CommandSession, choice: _Choice) -> int:
    return _stop(session, choice, f"Stop {_count(choice.rows)}")


def _stop(session: CommandSession, choice: _Choice, question: str) -> int:
    rows = choice.rows
    whole = choice.scaled_apps(session)
    if session.given.for_s == 0:
        raise BadUsage("--for needs a duration over 0, such as 1h.")
    question += f" and pause the scaling of {listed(list(whole))}" if whole else ""
    session.confirm(question, 0 if choice.are_named else len(rows) or bool(whole))
    for app in whole:
        scaler.pause(session, app, session.given.for_s)
    if whole:  # the scaler may have added instances meanwhile, and now deletes its own
        rows = rows_of(session, kinds.INSTANCES, choice.row_filter)
        rows = sorted(rows, key=scaler.is_added, reverse=True)
    code = actions.each_of(session, rows, partial(_stop_one, session))
    scaler.note_replacements(session, [row for row in rows if row.app not in whole])
    return _wait(session, rows, code, waiting.is_stopped, "stopped")


def _stop_one(session: CommandSession, row: InstanceInfo) -> None:
    try:
        actions.stop(session, row)
    except (NotFound, PreconditionFailed):
        if not scaler.is_added(row):  # the scaler may have deleted it
            raise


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
def restart(session: CommandSession, choice: _Choice) -> int:
    rows = choice.rows
    are_named = choice.are_named
    if not are_named:
        rows = _without_stopped(session, rows)
    batch_size = min(session.given.at_a_time or 1, len(rows))
    is_rolling = 0 < batch_size < len(rows)
    how = f", {batch_size} at a time" if is_rolling else ""
    session.confirm(f"Restart {_count(rows)}{how}", 0 if are_named else len(rows))
    before = {row.name: row.pids for row in rows}
    goal = waiting.runs_anew(before, alone=True)
    if not is_rolling:
        code = actions.each_of(session, rows, partial(actions.restart, session))
        return _wait(session, rows, code, goal, _ANEW)
    if are_named or session.given.yes:
        session.info(f"{_count(rows)} restart{how}.")
    code = restarts.in_batches(session, list(before), partial(actions.restart, session))
    if session.given.wait and not code:
        waiting.wait_for(session, list(before), goal, _ANEW)
    return code


def _without_stopped(session: CommandSession, rows: Sequence[InstanceInfo]) -> list[InstanceInfo]:
    """Return the instances that can restart, and name the others."""
    stopped = [row.name for row in rows if row.state == "stopped" or not row.is_enabled]
    if stopped:
        session.info(f"Left stopped: {', '.join(stopped)}.")
    return [row for row in rows if row.name not in stopped]


def _wait(
    session: CommandSession, rows: Sequence[InstanceInfo], code: int, goal: waiting.Goal, what: str
) -> int:
    if rows and session.given.wait and not code:
        waiting.wait_for(session, [row.name for row in rows], goal, what, before=rows)
    return code


def _count(rows: Sequence[InstanceInfo]) -> str:
    return f"{len(rows)} instance{'' if len(rows) == 1 else 's'}"


def _of_branch(
    name: str, description: str, run: Callable[[CommandSession, _Choice], int]
) -> click.Command:
    @command(name, description)
    @on_branch("The branch.  [default: the one that the command talks to]")
    @YES
    def act(session: CommandSession, branch: str | None) -> int:
        row_filter = RowFilter(branch=branch or here(session))
        rows = rows_of(session, kinds.INSTANCES, row_filter)
        if not rows:
            session.info(f"The branch {row_filter.branch} has no instances.")
        return run(session, _Choice(rows, row_filter))

    return act


def _at_once(verb: str, rows: Sequence[InstanceInfo], choice: _Choice) -> str:
    at_once = " at once" if len(rows) > 1 else ""
    return f"{verb} {_count(rows)} of the branch {choice.row_filter.branch}{at_once}"


def _restart_all(session: CommandSession, choice: _Choice) -> int:
    rows = _without_stopped(session, choice.rows)
    session.confirm(_at_once("Restart", rows, choice), len(rows))
    return actions.each_of(session, rows, partial(actions.restart, session))


def _stop_all(session: CommandSession, choice: _Choice) -> int:
    return _stop(session, choice, _at_once("Stop", choice.rows, choice))


start_all = _of_branch("start-all", "Start all instances of a branch.", _start)
restart_all = _of_branch(
    "restart-all",
    "Restart the workers of all instances of a branch at once, without waiting for them. Stopped "
    "instances stay stopped.\n\n'cyme restart --all' restarts instances one after the other, so "
    "that the rest keep working; add --branch for those of one branch.",
    _restart_all,
)
shutdown_all = _of_branch(
    "shutdown-all",
    "Stop all instances of a branch, for example before its machine is switched off. 'start-all' "
    "starts them again. On the only branch, it also pauses all scaling.",
    _stop_all,
)
