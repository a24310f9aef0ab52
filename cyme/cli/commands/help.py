"""``cyme help``: the help of a command, or the list of all commands."""

from __future__ import annotations

from collections.abc import Sequence

import click

from cyme.cli.catalogue import NAMES, SECTIONS
from cyme.cli.exits import BadUsage, Exit
from cyme.cli.options import command, option
from cyme.cli.session import CommandSession

_POSITION = """\
--app, --url, --context, --state-dir and --timeout may also follow the command. Write the other
options before it.
"""
_WHERE = """\
The command talks to the Cyme that --url or CYME_URL names, or else to the current context, or
else to one of yours on this machine. 'cyme context show' shows which one that is, and why.
"""


@command(
    "help",
    "Show the help of a command, or list all commands.",
    """
    cyme help deploy
    cyme help token create
    cyme help --all
    """,
)
@click.argument(
    "words",
    nargs=-1,
    metavar="[COMMAND]...",
    shell_complete=lambda _ctx, _argument, begun: [it for it in NAMES if it.startswith(begun)],
)
@option("--all", "List all commands, the shared options and the exit codes.", name="everything")
def show_help(session: CommandSession, words: Sequence[str], everything: bool) -> None:
    if words and everything:
        raise BadUsage("Name a command, or give --all, but not both.")
    ctx = click.get_current_context().find_root()
    rest = list(words)
    while rest and isinstance(ctx.command, click.Group):
        name, inner, rest = ctx.command.resolve_command(ctx, rest)
        assert inner is not None
        ctx = click.Context(inner, ctx, name)
    session.out(_everything(ctx) if everything else ctx.get_help())


def _everything(ctx: click.Context) -> str:
    formatter = ctx.make_formatter()
    ctx.command.format_usage(ctx, formatter)
    for section, entries in SECTIONS.items():
        with formatter.section(section):
            rows = [(name, entry.summary) for name, entry in entries.items()]
            formatter.write_dl(rows, col_max=16)
    click.Command.format_options(ctx.command, ctx, formatter)
    for text in (_POSITION, _WHERE):
        formatter.write_paragraph()
        formatter.write_text(text)
    with formatter.section("Exit codes"):
        formatter.write_dl([(str(int(code)), code.meaning) for code in Exit], col_max=6)
    return formatter.getvalue().rstrip("\n")
