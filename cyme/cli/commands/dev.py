"""``cyme dev``: runs the Celery application of the current directory, for development."""

from __future__ import annotations

from collections.abc import Sequence

import click

from cyme.base.runtime.windows import IS_WINDOWS, needs_wsl
from cyme.cli.exits import BadUsage
from cyme.cli.options import command, option
from cyme.cli.session import CommandSession
from cyme.errors import InvalidRequest


@command(
    "dev",
    """Run the Celery application of the current directory until Ctrl-C: a worker on all its queues,
its periodic tasks, and the page.

The command finds the application and its interpreter, and needs no branch. It starts an embedded
broker if the application names none. It prints a line for each task, and reloads the worker when
you save a file.""",
    """
    cyme dev
    cyme dev -A shop.celery --port 9000
    cyme dev --debug                            so that breakpoint() works in a task
    """,
)
@option("-A, --celery-app NAME", "The application, as for Celery.  [default: the project's]")
@option("--worker-command COMMAND", "The application's own command that starts a worker.")
@option(
    "--workers-from FILE",
    "The file with the worker command, or FILE:LINE; '' takes none.  [default: production's]",
)
@option("--python FILE", "The interpreter.  [default: the active environment, or .venv]")
@option(
    "--port N",
    "The port of the page; 0 picks any.  [default: the first free one from 8800]",
    type=click.IntRange(0, 65535),
)
@option("-Q, --queues NAMES", "Further queues to consume from, with commas.")
@option(
    "--env-file FILE",
    "Variables for the worker. Repeat it for several files, or give '' for none.  [default: .env]",
    type=click.Path(dir_okay=False),
    multiple=True,
)
@option("--no-schedules", "Do not send the periodic tasks.")
@option("--debug", "Run one task at a time, with this terminal as its input and output.")
def dev(
    session: CommandSession,
    celery_app: str | None,
    python: str | None,
    port: int | None,
    queues: str | None,
    debug: bool,
    worker_command: str | None = None,
    env_file: Sequence[str] = (),
    workers_from: str | None = None,
    no_schedules: bool = False,
) -> None:
    if IS_WINDOWS:
        raise BadUsage(needs_wsl("cyme dev"))
    from cyme.cli.dev.foreground import run_dev  # noqa: PLC0415 - the help needs none of it

    if session.given.app is not None:
        raise BadUsage("-a names an app of a branch. Name the Celery application with -A.")
    if worker_command is not None:
        check_worker_command(worker_command, celery_app)
    names = [name for each in (queues or "").split(",") if (name := each.strip())]
    run_dev(
        session,
        celery_app=celery_app,
        python=python,
        port=port,
        queues=names,
        debug=debug,
        worker_command=worker_command,
        env_files=env_file,
        workers_from=workers_from,
        sends_schedules=not no_schedules,
    )


def check_worker_command(worker_command: str, celery_app: str | None) -> None:
    """Raise ``BadUsage`` unless the option ``--worker-command`` can name the application."""
    from cyme.models.parameters import check_changes  # noqa: PLC0415 - the help needs none of it

    if celery_app is not None:
        raise BadUsage("A worker command chooses the application. Leave out -A.")
    try:
        check_changes({"worker_command": worker_command})
    except InvalidRequest as exc:
        raise BadUsage(f"--worker-command {exc.faults[0].detail}.") from None
