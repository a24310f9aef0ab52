"""``cyme-branch restore``: starts a lost cluster again on an empty machine.

The command writes the backup's digest into the directory first, and the settings last. So a
directory with the digest but without settings is an interrupted restore, which the next one
replaces. With both, the restore is complete, and a repetition only starts the branch.

The new branch looks for the earlier cluster at the brokers (``cyme.hosting.backups.loop``). The
command waits a while for the result, and removes the branch again if that cluster runs.
"""

from __future__ import annotations

import os
import shutil
import socket
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import click

from cyme.base.formats.backup_format import BadBackup
from cyme.base.text.urls import authority_of
from cyme.base.text.words import counted
from cyme.branch import directory as names
from cyme.branch.hosting.backup_contents import COPIED, GATHERED, LEFT_OUT
from cyme.branch.hosting.setup import commands
from cyme.branch.hosting.setup.machine import Machine, settings_of, wait_for
from cyme.branch.hosting.setup.unpacking import Backup, checked_backup, unpack_files, write_records
from cyme.branch.options import SectionedCommand
from cyme.branch.settings import load
from cyme.client.errors import ClientError
from cyme.client.pinning import pinned
from cyme.errors import DirectoryLocked, SettingsError, StorageUnavailable
from cyme.hosting.backups.check_file import CheckState, read_state, write_state
from cyme.models.records import Instance
from cyme.store.files import lock_file, replace_file

#: The most addresses at which the command looks for the earlier cluster.
PROBED_MAX = 16

#: The command waits this many seconds for the branch's look at the brokers.
BROKER_CHECK_WAIT_S = 40.0

_WHAT_TO_DO = (
    "Add this machine with 'cyme-branch join', or first run 'cyme-branch shutdown' on all earlier "
    "machines."
)

#: A restore refuses a directory with a replaced file, unless an interrupted restore has made it.
_STAYING = {names.LOCK_FILE, names.RESTORED_FILE, names.BACKUPS_DIR, ".gitignore"}
_REPLACED = {*COPIED, *GATHERED, *LEFT_OUT} - _STAYING


@click.command(cls=SectionedCommand, context_settings=commands.HELP)
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--force", is_flag=True, help="Do not check that the earlier cluster is gone.")
@commands.set_up_options
def restore(file: Path, force: bool, foreground: bool, **given: Any) -> None:
    """Start a cluster again from the FILE of 'cyme backup', after all its machines are lost.

    The command checks the whole file, sets this empty machine up as 'init' does, and prints the
    line that joins others. Options replace the settings in the backup.
    """
    backup = checked_backup(file)
    machine, foreground = commands.machine_of(given, foreground)
    if machine.is_set_up and _restored_from(machine) == backup.description["digest"]:
        click.echo("This machine is restored from that backup already.")
        if force:
            _check_file(machine).unlink(missing_ok=True)
        if not machine.is_running:
            commands.start_branch(machine, foreground=foreground)
    else:
        _check_empty(machine)
        planned = _planned(machine, backup)
        if not force:
            _check_gone(backup)
        fill = partial(_fill, machine, backup, planned, force=force)
        with machine.setting_up(planned, None, fill=fill):
            commands.start_branch(machine, foreground=foreground)
            _await_check(machine)
        _describe(backup)
    commands.report(machine, "has restored the cluster")
    _warn_of_check(machine)
    commands.print_invitations(machine)


def _restored_from(machine: Machine) -> str | None:
    with suppress(OSError):
        return (machine.runner.directory / names.RESTORED_FILE).read_text().strip()
    return None


def _check_empty(machine: Machine) -> None:
    directory = machine.runner.directory
    has_files = any(os.path.lexists(directory / each) for each in _REPLACED)
    if machine.is_set_up or (has_files and not _restored_from(machine)):
        raise SettingsError(
            f"{directory} has a branch already, and a restore needs an empty machine. Nothing was "
            "changed. 'cyme-branch leave' takes that branch away, and -D names another directory."
        )
    for key in ("cluster-secret", "cluster", "join"):
        if key in machine.given.sources:
            raise SettingsError(f"{machine.given.sources[key]}: a restore takes no such setting.")


def _planned(machine: Machine, backup: Backup) -> dict[str, object]:
    host = commands.host_of(machine)
    everywhere = "::" if ":" in host else "0.0.0.0"  # noqa: S104 - other machines must reach it
    inherited = dict(backup.settings.values)
    inherited |= {key: authority_of(everywhere, it) for key, it in backup.settings.ports.items()}
    if names.ALERT_SECRET_FILE in backup.sizes:
        inherited["alert-secret-file"] = str(machine.runner.directory / names.ALERT_SECRET_FILE)
    planned = machine.planned(host, inherited)
    settings_of(planned)
    return planned


