"""The commands beside ``cyme-branch`` itself: ``token``, ``broker`` and ``secret``."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cyme.base.text.words import listed
from cyme.branch.offline_tokens import DirectoryTokens
from cyme.branch.options import options, split
from cyme.branch.registry import SERVICE_HOME, SET_UP_DIR
from cyme.branch.settings import Settings, read_settings, shared_dir
from cyme.brokers.embedded.service import EmbeddedState
from cyme.errors import DirectoryUnusable
from cyme.hosting.cluster.secret import make_secret
from cyme.models.access import Role

if TYPE_CHECKING:
    from cyme.brokers.embedded.broker import EmbeddedBroker

_HELP = {"help_option_names": ["-h", "--help"]}
_ROLES = [role.label for role in Role]
_STOP_TIMEOUT_S = 15.0
_NOT_RUNNING = 3  # the exit code of "systemctl status" for a stopped service

_of_directory = options(["instance-dir"])
_of_cluster = options(["cluster", "state-dir"])


def _settings(given: dict[str, Any]) -> Settings:
    return read_settings(*split(given)).settings


# --- token ---------------------------------------------------------------------------------------


@click.group(context_settings=_HELP)
def token() -> None:
    """Create, list or revoke the cluster's tokens, through a branch's directory.

    A viewer may read, support also the arguments and results of tasks. An operator may also create
    and change what runs, an administrator may also choose the code that workers run. A running
    branch applies a change at once, and passes it on to the others. 'cyme token' has more options.
    """


@token.command()
@click.argument("name")
@click.option(
    "-r",
    "--role",
    type=click.Choice(_ROLES),
    default=Role.OPERATOR.label,
    show_default=True,
    help="The role of the token.",
)
@_of_directory
def create(name: str, role: str, **given: Any) -> None:
    """Create a token called NAME and print it. The token is shown only this once.

    Clients send it as 'Authorization: Bearer TOKEN'.
    """
    made = _tokens(given).create(name, Role[role.upper()])
    click.echo(
        f"This is the token {name!r} with the role {role}. Keep it: it is not shown again.",
        err=True,
    )
    click.echo(made)


@token.command("list")
@_of_directory
def list_(**given: Any) -> None:
    """List the names and roles of the tokens; the tokens themselves are not kept."""
    tokens = _tokens(given).valid()
    width = max([len("NAME"), *(len(each.name) for each in tokens)])
    click.echo(f"{'NAME':{width}}  ROLE      CREATED")
    for each in tokens:
        created = datetime.fromtimestamp(each.created_at, UTC)
        click.echo(f"{each.name:{width}}  {each.role.label:8}  {created:%Y-%m-%d %H:%M}Z")


@token.command()
@click.argument("name")
@_of_directory
def revoke(name: str, **given: Any) -> None:
    """Revoke the token called NAME."""
    made = _tokens(given).revoke(name)
    click.echo(f"The token {name!r} is revoked.")
    if made:
        click.echo(
            f"It has made tokens that stay valid: {listed(made)}. To end them: "
            f"cyme token revoke {name} --cascade",
            err=True,
        )


def _tokens(given: dict[str, Any]) -> DirectoryTokens:
    loaded = read_settings(*split(given))
    directory = loaded.settings.instance_dir.absolute()
    if "instance-dir" not in loaded.sources and not directory.is_dir():
        set_up = (SERVICE_HOME / SET_UP_DIR, shared_dir(loaded.settings) / SET_UP_DIR)
        directory = next((each for each in set_up if os.access(each, os.W_OK)), directory)
    if not directory.is_dir():
        raise DirectoryUnusable(
            f"There is no branch directory {directory}. Name the branch's directory with -D, or "
            "start the branch once to create it."
        )
    return DirectoryTokens(directory)


# --- broker --------------------------------------------------------------------------------------


@click.group(context_settings=_HELP)
def broker() -> None:
    """Show or stop the embedded broker of this user and cluster.

    The branches of one user and cluster on this machine share the broker. Like workers, it keeps
    running when they stop.
    """


@broker.command()
@_of_cluster
def status(**given: Any) -> int:
    """Show whether the broker runs, and where. The exit code is 3 if it does not run."""
    report = _embedded(given).status()
    where = f"Its directory is {report.directory}."
    match report.state:
        case EmbeddedState.STOPPED:
            click.echo(f"The embedded broker does not run. {where}")
            return _NOT_RUNNING
        case EmbeddedState.SILENT:
            click.echo(
                "The embedded broker runs but does not answer: it is loading its data, or it "
                f"hangs. {where}"
            )
            return 1
    if report.service is not None:
        url = report.service.broker.masked_url
        pid = report.service.pid
        click.echo(f"The embedded broker runs at {url} as process {pid}. {where}")
    return 0


@broker.command()
@_of_cluster
def stop(**given: Any) -> int:
    """Stop the broker. It keeps its messages, address and password for the next start.

    Branches that use the broker start it again, so stop them first.
    """
    if _embedded(given).stop(_STOP_TIMEOUT_S):
        click.echo("The embedded broker is stopped.")
    else:
        cluster = _settings(given).cluster
        click.echo(
            f"The embedded broker does not run. That is the one of the cluster {cluster!r}; "
            "--cluster names another."
        )
    return 0


def _embedded(given: dict[str, Any]) -> EmbeddedBroker:
    from cyme.brokers.embedded.broker import EmbeddedBroker  # noqa: PLC0415 - it loads clients of brokers

    settings = _settings(given)
    return EmbeddedBroker(shared_dir(settings), settings.cluster)


# --- secret --------------------------------------------------------------------------------------


@click.command(context_settings=_HELP)
@click.argument("file", type=click.Path(path_type=Path))
def secret(file: Path) -> None:
    """Create a secret for a cluster of several machines and write it to FILE.

    Copy the file to every machine, make sure that only its owner can read it, and pass it to each
    branch with --cluster-secret. Anyone who has the secret can run code on every machine of the
    cluster.
    """
    make_secret(file)
    click.echo(f"{file} contains a new secret. Start each branch with --cluster-secret {file}")
