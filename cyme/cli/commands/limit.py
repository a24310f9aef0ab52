"""``cyme limit``: a limit on a task over all workers of its app."""

from __future__ import annotations

import click

from cyme.cli import unmanaged
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.kinds import LIMITS
from cyme.cli.options import OUTPUT, command, option
from cyme.cli.printing import print_result, print_rows
from cyme.cli.reading import row_of
from cyme.cli.session import CommandSession, present
from cyme.client.replies.apps import LimitInfo

_NONE = "none"


@command(
    "limit",
    "Limit a task over all workers of its app: how many run at a time, and how many start in a "
    "period. Other tasks wait at the broker and take no worker's slot. The command changes only "
    f"the options that you give; '{_NONE}' removes one.",
    """
    cyme limit shop.call_api -a shop --at-once 20 --rate 100/m
    cyme limit shop.export -a shop --at-once 2 --per tenant     two for each tenant
    cyme limit shop.export -a shop --total 10                   and ten for all together
    cyme limit shop.call_api -a shop --rate none
    cyme get limits                                             with running and waiting tasks
    cyme delete limit shop.call_api -a shop
    """,
)
@click.argument("task")
@option("--at-once N", "Run at most this many at a time.")
@option("--rate RATE", "Start at most this many in a period: 100/m, 5/10s, 1000/h, 1/d.")
@option("--per ARGUMENT", "Apply --at-once and --rate to each value of this argument.")
@option("--total N", "With --per: run at most this many at a time over all values.")
@OUTPUT
def limit(session: CommandSession, task: str, **options: str | None) -> Exit:
    app = session.need_app()
    given = present(options)
    if not given:
        print_rows(session, LIMITS, [row_of(session, LIMITS, task)], single=True)
        return Exit.OK
    for name, value in given.items():
        if not value.strip():  # probably an unset shell variable
            raise BadUsage(f"--{name.replace('_', '-')} is empty; '{_NONE}' removes it.")
    members = {name: None if value.lower() == _NONE else value for name, value in given.items()}
    row = LimitInfo(session.client.apps.of(app).limits.write(task, members).info)
    print_result(session, row, [], names=[LIMITS.name_of(row)])
    session.info(f"{task} is limited to {_in_words(row)}, over all workers of {app}.")
    if row.warning:
        session.warn(row.warning)
    is_partial = unmanaged.warn_of_limit(session, app, row.warning or "")
    return Exit.PARTLY if is_partial else Exit.OK


def _in_words(row: LimitInfo) -> str:
    at_once = [f"{row.at_once} at a time"] if row.at_once else []
    each = " and ".join(filter(None, [*at_once, row.rate]))
    per = f" for each {row.per}" if row.per else ""
    total = f", and to {row.total} at a time in total" if row.total else ""
    return f"{each}{per}{total}"
