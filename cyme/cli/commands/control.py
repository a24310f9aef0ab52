"""``cyme inspect`` and ``cyme control``: Celery's remote control, for watched workers."""

from __future__ import annotations

from collections.abc import Sequence

import click

from cyme.cli.exits import BadUsage
from cyme.cli.options import OUTPUT, YES, command
from cyme.cli.printing import print_data, print_result
from cyme.cli.session import CommandSession
from cyme.cli.text.clean import one_line

_PARTS = ("stats", "queues", "registered", "active", "reserved", "scheduled", "revoked", "conf")


@command(
    "inspect",
    f"Show the details of a worker under 'cyme watch', or one PART of them: {', '.join(_PARTS)}.",
    """
    cyme inspect celery@box
    cyme inspect celery@box conf -o yaml
    """,
)
@click.argument("node", metavar="WORKER")
@click.argument("part", metavar="[PART]", type=click.Choice(_PARTS), required=False)
@OUTPUT
def inspect(session: CommandSession, node: str, part: str | None) -> None:
    details = session.client.inspect(node)
    print_data(session, details if part is None else details[part])


@command(
    "control",
    "Send one of Celery's commands to a worker under 'cyme watch'. The change lasts until the "
    "worker restarts.",
    """
    cyme control celery@box pool_grow n=2       also pool_shrink
    cyme control celery@box autoscale max=8 min=2
    cyme control celery@box add_consumer queue=mails
    cyme control celery@box cancel_consumer queue=mails
    cyme control celery@box rate_limit task=shop.pay rate=10/m
    cyme control celery@box time_limit task=shop.pay hard=60 soft=50
    cyme control celery@box pool_restart
    cyme control celery@box shutdown
    """,
)
@click.argument("node", metavar="WORKER")
@click.argument("name", metavar="COMMAND")
@click.argument("words", nargs=-1, metavar="[NAME=VALUE]...")
@YES
@OUTPUT
def control(session: CommandSession, node: str, name: str, words: Sequence[str]) -> None:
    if bare := [word for word in words if "=" not in word]:
        raise BadUsage(f"{bare[0]!r} is not a parameter such as queue=mails.")
    if name == "shutdown":
        session.confirm(f"Shut {node} down, which Cyme cannot start again", 1)
    parameters = {**dict(word.split("=", 1) for word in words), "command": name}
    done = session.client.control_with(node, parameters)
    print_result(session, done, [one_line(f"{node}: {done.answer}")])