def _check_gone(backup: Backup) -> None:
    """Refuse if a branch proves that the cluster lives. Silence proves nothing, but must do."""
    urls = [f"https://{each}" for each in backup.description["addresses"][:PROBED_MAX]]
    if not urls:
        commands.warn("the earlier branches served no TLS, so Cyme cannot tell if they still run")
        return
    click.echo("Checking that the earlier branches are gone.", err=True)
    with suppress(ClientError), pinned(urls, backup.description["fingerprint"]) as branch:
        raise SettingsError(
            f"The cluster still runs at {branch.address.url}, and has newer data than the backup. "
            f"Nothing was changed. {_WHAT_TO_DO}"
        )


def _check_file(machine: Machine) -> Path:
    return machine.runner.directory / names.RESTORE_CHECK_FILE


def _await_check(machine: Machine) -> None:
    """Refuse if the new branch soon finds the earlier cluster at a broker."""
    path = _check_file(machine)

    def has_result() -> bool:
        state = read_state(path)
        return state is None or bool(state.evidence or state.obstacle)

    if not has_result():
        click.echo("Checking that no earlier branch uses the brokers.", err=True)
    wait_for(has_result, BROKER_CHECK_WAIT_S)
    if (state := read_state(path)) and state.evidence:
        raise SettingsError(
            f"The cluster seems to run still: {state.evidence}. No worker and no schedule has "
            f"started there, and the restore is undone. {_WHAT_TO_DO} If all branches are gone, "
            "give --force."
        )


def _warn_of_check(machine: Machine) -> None:
    if state := read_state(_check_file(machine)):
        why = state.evidence or state.obstacle.rstrip(".") or "an application has not loaded yet"
        commands.warn(
            "workers and schedules wait until their broker shows that the earlier cluster is gone "
            f"({why}). Join other machines only when they have started"
        )


def _branches_in(backup: Backup) -> list[str]:
    instances = [each for each in backup.records if isinstance(each, Instance)]
    named = {branch for each in instances for branch in (each.owner, each.home)}
    return sorted({backup.description["branch"], *named})


def _fill(machine: Machine, backup: Backup, planned: Mapping[str, object], *, force: bool) -> None:
    directory = machine.runner.directory
    given = machine.given.settings
    digest = backup.description["digest"]
    # A repetition must choose the same id, because a database on a server remembers it.
    branch = given.branch_id or names.new_id(socket.gethostname(), digest[:4])
    flags = {"takeover": str(planned["takeover"])} if "takeover" in planned else {}
    takes_over = load(flags, {}, file=os.devnull, here=Path()).settings.takeover_s is not None
    try:
        lock = lock_file(directory / names.LOCK_FILE)
    except BlockingIOError as exc:
        raise DirectoryLocked(f"A branch or another restore runs on {directory}.") from exc
    try:
        replace_file(directory / names.RESTORED_FILE, digest + "\n")
        _empty(directory)
        replace_file(directory / names.ID_FILE, branch + "\n")
        unpack_files(backup, directory, branch)
        write_records(backup, directory, branch, url=given.database, takes_over=takes_over)
        if not force:
            write_state(_check_file(machine), CheckState(_branches_in(backup)))
        owner = directory.stat()
        if owner.st_uid != os.geteuid():  # root restores for the user of the service
            for path in directory.rglob("*"):
                os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
    except BadBackup as exc:
        raise SettingsError(f"{backup.path} {exc}. Run the command again.") from exc
    except OSError as exc:
        raise StorageUnavailable(f"{directory} cannot be written: {exc.strerror}.") from exc
    finally:
        os.close(lock)


def _empty(directory: Path) -> None:
    """Remove the files of a branch. Others stay, because the backup itself may be among them."""
    for name in _REPLACED:
        if (directory / name).is_dir():
            shutil.rmtree(directory / name)
        for end in ("", "-wal", "-shm", "-journal"):
            (directory / f"{name}{end}").unlink(missing_ok=True)


def _describe(backup: Backup) -> None:
    about = backup.description
    apps, instances, schedules = (
        counted(about[f"{noun}s"], noun) for noun in ("app", "instance", "schedule")
    )
    made_at = f"{datetime.fromtimestamp(about['made_at'], UTC):%Y-%m-%d %H:%M} UTC"
    click.echo(f"Restored {apps}, {instances} and {schedules}, as they were on {made_at}.")
    click.echo("A token that was revoked since then is valid again; check 'cyme token list'.")
    for warning in about["warnings"]:
        commands.warn(warning)
