"""The command line of ``cyme-branch``: its commands, its help and its exit codes."""

from __future__ import annotations

import platform
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.util import find_spec
from typing import Any

import click

from cyme.base.runtime.build import build_version
from cyme.base.text.repeated_options import repetitions
from cyme.branch import daemon
from cyme.branch.options import SectionedCommand, options, split
from cyme.branch.settings import Loaded, read_settings, worker_environment
from cyme.errors import (
    CymeError,
    DirectoryUnusable,
    SettingsError,
    StartupError,
    StorageUnavailable,
)

PROGRAM = "cyme-branch"

#: peewee imports these drivers if they are installed: nine megabytes that SQLite does not need.
DRIVERS = ("psycopg", "psycopg2", "pymysql", "MySQLdb")

#: kombu loads this wherever it is installed. A branch reads no YAML, and writes it as JSON.
UNUSED = ("yaml",)

_INTERRUPTED = 130  # the shell's exit code for a program that Ctrl-C ended

_HELP = """\
Run a branch: supervise the Celery workers of this machine and serve the HTTP API.

Start one on every machine. Then add your Celery application and start a worker:

\b
  cyme create app shop celery_app=shop workdir=/srv/shop python=/srv/shop/venv/bin/python
  cyme scale shop 1 --wait
"""

_EPILOG = """\
Examples:
  cyme-branch                                a branch on 127.0.0.1:8000, with a broker of its own
  cyme-branch :8001 -i branch1 -D cyme/branch1/
  CYME_BROKER=amqp://user:password@host:5672/vhost cyme-branch
  cyme-branch --bind 0.0.0.0 --cluster-secret cyme.secret --join other-machine
  cyme-branch 0.0.0.0:8443 --tls-cert cert.pem --tls-key key.pem
  cyme-branch --detach --pidfile /run/cyme.pid -D /var/lib/cyme

Other commands (each has a --help of its own):
  cyme-branch init                           start a cluster of several machines on this one
  cyme-branch join TOKEN                     join this machine to a cluster
  cyme-branch restore FILE                   start a lost cluster again from its backup
  cyme-branch leave                          take this machine out of its cluster
  cyme-branch upgrade                        restart the branch with the installed version
  cyme-branch isolate                        give each app of an earlier service its own user
  cyme-branch exec APP -- COMMAND            run a command in an app's code, with this terminal
  cyme-branch shutdown                       stop the branch and its workers, after their tasks
  cyme-branch token create|list|revoke       tokens for the HTTP API
  cyme-branch broker status|stop             the embedded broker
  cyme-branch secret FILE                    a secret for a cluster that you set up by hand

Every option can also be set by a variable, CYME_ and its long name in capitals with underscores
(CYME_SUP_INTERVAL=5), or in the settings file by its long name (sup-interval = 5). A flag wins
over the variable, the variable over the file. A list is separated by commas in a variable.

Signals: TERM and INT stop the branch; its workers keep running, and the next start adopts them. A
second signal ends the branch at once. HUP reopens the log file; without a log file it acts like
TERM.
"""

#: Each command is imported only when it runs, because some load the client or Celery.
_COMMANDS = {
    "token": "commands:token",
    "broker": "commands:broker",
    "secret": "commands:secret",
    "init": "hosting.setup.commands:init",
    "join": "hosting.setup.commands:join",
    "restore": "hosting.setup.restoring:restore",
    "leave": "hosting.setup.leaving:leave",
    "upgrade": "hosting.setup.upgrading:upgrade",
    "isolate": "hosting.setup.isolating:isolate",
    "exec": "hosting.terminal:execute",
    "shutdown": "hosting.shutdown:shutdown",
}


def run(arguments: Sequence[str]) -> int:
    """Run a command line and return its exit code; print Cyme's errors without a traceback."""
    daemon.open_closed_streams()
    try:
        return _dispatch(list(arguments))
    except click.exceptions.Exit as exc:
        return exc.exit_code
    except click.ClickException as exc:
        exc.show()
        return exc.exit_code
    except (click.Abort, KeyboardInterrupt):
        return _INTERRUPTED
    except CymeError as exc:
        click.echo(f"{PROGRAM}: {exc}", err=True)
        if isinstance(exc, StorageUnavailable):
            # This concerns a file of the directory; at the start, the database raises other errors.
            return DirectoryUnusable.exit_code
        return exc.exit_code if isinstance(exc, StartupError) else StartupError.exit_code


