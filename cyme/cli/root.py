"""The root command: its options, its overview, the lookup of subcommands, and their errors."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib import import_module
from typing import TYPE_CHECKING, NoReturn

import click

from cyme.base.runtime.windows import IS_WINDOWS, prepare_output
from cyme.base.text.repeated_options import repetitions
from cyme.base.text.words import did_you_mean
from cyme.cli import messages
from cyme.cli.catalogue import ENTRIES, LISTS, NAMES, OVERVIEW
from cyme.cli.environment import takes_colour, wants_tracebacks
from cyme.cli.exits import Exit, error_text, exit_of
from cyme.cli.flower.celery_options import leading_options
from cyme.cli.options import APP, CONNECTION, CONTEXT_SETTINGS, LOCAL, NOWAIT
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint, painted
from cyme.errors import CymeError

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

PROGRAM = "cyme"

#: A shell sets this variable to request completions.
COMPLETE_VARIABLE = "_CYME_COMPLETE"

_CLOSED_PIPE = (errno.EPIPE, errno.EINVAL) if IS_WINDOWS else (errno.EPIPE,)
#: Output errors: the reader closed the pipe, or the device is full or broken.
_UNWRITABLE = frozenset({*_CLOSED_PIPE, errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO})
_FORESEEN = (click.exceptions.Exit, click.ClickException, CymeError)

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
        from cyme.base.runtime.build import build_version  # noqa: PLC0415 - it runs git

        click.echo(f"{PROGRAM} {build_version()}")
        ctx.exit()


def _nothing_more(ctx: click.Context) -> None:
    if ctx.invoked_subcommand is None:
        click.echo(ctx.get_help())


root = Root(
    name=PROGRAM,
    help="See what your Celery workers do, and why a queue is stuck.",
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


def run_and_exit(arguments: Sequence[str]) -> NoReturn:
    """Run the command line of this process and exit with its code."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:  # it was closed before the program began
            setattr(sys, name, open(os.devnull, mode))  # noqa: PTH123, SIM115 - open until exit
    prepare_output()
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, ValueError):
            # Escape characters that the terminal's encoding lacks, instead of failing.
            stream.reconfigure(errors="backslashreplace")  # type: ignore[union-attr]
    code = run(arguments)
    with suppress(OSError, ValueError):
        sys.stderr.flush()
    sys.exit(code)


def run(arguments: Sequence[str]) -> int:
    """Run a command line and return its exit code. Errors become messages, not tracebacks."""
    try:
        code = _dispatch(arguments)
    except (click.Abort, EOFError, KeyboardInterrupt):
        code = Exit.INTERRUPTED
    except Exception as exc:
        if isinstance(exc, OSError) and exc.errno in _UNWRITABLE and exc.filename is None:
            return _unwritten(exc)
        if wants_tracebacks() and not isinstance(exc, _FORESEEN):
            raise
        _flushed(Exit.FAILED)  # earlier output precedes the error message
        code = _report(exc)
    return _flushed(code)


def _dispatch(arguments: Sequence[str]) -> int:
    """Run a command line without click's ``main``, which would hide a broken pipe."""
    asked = os.environ.get(COMPLETE_VARIABLE)
    if asked:
        from click.shell_completion import shell_complete  # noqa: PLC0415 - only for completion

        return shell_complete(root, {}, PROGRAM, COMPLETE_VARIABLE, asked)
    messages.warn(*repetitions(root, arguments))
    with root.make_context(PROGRAM, list(arguments)) as ctx:
        ctx.meta["arguments"] = arguments  # a refusal may repeat them with a correction
        returned = root.invoke(ctx)
    return returned if isinstance(returned, int) else Exit.OK


def _report(error: Exception) -> int:
    """Print an error, and return its exit code."""
    match error:
        case click.exceptions.Exit():
            return error.exit_code
        case click.UsageError():
            error.show()
            return Exit.USAGE
        case click.ClickException():
            _print_error(error.format_message())
            return Exit.FAILED
        case CymeError():
            if wants_tracebacks():
                import traceback  # noqa: PLC0415 - only with CYME_DEBUG

                traceback.print_exception(error)
            _print_error(error_text(error))
            return exit_of(error)
    _print_error(
        f"Internal error: {type(error).__name__}: {error}. CYME_DEBUG=1 shows the traceback; "
        "please report it."
    )
    return Exit.FAILED


def _print_error(text: str) -> None:
    word = painted(f"{PROGRAM}:", Paint.BAD, colour=takes_colour(sys.stderr))
    with suppress(OSError):
        sys.stderr.write(f"{word} {one_line(text)}\n")


def _flushed(code: int) -> int:
    """Flush standard output. Return ``code``, or the exit code of a failed write."""
    try:
        sys.stdout.flush()
    except OSError as exc:
        return _unwritten(exc)
    return code


def _unwritten(error: OSError) -> int:
    """Report a failed write, unless it is a broken pipe, and return the exit code."""
    # Python flushes again at exit, and would report the error a second time.
    with suppress(OSError, ValueError):
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError) or error.errno in _CLOSED_PIPE:
        return Exit.BROKEN_PIPE
    _print_error(f"The output cannot be written: {error.strerror}.")
    return Exit.FAILED
