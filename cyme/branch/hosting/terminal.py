"""``cyme-branch exec``: becomes a command in the code of an app, so that it has this terminal."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import click

from cyme.base.text.words import listed
from cyme.branch.options import options, split
from cyme.branch.registry import SERVICE_STATE_DIR, RunningBranch, running
from cyme.branch.settings import Loaded, read_settings, shared_dir, worker_environment
from cyme.client.addresses import address_of
from cyme.client.calls import LOAD_TIMEOUT_S, Calls
from cyme.client.connections import Connections
from cyme.client.info import Info
from cyme.client.messages import path_of
from cyme.errors import NotFound, SettingsError, StartupError, worded
from cyme.interpreter import as_user
from cyme.worker_protocol import linux

#: These variables describe the caller's terminal, which the branch does not have.
_OF_TERMINAL = ("TERM", "TERMINFO", "COLORTERM", "COLUMNS", "LINES", "NO_COLOR")
_NOT_FOUND = 127
_REMEDIES = {"create-app": "'cyme get apps' lists the apps", "list": "'cyme get {name}' lists them"}


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("app")
@click.argument("command", nargs=-1, required=True, metavar="-- COMMAND...")
@click.option("--instance", metavar="NAME", help="Use the settings of this instance.")
@options(["instance-dir", "state-dir"])
def execute(app: str, command: Sequence[str], instance: str | None, **given: Any) -> int:
    """Run a command in the code and the variables of APP, with this terminal.

    For example: cyme-branch exec shop -- python manage.py shell

    The branch must be running. Call this as its user, or as root for a service. The command runs as
    the same user as the app's workers.
    """
    branch = _branch(read_settings(*split(given)))
    invocation = _invocation(branch, app, {"command": command, "instance": instance})
    terminal = {name: value for name, value in worker_environment().items() if name in _OF_TERMINAL}
    env = {**invocation["env"], **terminal, "PWD": invocation["cwd"]}
    try:
        # Root must not run what another user's branch has answered, unless that can become root.
        if os.geteuid() or linux.capable_user(branch.pid) != branch.owner:
            as_user.become(str(branch.owner))
        os.chdir(invocation["cwd"])
        as_user.execute(invocation["command"], env)
    except (KeyError, OSError) as exc:
        reason = exc.strerror if isinstance(exc, OSError) else exc.args[0]
        click.echo(
            f"cyme-branch: {command[0]!r} cannot run in {invocation['cwd']}: {reason}.", err=True
        )
        return _NOT_FOUND if isinstance(exc, FileNotFoundError) else as_user.NOT_EXECUTED


def _branch(loaded: Loaded) -> RunningBranch:
    branches = running(shared_dir(loaded.settings))
    if "state-dir" not in loaded.sources:
        branches += running(SERVICE_STATE_DIR)
    if "instance-dir" in loaded.sources:
        named = loaded.settings.instance_dir.resolve()
        branches = [each for each in branches if Path(each.directory).resolve() == named]
    if not branches:
        raise StartupError(
            "No such branch runs on this machine. Run the command as the branch's user, or with "
            "sudo for the service, and give the branch's --state-dir if it has one."
        )
    if len({(each.cluster, each.owner) for each in branches}) > 1:
        directories = listed([each.directory for each in branches])
        raise SettingsError(f"Several clusters run here. Choose a branch with -D: {directories}.")
    return max(branches, key=lambda each: each.url is not None)


def _invocation(branch: RunningBranch, app: str, members: dict[str, Any]) -> Info:
    if branch.url is None or (token := branch.token) is None:
        raise StartupError(f"The command needs the branch's HTTP API, and {branch.token_file}.")
    address = address_of(branch.url)
    with closing(Connections([address], {address.url: token}, ca=branch.ca)) as connections:
        calls = Calls(connections, load_timeout_s=LOAD_TIMEOUT_S)
        try:
            return calls.info("POST", path_of(app, "invocations"), members=members)
        except NotFound as exc:
            raise StartupError(worded(exc.detail, exc.remedies, _REMEDIES)) from exc
