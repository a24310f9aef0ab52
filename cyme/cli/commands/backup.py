"""``cyme backup``: saves all that a cluster needs to start again."""

from __future__ import annotations

import click

from cyme.base.text.words import counted
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.options import OUTPUT, command, option
from cyme.cli.printing import print_result
from cyme.cli.session import CommandSession
from cyme.cli.text import figures
from cyme.client.errors import ClientError


@command(
    "backup",
    "Save the whole cluster in one file: its records, tokens, settings, secret, shipped code, "
    "audit record and task history. The file has all secrets, so keep it private. It replaces an "
    "earlier file only when it is complete. 'cyme-branch restore FILE' starts the cluster again.",
    """
    cyme backup shop.backup
    cyme backup shop.backup --without-history   much smaller
    """,
)
@click.argument("file", type=click.Path(dir_okay=False))
@option("--without-history", "Leave out the task history.")
@OUTPUT
def backup(session: CommandSession, file: str, without_history: bool) -> Exit:
    if session.given.app:
        raise BadUsage("A backup has the whole cluster. Leave out --app.")
    if file == "-":
        raise BadUsage("A backup is checked before it gets its name, so it needs a file.")
    try:
        made = session.client.backup(file, history=not without_history)
    except ClientError:
        raise
    except OSError as exc:
        raise BadUsage(f"{file} cannot be written: {exc.strerror}.") from exc
    for warning in made.warnings:
        session.warn(warning)
    apps = counted(made.apps, "app")
    instances = counted(made.instances, "instance")
    schedules = counted(made.schedules, "schedule")
    line = f"Saved {apps}, {instances} and {schedules} in {file} ({figures.size(made.bytes)})."
    print_result(session, made, [line])
    session.info(
        "The file has all secrets of the cluster. Keep it private, and on another machine."
    )
    return Exit.PARTLY if made.warnings else Exit.OK  # each warning names something that it lacks
