"""``cyme-branch leave``: takes this machine out of its cluster."""

from __future__ import annotations

import secrets
import signal
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
from msgspec import Struct

from cyme.base.text.words import counted
from cyme.branch.directory import KEYRING_FILE, SECRET_FILE, SETTINGS_FILE
from cyme.branch.hosting.setup.machine import Machine, wait_for
from cyme.branch.hosting.setup.process import stop
from cyme.branch.hosting.setup.systemd_service import SystemdService
from cyme.branch.hosting.setup.wiping import current_secrets, has_uncopied_history, wipe
from cyme.branch.options import options, split
from cyme.client.calls import Calls
from cyme.client.messages import path_of
from cyme.errors import Conflict, CymeError, SettingsError, StartupError
from cyme.models.branches import ABSENT
from cyme.models.status import InstanceState
from cyme.values import repr_without

#: The instances have this long to move, and their tasks to end, in seconds.
DRAIN_TIMEOUT_S = 3600.0
#: The moved workers have this long to start on their new machines.
SUCCESSORS_TIMEOUT_S = 60.0
#: The transfers of the task history have this long.
HISTORY_COPY_TIMEOUT_S = 900.0
#: The other branches have this long to notice that the branch has stopped.
NOTICE_S = 20.0


class _Farewell(Struct, frozen=True):
    """What the command needs to delete its branch at the others, once that has stopped."""

    branch: str
    urls: list[str]
    token_name: str
    token: str

    __repr__ = repr_without("token")


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("-y", "--yes", is_flag=True, help="Do not ask.")
@click.option("--force", is_flag=True, help="Leave even if instances cannot move; they stop.")
@click.option("--keep-data", is_flag=True, help="Keep the database and the code, with secrets.")
@options(["instance-dir", "state-dir"])
def leave(yes: bool, force: bool, keep_data: bool, **given: Any) -> None:
    """Take this machine out of its cluster, and remove its service.

    The instances move to other machines, and their tasks finish. The cluster then deletes the
    branch. The command removes all secrets, with the database, the task history and the shipped
    code, and renames the directory with the logs. The last machine of a cluster keeps its data.
    """
    machine = Machine.find(*split(given), may_install=True)
    if not machine.is_set_up:
        raise SettingsError(
            f"Neither 'init' nor 'join' has set up a branch in {machine.runner.directory}. Run the "
            "command as the same user, and with the same -D."
        )
    if not yes:
        if not sys.stdin.isatty():
            raise SettingsError("There is no terminal to ask on; add --yes to confirm.")
        click.confirm("Take this machine out of its cluster", abort=True, err=True)
    if not machine.is_running:  # its workers may run, and only it can stop them
        machine.runner.start()
    with machine.own_api() as calls:
        branch = calls.value("GET", "/cluster/")["branch"]
        _drain(calls, branch, force=force)
        _await_copies(calls)
        farewell = _farewell(calls, branch)
        known = current_secrets(calls)
    stop(machine.runner, signal.SIGQUIT)
    is_isolating = isinstance(machine.runner, SystemdService) and machine.runner.is_isolating
    machine.runner.remove()
    if farewell is not None:
        _delete_branch(machine, farewell)
    if farewell is None or keep_data:
        why = "" if keep_data else " No other branch runs, so that may be the only copy."
        click.echo(
            f"This machine has left. Its logs and its database are in {_set_aside(machine)}, with "
            f"the secrets of the apps.{why} Remove that directory when you no longer need it."
        )
    else:
        _wipe(machine, known, as_root=is_isolating)  # such a branch could become root anyway


def _wipe(machine: Machine, known: set[str], *, as_root: bool) -> None:
    keeps_history = has_uncopied_history(machine.runner.directory)
    has_other_database = machine.settings().database is not None
    try:
        wipe(machine.runner.directory.resolve(), known, as_root=as_root)
    except OSError as exc:
        raise StartupError(
            f"This machine has left, but still has secrets ({exc}). Remove {_set_aside(machine)}."
        ) from exc
    click.echo(f"This machine has left. Its logs are in {_set_aside(machine)}.")
    click.echo("The secrets, the database and the code are removed from that directory.")
    if keeps_history:
        click.echo(
            "The task history stays there, because no other branch has all of it. Its tracebacks "
            "may have secrets."
        )
    if has_other_database:
        click.echo("The database of --db still has the secrets of the apps. Remove it yourself.")


