"""The root command: its options, its overview, and the lookup of subcommands."""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

import click

from cyme.cli.catalogue import ENTRIES, LISTS, NAMES, OVERVIEW
from cyme.cli.flower.celery_options import leading_options
from cyme.cli.options import APP, CONNECTION, CONTEXT_SETTINGS, LOCAL, NOWAIT
from cyme.text.words import did_you_mean

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

PROGRAM = "cyme"

#: A shell sets this variable to request completions.
COMPLETE_VARIABLE = "_CYME_COMPLETE"

_MORE = """\
'cyme help COMMAND' shows the options of a command, with examples.
'cyme help --all' lists all commands, the shared options and the exit codes.
"""


class Root(click.Group):
    """A group whose commands are loaded when they are called."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Set Celery's options aside if they precede ``flower``, as in ``cyme -A shop flower``."""
        options, rest = leading_options(args)
        if options and rest[:1] == ["flower"]:
            ctx.meta["celery options"] = options
            return super().parse_args(ctx, rest)
        return super().parse_args(ctx, args)

    def list_commands(self, ctx: click.Context) -> list[str]:
        del ctx
        return list(ENTRIES)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        del ctx
        if cmd_name not in ENTRIES:
            return None
        module = import_module(f"cyme.cli.commands.{ENTRIES[cmd_name].module or cmd_name}")
        commands = [each for each in vars(module).values() if isinstance(each, click.Command)]
        return next(each for each in commands if each.name == cmd_name)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the command that the words name, and the rest of them.

        ``instances.add w1`` is ``instances add w1``, and ``tasks`` is ``get tasks``.
        """
        word, *rest = ["get", *args] if args[0] in LISTS else args
        name, dot, action = word.partition(".")
        command = self.get_command(ctx, name if dot else word)
        if command is None:
            if ctx.resilient_parsing:
                return None, None, rest
            raise click.UsageError(f"There is no command {word!r}.{did_you_mean(word, NAMES)}", ctx)
        if dot and not isinstance(command, click.Group):
            raise click.UsageError(f"{name!r} has no {action!r}; use 'cyme {name} ...'.", ctx)
        return name, command, [action, *rest] if action else rest

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Return the completions. Only a dotted word (``instances.``) loads a command."""
        from click.shell_completion import CompletionItem  # noqa: PLC0415 - only for completion

        if incomplete.startswith("-"):
            return super(click.Group, self).shell_complete(ctx, incomplete)
        noun, dot, action = incomplete.partition(".")
        group = self.get_command(ctx, noun) if dot else None
        if isinstance(group, click.Group):
            return [
                CompletionItem(f"{noun}.{name}", help=group.commands[name].get_short_help_str())
                for name in group.list_commands(ctx)
                if name.startswith(action)
            ]
        return [
            CompletionItem(name, help=entry.summary)
            for name, entry in ENTRIES.items()
            if name.startswith(incomplete)
        ]

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the overview in place of the options, which ``cyme help --all`` has."""
        del ctx
        for section, summaries in OVERVIEW.items():
            with formatter.section(section):
                formatter.write_dl(list(summaries.items()))
        formatter.write_paragraph()
        formatter.write(_MORE)


def _show_version(ctx: click.Context, _option: click.Parameter, is_asked: bool) -> None:
    if is_asked and not ctx.resilient_parsing:
        from cyme.runtime.build import build_version  # noqa: PLC0415 - it runs git

        click.echo(f"{PROGRAM} {build_version()}")
        ctx.exit()


def _nothing_more(ctx: click.Context) -> None:
    if ctx.invoked_subcommand is None:
        click.echo(ctx.get_help())


root = Root(
    name=PROGRAM,
    help="Manage clusters of Celery workers. Each machine runs one branch of Cyme.",
    callback=click.pass_context(_nothing_more),
    invoke_without_command=True,
    subcommand_metavar="COMMAND [ARGS]...",
    context_settings=CONTEXT_SETTINGS,
)
for _option in (APP, *CONNECTION, NOWAIT, *LOCAL):
    _option(root)
click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the version of this program and exit.",
)(root)
