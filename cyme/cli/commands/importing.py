"""``cyme import``: translates the files of another process manager into a fleet file."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

import click

from cyme.base.text.words import first_few
from cyme.cli import environment
from cyme.cli.commands.fleet import variables_text, write_file
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.importing.files import Format
from cyme.cli.importing.fleets import Imported, import_files
from cyme.cli.importing.services import Unreadable, absolute
from cyme.cli.options import command, option
from cyme.cli.project.interpreters import find_python
from cyme.cli.project.reading import Purpose, Request, read_project, source
from cyme.cli.project.table_text import table_lines
from cyme.cli.project.tree import search
from cyme.cli.session import CommandSession
from cyme.client.replies.workers import RunningWorkerInfo
from cyme.values import replace

#: A note names at most this many of the services that it concerns.
_ORIGINS_MAX = 6


@command(
    "import",
    """Translate the Celery workers of systemd units, a supervisord.conf, a Procfile or compose
files into a fleet file for 'cyme apply'. For a directory, the command finds the file with the
workers as 'cyme deploy' does.

The command runs nothing from the files and needs no branch. It lists each part that it leaves out,
with the reason. The fleet file refers to secrets as variables, which --env-file writes to a file
that only you can read.

With --table, the command prints [tool.cyme] for the project's pyproject.toml instead. 'cyme dev'
and a first deploy then take the workers from there.""",
    """
    cyme import /etc/systemd/system/celery*.service
    cyme import /etc/supervisor/supervisord.conf -f fleet.toml --env-file fleet.env
    cyme import /srv/shop
    cyme import . --table >> pyproject.toml
    cyme import . --table --from-worker celery@box
    cyme import Procfile -a shop --python /srv/shop/venv/bin/python
    cyme import compose.yaml compose.prod.yaml --workdir /srv/shop
    """,
)
@click.argument("paths", nargs=-1, required=True, metavar="FILE...", type=click.Path())
@option("-f, --file FILE", "Write the fleet file there.", type=click.Path(dir_okay=False))
@option("--env-file FILE", "Write the variables to this file.", type=click.Path(dir_okay=False))
@option("--workdir DIR", "The directory of all workers.", type=click.Path(file_okay=False))
@option("--python FILE", "The interpreter of all workers.", type=click.Path(dir_okay=False))
@option("--workers-from FILE", "With a directory: the file with the worker command, or FILE:LINE.")
@option("--table", "With a directory: print [tool.cyme], with the source of each line.")
@option(
    "--from-worker NODE",
    "With --table: take this running worker, which a watch knows. May be repeated.",
    multiple=True,
)
@option("--force", "Overwrite existing files.")
def import_(
    session: CommandSession,
    paths: Sequence[str],
    file: str | None,
    env_file: str | None,
    workdir: str | None,
    python: str | None,
    force: bool,
    workers_from: str | None = None,
    table: bool = False,
    from_worker: Sequence[str] = (),
) -> None:
    if table:
        if len(paths) != 1 or not Path(paths[0]).is_dir() or file or env_file or workdir:
            raise BadUsage("--table takes the directory of a project, and writes no file.")
        _print_table(session, Path(absolute(paths[0])), python, workers_from, from_worker)
        return
    if from_worker:
        raise BadUsage("--from-worker needs --table.")
    _check_targets(file, env_file, may_overwrite=force)
    paths_given = {"workdir": workdir, "python": python}
    given = {name: absolute(path) for name, path in paths_given.items() if path}
    files = [Path(each) for each in paths]
    app = session.given.app
    is_project = len(files) == 1 and files[0].is_dir()
    if workers_from is not None and not is_project:
        raise BadUsage("--workers-from needs the directory of a project in place of the files.")
    try:
        if is_project:
            imported = _import_project(session, Path(absolute(files[0])), workers_from, given)
        else:
            imported = import_files(files, environment.whole(), app=app, given=given)
    except Unreadable as exc:
        raise BadUsage(f"{exc.detail}.") from exc
    if not imported.fleet.apps:
        _report_notes(session, imported)
        raise CommandFailed(
            "The files have no Celery worker that Cyme can run; nothing is written."
        )
    if file is None:
        session.out(imported.file.text.rstrip("\n"))
    else:
        write_file(Path(file), imported.file.text)
    if env_file is not None:
        write_file(Path(env_file), variables_text(imported.file.variables), mode=0o600)
    _report_notes(session, imported)
    _report_variables(session, imported, env_file)
    _report_steps(session, imported, file or "FILE", env_file)


def _check_targets(file: str | None, env_file: str | None, *, may_overwrite: bool) -> None:
    for target in filter(None, (file, env_file)):
        if Path(target).is_file() and not may_overwrite:
            raise BadUsage(f"{target} exists, and the command would write it. --force allows that.")
    if file and env_file and absolute(file) == absolute(env_file):
        raise BadUsage("--file and --env-file must be two files.")


def _print_table(
    session: CommandSession,
    directory: Path,
    python: str | None,
    workers_from: str | None,
    nodes: Sequence[str],
) -> None:
    environ = environment.whole()
    # A table is shared, so the variables of this shell must not fill in the commands.
    request = Request(directory, {}, Purpose.IMPORT, workers_from=workers_from)
    reading = read_project(search(directory), request)
    running = [_running_worker(session, node) for node in nodes]
    interpreter = find_python(reading.directories, python, environ)
    session.out_lines(["", *table_lines(reading, interpreter, running)])
    if not running:
        for place, line in reading.unread.items():
            session.warn(f"Cyme cannot read the worker command in {place}: {line}")
        for candidate in reading.candidates:
            session.info(f"Not used: {candidate}.")


def _running_worker(session: CommandSession, node: str) -> RunningWorkerInfo:
    running = [each for each in session.client.workers() if each.state == "running"]
    for each in running:
        if node in {each.node, each.id} and each.queues:
            return each
    known = first_few(sorted({each.node for each in running}), _ORIGINS_MAX) or "none"
    raise CommandFailed(
        f"The branch knows no running worker {node} with its queues. It knows: {known}.",
        Exit.NOT_FOUND,
    )


def _import_project(
    session: CommandSession, directory: Path, workers_from: str | None, given: Mapping[str, str]
) -> Imported:
    """Import the workers that a first deploy would take, with the project's own environment."""
    environ = environment.whole()
    request = Request(directory, environ, Purpose.IMPORT, workers_from=workers_from)
    reading = read_project(search(directory), request)
    workers = reading.workers
    application = reading.application
    if not workers.each:
        raise CommandFailed(f"No file in {directory} starts a worker of {application.celery_app}.")
    session.info(f"The application is {reading.described(application.origin)}.")
    session.info(f"The workers are {source(workers.origin, is_guess=workers.is_guess)}.")
    for candidate in reading.candidates:
        session.info(f"Not used: {candidate}.")
    python = find_python(reading.directories, None, environ)
    found = {"workdir": str(application.workdir)}
    found |= {} if python.is_guess else {"python": python.path}
    files = [directory / each.file for each in workers.commands if each.format is not Format.TEXT]
    texts = [each.process.service for each in workers.commands if each.format is Format.TEXT]
    more = [
        replace(each, name="worker", env={**each.env, **application.env}, notes=[])
        for each in {each.origin: each for each in texts}.values()
    ]
    return import_files(files, environ, app=session.given.app, given=found | {**given}, more=more)


