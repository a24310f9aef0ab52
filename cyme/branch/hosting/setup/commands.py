"""``cyme-branch init`` and ``cyme-branch join``."""

from __future__ import annotations

import os
import secrets
import sys
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

import click

from cyme.base.text.invitations import INVITATION_CHARS_MAX, Guest, Invitation, invitation_in
from cyme.base.text.urls import urls_in
from cyme.branch.cluster_memory import ClusterMemory
from cyme.branch.containers import is_container_process
from cyme.branch.directory import SECRET_FILE
from cyme.branch.hosting.membership.own_address import nearest
from cyme.branch.hosting.setup.addresses import (
    address_towards,
    machine_addresses,
    machine_interfaces,
)
from cyme.branch.hosting.setup.admission import ask_to_join
from cyme.branch.hosting.setup.machine import Machine, settings_of, wait_for
from cyme.branch.hosting.setup.process import DetachedProcess, running_branch
from cyme.branch.hosting.setup.rejoining import is_member, rejoin, remember_apis
from cyme.branch.options import SectionedCommand, options, split
from cyme.branch.settings import TABLE, kinds, take_join_token
from cyme.client.addresses import LOOPBACK
from cyme.client.pinning import pinned
from cyme.errors import CymeError, DirectoryLocked, SettingsError, StartupError
from cyme.hosting.cluster.secret import new_secret, read_secret

#: A new branch must have met the cluster within this many seconds of its start.
MEETING_S = 30.0

HELP = {"help_option_names": ["-h", "--help"], "max_content_width": 100}
#: A machine's branch runs for good, so these options have no meaning for it.
_OF_A_RUN = {"address", "detach", "workdir", "uid", "gid"}


def set_up_options(function: Any) -> Any:
    function = options(row.key for row in TABLE if row.key not in _OF_A_RUN)(function)
    function = click.option(
        "--address",
        metavar="ADDR:PORT",
        help="The address of the HTTP API.  [default: 0.0.0.0:8443]",
    )(function)
    function = click.option(
        "--as-root",
        is_flag=True,
        help="Run the service as root, and not as the user cyme. Each app has its own user.",
    )(function)
    return click.option(
        "--foreground",
        is_flag=True,
        help="Run the branch in this process. This is the default as a container's first process.",
    )(function)


@click.command(cls=SectionedCommand, context_settings=HELP)
@set_up_options
def init(foreground: bool, **given: Any) -> None:
    """Start a new cluster on this machine, and print the lines that admit others.

    The command creates the cluster's secret, writes the options into the branch's directory, and
    starts the branch. As root under systemd, it installs a service. A branch that exists keeps its
    data and its secret. The broker's URL comes from CYME_BROKER or from a prompt.
    """
    machine, foreground = machine_of(given, foreground)
    if machine.is_set_up:
        _resume(machine, foreground=foreground)
        return
    if machine.is_running and isinstance(machine.runner, DetachedProcess):
        raise DirectoryLocked(
            f"A branch runs on {machine.runner.directory}. Stop it; its workers keep running. "
            "Then run 'cyme-branch init' with the options of that branch."
        )
    secret = _secret_to_write(machine)
    planned = machine.planned(host_of(machine), {})
    settings_of(planned)
    if "broker" not in planned and (broker := _asked_broker()):
        planned["broker"] = broker
    with machine.setting_up(planned, secret):
        start_branch(machine, foreground=foreground)
    report(machine, "has started a cluster" if not _peers_of(machine) else "is set up")
    print_invitations(machine)


