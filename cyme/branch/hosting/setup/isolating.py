"""``cyme-branch isolate``: gives each app on this machine a user of its own."""

from __future__ import annotations

import os
import pwd
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
import psutil

from cyme.branch.directory import WORKERS_DIR
from cyme.branch.hosting.setup.machine import Machine
from cyme.branch.hosting.setup.systemd_service import SystemdService
from cyme.branch.options import options, split
from cyme.errors import SettingsError, StartupError
from cyme.hosting.shipping.directories import BundleDirectories
from cyme.interpreter import app_users, homes
from cyme.interpreter.programs import Interpreter
from cyme.worker_protocol.other_user import MARKER

SEARCH_S = 1800.0


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("-y", "--yes", is_flag=True, help="Do not ask.")
@options(["instance-dir", "state-dir"])
def isolate(yes: bool, **given: Any) -> None:
    """Run each app on this machine as a user of its own, as after a new 'init' or 'join'.

    The command creates those users, lists the files that they cannot write, and asks. It then
    restarts the branch, which replaces the workers. Their tasks finish.
    """
    machine = Machine.find(*split(given), may_install=True)
    service = machine.runner
    if not isinstance(service, SystemdService) or not machine.is_set_up:
        raise SettingsError(
            "Only a service of 'init' or 'join' can isolate its apps. Run the command with sudo."
        )
    if service.is_isolating:
        click.echo("Each app on this machine has a user of its own already.")
        return
    if not machine.is_running:
        raise SettingsError("The branch must run. Start it: systemctl start cyme-branch")
    with machine.own_api() as calls:
        apps = calls.value("GET", "/", query={"details": True})
    for app in apps:
        _introduce_user(service.directory, app)
    _list_files(service.directory, apps)
    if not yes:
        if not sys.stdin.isatty():
            raise SettingsError("There is no terminal to ask on; add --yes to confirm.")
        click.confirm("Restart the workers as these users", abort=True, err=True)
    service.isolate()
    click.echo("The branch replaces its workers. 'cyme status' names any app that cannot load.")


def _introduce_user(directory: Path, app: Mapping[str, Any]) -> None:
    """Create the user of an app, and say if it cannot read the app's code."""
    user = app_users.name_of(app["name"])
    app_users.create_if_missing(user, homes.home_of_user(directory, user))
    click.echo(f"The app {app['name']} will run as {user}, unless it has --uid.")
    account = pwd.getpwnam(user)
    for path in filter(os.path.exists, filter(None, (app["workdir"], app["python"]))):
        if _as_user(account, "test", "-r", path, "-a", "-x", path).returncode:
            click.echo(f"  That user cannot read {path}, so the app will not load.")


def _list_files(directory: Path, apps: Iterable[Mapping[str, Any]]) -> None:
    account = pwd.getpwuid(directory.stat().st_uid)
    if account.pw_uid:
        places = [each.mountpoint for each in psutil.disk_partitions()]
    else:
        places = []
        click.echo("Root can write every file, so the list has only those that are in use.")
    places += [str(each["workdir"]) for each in apps if each.get("workdir")]
    places += _open_files(directory)
    paths = sorted({*_writable(account, places, directory), *_written_by_tasks(directory)})
    if not paths:
        click.echo("No app loses the right to write a file.")
        return
    click.echo("These users cannot write what the apps can write now:")
    for path in paths:
        click.echo(f"  {path if path.isprintable() else ascii(path)}")
    click.echo("If an app needs one, run: setfacl -R -m u:USER:rwX PATH")


def _open_files(directory: Path) -> Iterator[str]:
    """Yield the files that the branch's workers have open for writing."""
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            if Path(process.environ().get(MARKER, "")).parent == directory / WORKERS_DIR:
                yield from (each.path for each in process.open_files() if each.mode != "r")


def _writable(account: pwd.struct_passwd, places: list[str], directory: Path) -> list[str]:
    """Return the topmost paths that a user can write, and others cannot. Cyme's own are skipped."""
    if not places:
        return []
    command = [
        *("find", "-H", *dict.fromkeys(places), "-xdev"),
        *("(", "-path", f"{directory.parent}", "-o", "-path", f"{directory}/*", ")", "-prune"),
        *("-o", "!", "-type", "l", "-writable", "!", "-perm", "-o=w", "-print0", "-prune"),
    ]
    # It fails at each directory that the user cannot enter.
    return os.fsdecode(_as_user(account, *command).stdout).split("\0")[:-1]


def _as_user(account: pwd.struct_passwd, *command: str) -> subprocess.CompletedProcess[bytes]:
    try:
        return subprocess.run(  # noqa: S603 - a fixed program of the system
            command,
            user=account.pw_uid,
            group=account.pw_gid,
            extra_groups=os.getgrouplist(account.pw_name, account.pw_gid),
            capture_output=True,
            timeout=SEARCH_S,
            cwd="/",
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as exc:
        raise StartupError(f"The search for the files of the apps failed: {exc}") from exc


def _written_by_tasks(directory: Path) -> Iterator[str]:
    """Yield the files that tasks have put into the branch's own directories."""
    shipped = BundleDirectories(directory, Interpreter(directory, {}))
    for bundle in shipped.names():
        yield from (str(shipped.root / bundle / each) for each in shipped.written_in(bundle))
    # A worker without a workdir runs in the directory of its instance.
    of_cyme = ("worker.", "finishing-", "user-")
    in_workers = (directory / WORKERS_DIR).glob("*/*")
    yield from (str(each) for each in in_workers if not each.name.startswith(of_cyme))
    # The parent is the home of the service's user.
    own = (directory, homes.directory_of(directory), SystemdService.state_dir)
    yield from (str(each) for each in directory.parent.iterdir() if each not in own)
