"""``cyme apply``, ``diff`` and ``export``: manage a cluster with a fleet file."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import click

from cyme.base.runtime.windows import IS_WINDOWS
from cyme.base.text.repeated_options import values_of
from cyme.cli import actions, environment, last_queue, scaler, waiting
from cyme.cli.exits import BadUsage, CommandFailed, Exit
from cyme.cli.files import read_text, read_variables
from cyme.cli.options import AT_A_TIME, OUTPUT, YES, command, kept, option, together, wait_timeout
from cyme.cli.printing import form_of, print_result
from cyme.cli.rollout import Rollout, check_rollout
from cyme.cli.rows import infos
from cyme.cli.session import CommandSession
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint
from cyme.client import fleet
from cyme.client.errors import ClientError
from cyme.client.fleet import Action, Fleet, FleetFault, InvalidFleet, Kind, Plan, Prune
from cyme.client.fleet.procfile import as_procfile

_PAINTS = {"+": Paint.GOOD, "-": Paint.BAD, "~": Paint.BUSY}

#: The options that define the desired state: ``file``, ``env_file`` and ``prune``.
_WANTED = together(
    option(
        "-f, --file FILE",
        "The fleet file; - is standard input.",
        required=True,
        type=click.Path(dir_okay=False, allow_dash=True),
    ),
    option(
        "--env-file FILE",
        "A file of variables that the fleet file refers to, as 'export' writes it. They take "
        "precedence over the environment. Of several files, a later one wins.",
        multiple=True,
        type=click.Path(dir_okay=False),
    ),
    option(
        "--prune [within|all]",
        "Delete the queues, instances, schedules, limits and policies that the file's apps do not "
        "list. With 'all', delete whole apps too.",
        is_flag=False,
        flag_value=str(Prune.WITHIN),
        type=click.Choice([str(Prune.WITHIN), str(Prune.ALL)]),
    ),
)


@command(
    "diff",
    "Show what 'apply' would change. The exit code is 0 if nothing would change, else 1.",
    """
    cyme diff -f fleet.toml
    cyme diff -f fleet.toml --prune all || echo 'somebody changed something'
    """,
)
@_WANTED
@OUTPUT
def diff(session: CommandSession, file: str, env_file: Sequence[str], prune: str | None) -> int:
    plan = _plan(session, file, env_file, prune, to_apply=False)
    _show(session, plan)
    return Exit.FAILED if plan else Exit.OK


@command(
    "apply",
    "Make the apps match a fleet file. The command first shows the changes and which workers "
    "restart. Applying the same file again changes nothing. If a change fails, the command "
    "reports which changes were made and which were not. With --rolling it waits for the release "
    "of each app, and restarts instances whose own parameters changed a few at a time. If a "
    "worker fails to run with a change, the command stops and the app keeps its parameters.",
    """
    cyme apply -f fleet.toml                    shows what changes, and asks
    cyme apply -f fleet.toml --dry-run
    cyme apply -f fleet.toml --yes --wait       in a pipeline
    cyme apply -f fleet.toml --prune            and delete what the file does not have
    cyme apply -f fleet.toml --rolling          stop at the first change that fails
    """,
)
@_WANTED
@option("--dry-run", "Only show what would change.")
@YES
@option("--rolling", "Wait until the workers run with each change.")
@AT_A_TIME
@kept("--wait", "Wait until the new and changed instances run.")
@wait_timeout("Give up after this many seconds. The limit also applies to each rolling step.")
@OUTPUT
def apply(
    session: CommandSession,
    file: str,
    env_file: Sequence[str],
    prune: str | None,
    dry_run: bool,
    rolling: bool,
) -> int:
    plan = _plan(session, file, env_file, prune, to_apply=True)
    if not plan:
        if not form_of(session).is_table:
            _show(session, plan)
        session.info("Nothing changes: everything matches the file.")
        return Exit.OK
    is_rolling = rolling or session.given.at_a_time is not None
    if is_rolling:
        check_rollout(plan)
    _show(session, plan)
    if dry_run:
        return Exit.OK
    asked = len(plan.changes) if environment.may_ask() else plan.count(Action.DELETE)
    session.confirm("Do that", asked)
    rollout = Rollout(session, plan, is_rolling)
    code = rollout.perform()
    done = rollout.done
    if code is not Exit.OK:
        session.warn(f"{len(done)} of {len(plan.changes)} changes are made.")
        for change in plan.changes:
            if change not in done:
                session.warn(f"not made: {change.title}")
        return code
    session.info(f"{len(done)} {'change is' if len(done) == 1 else 'changes are'} made.")
    # --wait waits for the enabled instances that were created, changed or moved.
    names = {
        change.name
        for change in done
        if change.kind is Kind.INSTANCE and change.action is not Action.DELETE
    }
    scaler.note_pauses(session, [each.app for each in done if each.name in names])
    if session.given.wait and names:
        rows = infos(session.client.instances.all())
        enabled_names = [row.name for row in rows if row.name in names and row.is_enabled]
        waiting.wait_for(session, enabled_names, waiting.is_running, "running")
    return code


@command(
    "export",
    "Write the current state as a fleet file. The file contains no secrets: it refers to "
    "variables, which --env-file writes to a file that only you can read.",
    """
    cyme export > fleet.toml
    cyme export shop --env-file shop.env -f shop.toml
    """,
)
@click.argument("apps", nargs=-1, metavar="[APP]...")
@option("-f, --file FILE", "Write to this file.", type=click.Path(dir_okay=False))
@option("--env-file FILE", "Write the variables to this file.", type=click.Path(dir_okay=False))
@option("--procfile", "Write the plain 'celery' command of each instance instead, as a Procfile.")
def export(
    session: CommandSession,
    apps: Sequence[str],
    file: str | None,
    env_file: str | None,
    procfile: bool,
) -> None:
    chosen = list(apps) or ([session.app] if session.app else None)
    exported = fleet.export(session.patient_client, chosen)
    if procfile:
        exported = as_procfile(exported)
    if file is None:
        session.out(exported.text.rstrip("\n"))
    else:
        write_file(Path(file), exported.text)
        session.info(f"{file} is written.")
    if not exported.variables:
        # 'diff' and 'apply' get the same option, and refuse a file that is missing.
        if env_file is not None and not Path(env_file).exists():
            write_file(Path(env_file), "", mode=0o600)
        return
    if env_file is not None:
        write_file(Path(env_file), variables_text(exported.variables), mode=0o600)
        session.info(f"{env_file} contains the values of the variables; only you can read it.")
    else:
        session.warn(
            f"It refers to the variables {', '.join(exported.variables)}. --env-file FILE writes "
            "them. 'cyme diff' and 'cyme apply' read them from that file, or from the environment."
        )
    masked = [name for name, value in exported.variables.items() if value is None]
    if masked:
        session.warn(
            f"The branch masks {', '.join(masked)}, so set these yourself. It never shows the "
            "password of a result_backend; other secrets need the token of an operator."
        )


def _check_one_file() -> None:
    ctx = click.get_current_context().find_root()
    if len(values_of("--file", ctx.command, ctx.meta["arguments"])) > 1:
        raise BadUsage(
            "Only the last file counts, so --prune would delete what the others list. Give one "
            "file, or leave --prune out."
        )


def _plan(
    session: CommandSession,
    file: str,
    env_file: Sequence[str],
    prune: str | None,
    *,
    to_apply: bool,
) -> Plan:
    """Return the plan. If any part would be refused, print all faults and fail."""
    if prune and to_apply:
        _check_one_file()
    environ = {**environment.whole(), **read_variables(*env_file)}
    faults: list[FleetFault] = []
    wanted_fleet: Fleet | None
    try:
        if file == "-":
            wanted_fleet = fleet.parse(read_text(file), file="standard input", environ=environ)
        else:
            wanted_fleet = fleet.read(file, environ)
    except InvalidFleet as exc:
        faults += exc.faults
        wanted_fleet = exc.rest
    plan = Plan()
    if wanted_fleet is not None:
        try:
            current = fleet.observe(session.patient_client, wanted_fleet)
            plan = fleet.plan(current, wanted_fleet, Prune(prune or Prune.NOTHING))
            refused = fleet.refusals(session.patient_client, plan, file=file)
            faults += [each for each in refused if to_apply or not each.is_forbidden]
        except InvalidFleet as exc:
            faults += exc.faults
        except ClientError:
            if not faults:
                raise
    if faults:
        for fault in faults:
            session.warn(str(fault))
        count = len(faults)
        hint = _UNSET if any(each.is_unset for each in faults) else ""
        raise CommandFailed(
            f"The file has {'a fault' if count == 1 else f'{count} faults'}; nothing was "
            f"changed.{hint}",
            Exit.NOT_ALLOWED if all(each.is_forbidden for each in faults) else Exit.USAGE,
        )
    return plan


_UNSET = (
    " --env-file FILE reads the variables that 'cyme export --env-file FILE' wrote; environment "
    "variables work too."
)


def _show(session: CommandSession, plan: Plan) -> None:
    changes = [
        {
            "action": change.action,
            "kind": change.kind,
            "app": change.app,
            "name": change.name,
            "fields": [
                {"name": each.name, "old": each.shown_old, "new": each.shown_new}
                for each in change.fields
            ],
        }
        for change in plan.changes
    ]
    data = {"items": changes, "restarts": list(plan.restarts)}
    names = (f"{change.kind}/{change.name}" for change in plan.changes)
    print_result(session, data, _lines(session, plan), names=names)
    for change in plan.changes:
        if change.kind is Kind.APP and change.action is Action.DELETE:
            actions.warn_of_deletion(session, change.app)
        if change.kind is Kind.INSTANCE and not change.parameters.get("queues", True):
            last_queue.warn_of_cancel(session, change.name, None)


def _lines(session: CommandSession, plan: Plan) -> Iterator[str]:
    for line in plan.lines():
        yield session.painted(one_line(str(line)), _PAINTS.get(line.mark))
    session.info(plan.summary())


def write_file(path: Path, text: str, *, mode: int = 0o666) -> None:
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    try:
        with os.fdopen(os.open(path, flags, mode), "w", encoding="utf-8", newline="\n") as file:
            if path.is_file() and not IS_WINDOWS:  # do not change the mode of a device
                os.fchmod(file.fileno(), os.fstat(file.fileno()).st_mode & mode)
            file.write(text)
    except OSError as exc:
        raise CommandFailed(f"{path} cannot be written: {exc.strerror}.") from exc


def variables_text(variables: Mapping[str, str | None]) -> str:
    """Return a file of variables. An unknown value is a comment, so that no empty secret is set."""
    return "".join(
        f"#{name}=''\n" if value is None else f"{name}={_quoted(value)}\n"
        for name, value in variables.items()
    )


def _quoted(text: str) -> str:
    """Quote a value for both a shell and systemd's EnvironmentFile."""
    return "'" + text.replace("'", "'\\''") + "'"