@click.command(cls=SectionedCommand, context_settings=HELP)
@click.argument("token", required=False)
@set_up_options
def join(token: str | None, foreground: bool, **given: Any) -> None:
    """Join this machine to a cluster. 'cyme invite --machine' prints the TOKEN.

    Without TOKEN, or with -, the token comes from CYME_JOIN_TOKEN or from standard input. The
    command verifies the cluster, checks the ports in both directions, fetches the secret and the
    broker's URL, and starts the branch as 'init' does. A join that fails leaves nothing behind.
    A machine that a change of the secret has shut out joins again, and keeps its data.
    """
    invitation = _invitation(token)
    machine, foreground = machine_of(given, foreground)
    if machine.is_set_up and is_member(machine, invitation):
        if not machine.is_running:
            remember_apis(machine, invitation.addresses)
        _resume(machine, foreground=foreground)
        return
    if machine.is_set_up:
        rejoin(machine, invitation)
        start_branch(machine, foreground=foreground)
        if not wait_for(lambda: bool(_peers_of(machine)), MEETING_S):
            raise StartupError(
                f"The branch has the new secret, but met no other branch within {MEETING_S:g} s. "
                "It keeps trying."
            )
        report(machine, "has joined the cluster again")
        return
    _check_new(machine)
    with pinned(invitation.urls, invitation.fingerprint) as branch:
        reached = branch.address.via or branch.address.host
        host = _given_host(machine) or address_towards(reached, branch.address.port)
        settings = settings_of(machine.planned(host, {}))
        admission = ask_to_join(branch.calls, invitation.secret, settings)
    planned = machine.planned(host, admission.settings)
    with machine.setting_up(planned, admission.secret, admission.branches):
        start_branch(machine, foreground=foreground)
        if not wait_for(lambda: bool(_peers_of(machine)), MEETING_S):
            raise StartupError(
                f"The branch started, but met no other branch within {MEETING_S:g} s. It is "
                "removed again. Check the cluster with 'cyme status', and join again."
            )
    report(machine, "has joined the cluster")


def machine_of(given: dict[str, Any], foreground: bool) -> tuple[Machine, bool]:
    foreground = foreground or is_container_process()
    as_root = given.pop("as_root", False)
    if as_root and os.geteuid():
        raise SettingsError("Only root can give --as-root. Run the command with sudo.")
    machine = Machine.find(*split(given), may_install=not foreground, as_root=as_root)
    for warning in machine.given.warnings:
        warn(warning)
    return machine, foreground


def start_branch(machine: Machine, *, foreground: bool) -> None:
    if foreground and isinstance(machine.runner, DetachedProcess):
        click.echo("The branch starts. 'cyme invite' on this machine admits others.", err=True)
        machine.runner.become()
    machine.runner.start()


def _resume(machine: Machine, *, foreground: bool) -> None:
    """Start the branch of a machine that is set up, unless it runs."""
    click.echo(f"This machine is set up already. Its settings stay as in {machine.settings_file}.")
    if not machine.is_running:
        start_branch(machine, foreground=foreground)
        click.echo("Its branch did not run, and is started.")
    click.echo("'cyme invite --machine' and 'cyme invite NAME' print lines that admit others.")


# --- init ----------------------------------------------------------------------------------------


def _secret_to_write(machine: Machine) -> bytes | None:
    """Return the secret that a branch has used, or a new one; None if the user names a file."""
    settings = machine.given.settings
    runner = machine.runner
    if settings.cluster_secret is not None:
        return None
    if not machine.has_data:
        return new_secret()
    endpoints = ClusterMemory(runner.directory).read().branches
    if any(urlsplit(endpoint).hostname not in LOOPBACK for endpoint in endpoints):
        raise SettingsError(
            f"The branch in {runner.directory} belongs to a cluster of several machines. Name that "
            "cluster's secret with --cluster-secret, and give the branch's other options too."
        )
    for path in (runner.directory / SECRET_FILE, runner.state_dir / f"{settings.cluster}.secret"):
        if path.exists():
            return read_secret(path, owner=runner.directory.stat().st_uid)
    return new_secret()


def host_of(machine: Machine) -> str:
    return _given_host(machine) or _chosen_host()


def _chosen_host() -> str:
    addresses = machine_addresses()
    if len(addresses) == 1:
        return next(iter(addresses))
    if not addresses:
        raise SettingsError(
            "This machine has no address that another machine can reach. Name one with "
            "--advertise. For one machine only, run 'cyme-branch'."
        )
    shown = [f"{address} ({interface})" for address, interface in addresses.items()]
    if not _may_ask():
        raise SettingsError(
            f"This machine has several addresses: {', '.join(shown)}. Name the one that the other "
            "machines reach with --usual-address, or fix it for good with --advertise."
        )
    click.echo("At which address do the other machines reach this one?", err=True)
    for number, text in enumerate(shown, 1):
        click.echo(f"  {number}  {text}", err=True)
    chosen: int = click.prompt("Number", type=click.IntRange(1, len(addresses)), err=True)
    return list(addresses)[chosen - 1]