def _report_notes(session: CommandSession, imported: Imported) -> None:
    """Print each note once, below the services that it concerns."""
    origins: dict[str, list[str]] = {}
    for origin, notes in imported.notes.items():
        for note in notes:
            origins.setdefault(note, []).append(origin)
    sections: dict[tuple[str, ...], list[str]] = {}
    for note, sources in origins.items():
        sections.setdefault(tuple(sources), []).append(note)
    for names, notes in sections.items():
        prefix = names[0].rpartition(": ")[0] + ": "
        shown = [names[0], *(each.removeprefix(prefix) for each in names[1:])]
        session.warn(first_few(shown, _ORIGINS_MAX))
        for note in notes:
            session.info(f"  - {note}")


def _report_variables(session: CommandSession, imported: Imported, env_file: str | None) -> None:
    variables = imported.file.variables
    if missing := [*imported.needed, *(name for name in variables if variables[name] is None)]:
        session.warn(f"No file has a value for {', '.join(missing)}; set them for 'cyme apply'.")
    if env_file is None and any(value is not None for value in variables.values()):
        session.warn("The fleet file refers to secret variables; --env-file FILE writes them.")


def _report_steps(
    session: CommandSession, imported: Imported, file: str, env_file: str | None
) -> None:
    apps = imported.fleet.apps
    instances = [each for app in apps.values() for each in app.instances.values()]
    count = len(instances)
    noun = "worker" if count == 1 else "workers"
    session.info(f"Imported: {count} {noun} of {', '.join(apps)}. Next:")
    variables = ["--env-file", env_file] if env_file else []
    apply = shlex.join(["cyme", "apply", "-f", file, *variables, "--wait"])
    steps: list[tuple[str, Sequence[str]]] = [
        ("Start the new workers:", [apply]),
        ("Stop the old workers that these replace, and keep them stopped:", imported.stop_workers),
    ]
    if not any(each.get("is_enabled", True) for each in instances):
        steps = [("Apply the file:", [apply]), ("Keep the old workers: no new one starts.", [])]
    if imported.stop_beats or any(app.follows_beat for app in apps.values()):
        steps.insert(0, ("Stop beat, or its tasks are sent twice:", imported.stop_beats))
    for number, (title, lines) in enumerate(steps, 1):
        session.info(f"{number}. {title if lines else title.rstrip(':.') + '.'}")
        for line in lines:
            session.info(f"     {line}")