def _dispatch(arguments: list[str]) -> int:
    name, others = (arguments[0], arguments[1:]) if arguments else ("", [])
    if name in _COMMANDS:
        module, function = _COMMANDS[name].split(":")
        command = getattr(import_module(f"cyme.branch.{module}"), function)
        return _call(command, others, f"{PROGRAM} {name}")
    return _call(_run, others if name == "run" else arguments, PROGRAM)


def _call(command: click.Command, arguments: list[str], name: str) -> int:
    for warning in repetitions(command, arguments):
        click.echo(f"{PROGRAM}: warning: {warning}", err=True)
    returned: object = command.main(arguments, prog_name=name, standalone_mode=False)
    return returned if isinstance(returned, int) else 0


def _show_version(ctx: click.Context, _option: click.Parameter, is_asked: bool) -> None:
    if is_asked:
        click.echo(f"{PROGRAM} {build_version()} (Python {platform.python_version()})")
        ctx.exit()


@click.command(
    cls=SectionedCommand,
    help=_HELP,
    epilog=_EPILOG,
    options_metavar="[OPTIONS]",
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
)
@options()
@click.option(daemon.READY_FLAG, type=int, hidden=True)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the version and exit.",
)
def _run(ready_fd: int | None, **given: Any) -> int:
    loaded = read_settings(*split(given))
    _check_watching(loaded)
    if loaded.settings.store is not None:
        _check_store(loaded)
    if loaded.settings.prune and loaded.settings.fleet_file is None:
        raise SettingsError(f"{loaded.sources['prune']}: it needs --apply.")
    if loaded.settings.detach and ready_fd is None:
        return daemon.detach(sys.argv[1:])
    for warning in loaded.warnings:
        click.echo(f"{PROGRAM}: warning: {warning}", err=True)
    is_sqlite = (loaded.settings.database or "sqlite:").startswith("sqlite:")
    blocked = (*UNUSED, *DRIVERS) if is_sqlite and loaded.settings.store is None else UNUSED
    # A module that is None cannot be imported (importlib, "import_module").
    sys.modules.update(dict.fromkeys(blocked))  # type: ignore[arg-type]  # None is allowed there
    from cyme.branch.serve import serve  # noqa: PLC0415 - it imports all the heavy modules

    apply = None
    if (path := loaded.settings.fleet_file) is not None:
        from cyme.branch.fleet_start import FleetStart  # noqa: PLC0415 - it imports the client

        apply = FleetStart(path, loaded.settings, worker_environment()).apply
    return serve(loaded, ready_fd=ready_fd, apply=apply)


def _check_store(loaded: Loaded) -> None:
    settings = loaded.settings
    if settings.cluster_secret is not None or settings.join:
        raise SettingsError("--store is for a single watch. A cluster keeps its own copies.")
    if not (settings.task_history_days and settings.task_history_bytes):
        raise SettingsError("--store needs the task history, which is turned off.")
    if find_spec("psycopg") is None:
        raise SettingsError("--store needs the driver of PostgreSQL: pip install 'psycopg[binary]'")
    if not hasattr(import_module("sqlite3").Connection, "serialize"):
        raise SettingsError("--store needs a Python with SQLite 3.36 or later.")


def _check_watching(loaded: Loaded) -> None:
    """Refuse the options of ``--watch`` where they would have no effect."""
    settings = loaded.settings
    sources = {key.replace("-", "_"): source for key, source in loaded.sources.items()}
    named = ("watch_key_prefix", "watch_control_exchange", "watch_event_exchange")
    of_code = ("watch_app", "watch_command", "watch_python")
    of_app = ("watch_name", "watch_show_arguments", "watch_links", "flower", "store")
    given = [each for each in (*of_code, *named, *of_app) if getattr(settings, each)]
    for name in given:
        if not settings.watch:
            raise SettingsError(f"{sources[name]}: it needs --watch.")
        if settings.watches_application and name in named:
            raise SettingsError(f"{sources[name]}: the application's own setting applies.")
    for name in ("flower_open_api", "flower_buckets", "flower_purge"):
        if name in sources and not settings.flower:
            raise SettingsError(f"{sources[name]}: it needs --flower.")
    if settings.watch_app and settings.watch_command:
        raise SettingsError(f"{sources['watch_app']}: --watch-command chooses the application.")
    if settings.watch_python and not settings.watches_application:
        raise SettingsError(f"{sources['watch_python']}: it needs --watch-app or --watch-command.")
    if settings.watch and not (settings.broker or settings.watches_application):
        raise SettingsError(
            f"{sources['watch']}: name the workers' broker in CYME_BROKER, or their application "
            "in --watch-app or --watch-command."
        )