def _drain(calls: Calls, branch: str, *, force: bool) -> None:
    path = path_of("branches", branch)
    moves = calls.value("PUT", f"{path}drain/", query={"dry_run": True})
    staying = {each["instance"]: each["reason"] for each in moves if not each["target"]}
    if staying and not force:
        name, reason = min(staying.items())
        raise StartupError(
            f"{counted(len(staying), 'instance')} cannot move, such as {name}: {reason}. Nothing "
            "was changed. Move or delete them, or add --force to stop their workers."
        )
    if len(moves) == len(staying):
        return
    click.echo(f"Moving {counted(len(moves) - len(staying), 'instance')} to other machines.")
    calls.value("PUT", f"{path}drain/")

    def has_moved() -> bool:
        leaving = calls.value("GET", path)["leaving"]
        return leaving is not None and set(leaving) <= staying.keys()

    if not wait_for(has_moved, DRAIN_TIMEOUT_S):
        raise StartupError(
            f"The branch still has workers. It stays drained; 'cyme describe branch {branch}' "
            "names them."
        )
    _await_workers(calls, {each["instance"] for each in moves if each["target"]})


def _await_workers(calls: Calls, instances: set[str]) -> None:
    """Wait for successors that start only after their predecessor has ended."""

    def have_started() -> bool:
        rows = calls.value("GET", "/instances/", query={"details": True, "masked": True})
        return not any(
            each["name"] in instances
            and each["state"] in {InstanceState.PENDING, InstanceState.STARTING}
            for each in rows
        )

    wait_for(have_started, SUCCESSORS_TIMEOUT_S)


def _await_copies(calls: Calls) -> None:
    def is_copied() -> bool:
        return not calls.value("GET", "/cluster/tasks/uncopied/")["sending"]

    if not is_copied():
        click.echo("Copying the task history to other machines.")
        wait_for(is_copied, HISTORY_COPY_TIMEOUT_S)


def _farewell(calls: Calls, branch: str) -> _Farewell | None:
    """Create a short-lived token for the other branches; None if no other branch runs."""
    if sum(it["state"] not in ABSENT for it in calls.value("GET", "/cluster/")["branches"]) == 1:
        return None
    name = f"leave-{secrets.token_hex(3)}"
    members = {"role": "operator", "expires": "10m"}
    made = calls.value("PUT", path_of("cluster", "tokens", name), members=members)
    return _Farewell(branch, calls.value("GET", "/cluster/urls/")["urls"][1:], name, made["token"])


def _delete_branch(machine: Machine, farewell: _Farewell) -> None:
    def is_deleted() -> bool:
        try:
            calls.value("DELETE", path_of("branches", farewell.branch))
        except Conflict:  # the news that it has left is still on its way
            return False
        return True

    try:
        with machine.api_at(farewell.urls, farewell.token) as calls:
            if farewell.urls and wait_for(is_deleted, NOTICE_S):
                return
    except CymeError as exc:
        click.echo(str(exc), err=True)
    click.echo(
        f"The cluster still lists the branch. Run: cyme delete branch {farewell.branch}", err=True
    )


def _set_aside(machine: Machine) -> Path:
    """Remove the membership from the directory, and free its name for a later join."""
    directory = machine.runner.directory
    for name in (SETTINGS_FILE, SECRET_FILE, KEYRING_FILE):
        (directory / name).unlink(missing_ok=True)
    kept = directory.with_name(f"{directory.name}.left-{datetime.now(UTC):%Y%m%d-%H%M%S}")
    try:
        return directory.rename(kept)
    except OSError:  # it is a mount point, or its parent is not this user's
        return directory