def _asked_broker() -> str | None:
    def checked(text: str) -> str:
        try:
            return text.strip() and kinds.broker.parse(text.strip())
        except ValueError as exc:
            click.echo(f"That is not a broker's URL: {exc}.", err=True)
            raise click.UsageError("") from None

    if not _may_ask():
        return None
    question = "The broker's URL (hidden), or Enter if each application names its own"
    answer = click.prompt(
        question, default="", show_default=False, hide_input=True, value_proc=checked, err=True
    )
    return str(answer) or None


def print_invitations(machine: Machine) -> None:
    person = {"name": f"admin-{secrets.token_hex(2)}", "role": "admin"}
    try:
        with machine.own_api() as calls:
            joining, login = (
                calls.value("POST", "/cluster/invitations/", members=members)["command"]
                for members in ({"guest": "machine"}, person)
            )
    except CymeError as exc:
        raise StartupError(
            f"The branch runs, but created no invitation. {exc} 'cyme invite' creates one."
        ) from exc
    click.echo(f"\nOn each other machine, within a day:\n\n  {joining}")
    click.echo(f"\nOn your own computer, once, to become an administrator:\n\n  {login}")


# --- join ----------------------------------------------------------------------------------------


def _invitation(given: str | None) -> Invitation:
    variable = take_join_token()
    if given is None and variable is not None:
        given = variable
    elif given in {None, "-"} and _may_ask():
        given = click.prompt("Join token (hidden)", hide_input=True, err=True)
    elif given in {None, "-"}:
        given = sys.stdin.buffer.read(INVITATION_CHARS_MAX + 1).decode(errors="replace")
    try:
        return invitation_in(given or "", Guest.MACHINE)
    except ValueError as exc:
        raise SettingsError(str(exc)) from None


def _check_new(machine: Machine) -> None:
    """Refuse a branch that exists, because its records would merge with those of the cluster."""
    if machine.has_data:
        raise SettingsError(
            f"{machine.runner.directory} has the records of another branch. Stop that branch and "
            "move the directory away, or name a new directory with -D."
        )
    for key in ("cluster-secret", "cluster"):
        if key in machine.given.sources:
            raise SettingsError(f"{machine.given.sources[key]}: the cluster decides this setting.")


# --- both ----------------------------------------------------------------------------------------


def _given_host(machine: Machine) -> str | None:
    if usual := machine.given.settings.usual_address:
        usual = nearest(usual, [str(each.ip) for each in machine_interfaces()])
    return machine.named_host() or usual


def _peers_of(machine: Machine) -> list[Mapping[str, Any]]:
    with machine.own_api() as calls:
        view = calls.value("GET", "/cluster/")
    others = [each for each in view["branches"] if each["id"] != view["branch"]]
    return [each for each in others if each["state"] == "alive"]


def report(machine: Machine, what: str) -> None:
    settings = machine.settings()
    ports = f"{settings.address.port}, {settings.bind.port} and {settings.bind.port + 1}"
    click.echo(f"This machine {what}, at {settings.advertise} with the TCP ports {ports}.")
    click.echo(f"The settings of its branch are in {machine.settings_file}.")
    click.echo(machine.runner.described())
    hosts = {urlsplit(url).hostname for url in urls_in(settings.broker or "")}
    if hosts & LOOPBACK and settings.advertise not in LOOPBACK:
        warn(
            "the broker's URL names this machine only, so each machine would use its own broker; "
            "write an address that all machines reach into the settings"
        )
    branch = running_branch(machine.runner)
    for warning in branch.warnings if branch else ():
        warn(warning)


def warn(warning: str) -> None:
    click.echo(f"cyme-branch: warning: {warning}", err=True)


def _may_ask() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty()
