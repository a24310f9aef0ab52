"""``cyme exec``: runs a command in the code of an app, and shows its output."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Literal

import click

from cyme.cli.exits import BadUsage, CommandFailed, Exit, error_text, exit_of
from cyme.cli.options import APP_NAME, INSTANCE, NOWAIT, command, on_branch, option
from cyme.cli.options import Command as CommandLine
from cyme.cli.session import AWAY, CommandSession, present
from cyme.client.errors import ClientError, ConnectionFailed

if TYPE_CHECKING:
    from cyme.client.commands import Command

_NO_DASHES = "Put the command after --, as in: cyme exec shop -- python manage.py check"


class _WithProgram(CommandLine):
    """Takes ``words`` only after ``--``, so that no option of the program counts as one of Cyme."""

    allow_extra_args = True

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        at = args.index("--") if "--" in args else len(args)
        try:
            extra = super().parse_args(ctx, args[:at])
        except click.NoSuchOption as exc:
            if "--" in args:
                raise
            raise BadUsage(f"{exc.format_message()} {_NO_DASHES}") from exc
        if extra and not ctx.resilient_parsing:
            raise BadUsage(_NO_DASHES)
        ctx.params["words"] = args[at + 1 :]
        return []

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        return [*super().collect_usage_pieces(ctx), "-- COMMAND..."]


@command(
    "exec",
    "Run a command once, on one machine, in the code and the variables of an app. No worker "
    "restarts. The exit code is that of the command. Ctrl-C interrupts it, and a second one kills "
    "it. It has no input; 'cyme-branch exec' on the machine has a terminal.",
    """
    cyme exec shop -- python manage.py fix_orders
    cyme exec shop -- python manage.py dumpdata > shop.json
    cyme exec shop --branch m2 -- sh -c 'du -s . | sort'
    cyme exec shop --attach m1.5d1c0e77ab12     follow a command again
    """,
    cls=_WithProgram,
)
@click.argument("app_name", metavar="[APP]", required=False, type=APP_NAME)
@on_branch("Run it on this branch.  [default: one with a worker of the app]")
@option("--instance NAME", "Use the settings and the branch of this instance.", type=INSTANCE)
@option("--time-limit SECONDS", "Kill it after this long.  [default: 24h]")
@option("--attach ID", "Follow a command that was started earlier.")
@NOWAIT
def execute(
    session: CommandSession,
    app_name: str | None,
    words: Sequence[str],
    attach: str | None,
    **options: Any,
) -> int:
    if session.given.local:
        raise BadUsage("exec needs a running branch; leave out --local.")
    if attach and (words or present(options)):
        raise BadUsage("--attach starts nothing, so it takes no command and none of its options.")
    if not (attach or words):
        raise BadUsage(_NO_DASHES)
    if "" in (app_name, session.given.app, *options.values()):  # probably an unset shell variable
        raise BadUsage("The name of the app, the branch or the instance is empty.")
    app = session.need_app(app_name)
    commands = session.client.apps.of(app).commands
    run = commands.get(attach) if attach else _start(session, app, words, options)
    if session.given.nowait:
        session.out(run.id)
        return Exit.OK
    _follow(session, app, run)
    if run.detail:
        session.warn(f"cyme: {run.detail}")
    if run.lost_bytes:
        session.warn(
            f"cyme: the output lacks {run.lost_bytes} bytes, which the branch has dropped."
        )
    return run.exit_code or (Exit.PARTLY if run.lost_bytes and not attach else Exit.OK)


def _start(
    session: CommandSession, app: str, words: Sequence[str], options: dict[str, Any]
) -> Command:
    if _has_input():
        session.warn(
            "cyme: the command gets no input. 'cyme-branch exec' on the machine passes it on."
        )
    is_merged = _is_one_output() and not session.given.nowait
    doubt = (
        f"Before you repeat the command, check in 'cyme events -a {app}' whether it has started."
    )
    try:
        return session.client.apps.of(app).commands.start(words, merge_output=is_merged, **options)
    except KeyboardInterrupt:
        session.warn(doubt)
        raise
    except AWAY as exc:
        if isinstance(exc, ConnectionFailed) and not exc.was_sent:
            raise
        raise CommandFailed(f"{error_text(exc)} {doubt}", exit_of(exc)) from exc


def _follow(session: CommandSession, app: str, run: Command) -> None:
    again = f"The command may still run; 'cyme exec {app} --attach {run.id}' follows it."
    try:
        with _forwarding_signals(run):
            for stream, data in run:
                target = getattr(sys, stream).buffer
                target.write(data)
                target.flush()
    except AWAY as exc:
        raise CommandFailed(f"{error_text(exc)} {again}", exit_of(exc)) from exc
    except KeyboardInterrupt:
        session.warn(again)
        raise
    except OSError:  # a local program would also end at a closed pipe or a full disk
        _send(run, "TERM")
        raise


@contextmanager
def _forwarding_signals(run: Command) -> Iterator[None]:
    """Pass the first signal on, kill the command at the second, and give up at the third."""
    received: list[int] = []

    def forward(number: int, _frame: object) -> None:
        if received[1:]:
            raise KeyboardInterrupt
        name = "KILL" if received else signal.Signals(number).name.removeprefix("SIG")
        received.append(number)
        # The interrupted code may have the lock of the connections.
        threading.Thread(target=_send, args=(run, name), daemon=True).start()

    earlier = {each: signal.signal(each, forward) for each in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, handler in earlier.items():
            signal.signal(number, handler)


def _send(run: Command, name: Literal["INT", "TERM", "KILL"]) -> None:
    try:
        run.send_signal(name)
    except ClientError as exc:
        click.echo(f"cyme: {name} may not have reached the command: {error_text(exc)}", err=True)


def _is_one_output() -> bool:
    with suppress(OSError, ValueError):
        return os.path.sameopenfile(sys.stdout.fileno(), sys.stderr.fileno())
    return False


def _has_input() -> bool:
    """Return whether a file or a pipe has bytes for this process, without reading them."""
    with suppress(ImportError, OSError, ValueError):
        import fcntl  # noqa: PLC0415 - Windows lacks it
        import termios  # noqa: PLC0415 - as above

        return not sys.stdin.isatty() and any(fcntl.ioctl(sys.stdin, termios.FIONREAD, bytes(4)))
    return False
