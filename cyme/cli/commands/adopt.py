"""``cyme adopt``: replaces a worker that Cyme did not start with an instance."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import click

from cyme.cli.exits import BadUsage, CommandFailed, Exit, error_text
from cyme.cli.files import read_variables
from cyme.cli.kinds import ResourceKind
from cyme.cli.options import BRANCH, LISTED, YES, command, option, wait_timeout
from cyme.cli.printing import print_result, print_rows
from cyme.cli.session import AWAY, CommandSession, present
from cyme.cli.text.clean import one_line
from cyme.cli.text.columns import column, number
from cyme.client.errors import ClientError
from cyme.client.replies.workers import AdoptionInfo, CandidateInfo
from cyme.worker_protocol import system

_ADOPTION_POLL_S = 0.5

_CANDIDATES: ResourceKind[CandidateInfo] = ResourceKind(
    CandidateInfo, "candidates", "worker", (), "node",
    (
        column("NODE", lambda it: it.node, flexible=True),
        number("PID", lambda it: it.pid),
        column("BRANCH", lambda it: it.branch, flexible=True),
        column("APPLICATION", lambda it: it.celery_app, flexible=True),
        column("MANAGER", lambda it: it.manager),
        column("OBSTACLE", lambda it: it.obstacle, flexible=True, folds=True),
    ),
)  # fmt: skip


@command(
    "adopt",
    """Replace a running Celery worker with an instance, without losing a task.

WORKER is a node name or a pid. Cyme starts a twin with the same application, interpreter,
directory, environment, pool and queues. When the twin answers, the old worker finishes its tasks
and ends. The command prints the line that keeps systemd, supervisord or Docker from starting the
old worker again; run that line yourself. Without WORKER, the command lists the workers on the
machines of all branches. WORKER may be on any of these machines; the command warns you if that is
not the machine on which you run it. --branch limits the search to one machine.""",
    """
    cyme adopt                                  list the workers that Cyme does not manage
    cyme adopt celery@web1 --dry-run            show the twin, and change nothing
    cyme adopt w1@web1 w2@web1 --yes
    cyme adopt 4711 -a shop --name orders       choose the app and the instance's name
    """,
)
@click.argument("workers", nargs=-1, metavar="[WORKER]...")
@option("--name NAME", "The name of the instance.  [default: from the node name]")
@option("--branch BRANCH", "The branch that adopts the worker.", type=BRANCH)
@option(
    "--env-file FILE",
    "Further variables for the twin, as NAME=value. Of several files, a later one wins.",
    multiple=True,
    type=click.Path(dir_okay=False),
)
@option("--dry-run", "Only show the twin. The branch loads the application for that.")
@YES
@wait_timeout("Stop waiting after this many seconds; the branch continues.")
@LISTED
def adopt(
    session: CommandSession,
    workers: Sequence[str],
    name: str | None,
    branch: str | None,
    env_file: Sequence[str],
    dry_run: bool,
) -> int:
    if not workers:
        rows = session.client.adoptions.candidates()
        nothing = "No branch sees a Celery worker that Cyme does not manage."
        print_rows(session, _CANDIDATES, rows, nothing=nothing)
        return Exit.OK
    if name and len(workers) > 1:
        raise BadUsage("--name names one instance; adopt the workers one at a time.")
    env = read_variables(*env_file) if env_file else None
    shared = present({"app": session.given.app, "name": name, "branch": branch, "env": env})
    requests = [
        {**shared, **({"pid": int(each)} if each.isdecimal() else {"node": each})}
        for each in dict.fromkeys(workers)
    ]
    # A pid or a short name may match a worker on another machine than the user means.
    is_vague = branch is None and any("@" not in each for each in workers)
    if dry_run or is_vague or not session.given.yes:
        plans = [_adopt(session, {**each, "dry_run": True}) for each in requests]
        if dry_run:
            _print(session, plans, [line for each in plans for line in _described(each)])
            _warn_of_other_machines(session, plans)
            return Exit.OK
        if not session.given.yes:
            for line in (line for each in plans for line in _described(each)):
                session.info(line)
        _warn_of_other_machines(session, plans)
        session.confirm("Adopt " + ", ".join(each.node for each in plans), len(plans))
        # Use pids: a node name may now belong to another process than the confirmed one.
        requests = [{**shared, "pid": each.pid, "branch": each.branch} for each in plans]
    return _adopt_all(session, requests)


def _warn_of_other_machines(session: CommandSession, plans: Sequence[AdoptionInfo]) -> None:
    here = system.boot_id()
    for plan in plans:
        worker = f"{plan.node} (pid {plan.pid})"
        branch = plan.branch
        if plan.boot_id != here:
            session.warn(f"{worker} runs on another machine: that of the branch {branch}.")


def _adopt_all(session: CommandSession, requests: Sequence[Mapping[str, Any]]) -> int:
    """Start the twins in order until one fails, then wait for the old workers to end."""
    rows: list[AdoptionInfo] = []
    try:
        for request in requests:
            try:
                rows.append(_adopt(session, request))
            except ClientError as exc:
                if not rows:
                    raise
                raise CommandFailed(error_text(exc), Exit.PARTLY) from exc
            for note in rows[-1].notes if session.given.yes else ():
                session.warn(note)
            rows[-1] = _follow(session, rows[-1], {"starting"}, is_new=True)
            if rows[-1].state in {"starting", "failed"}:
                break
        rows = [_follow(session, each, {"stopping", "stopped"}) for each in rows]
    finally:
        _print_lines(session, rows)
    states = {each.state for each in rows}
    if "failed" in states:
        return Exit.PARTLY if len(rows) > 1 else Exit.FAILED
    if states - {"done", "returned"}:
        raise CommandFailed(
            "The wait is over, and the branch continues; 'cyme get adoptions' shows the state.",
            Exit.TIMED_OUT,
        )
    return Exit.PARTLY if "returned" in states else Exit.OK


def _adopt(session: CommandSession, members: Mapping[str, Any]) -> AdoptionInfo:
    return session.client.adoptions.add(**members)


def _follow(
    session: CommandSession, row: AdoptionInfo, states: set[str], *, is_new: bool = False
) -> AdoptionInfo:
    """Report an adoption's steps while it is in one of ``states``, and return its last row."""
    deadline = time.monotonic() + session.given.wait_timeout_s
    if is_new:
        session.info(f"{row.node}: {row.reason} as {row.app}/{row.instance}")
    while row.state in states and time.monotonic() < deadline:
        time.sleep(_ADOPTION_POLL_S)
        with suppress(*AWAY):
            rows = session.client.adoptions.all()
            key = row.instance, row.pid
            now = next((each for each in rows if (each.instance, each.pid) == key), row)
            if now.state != row.state:
                report = session.warn if now.state in {"failed", "returned"} else session.info
                report(f"{now.node}: {now.reason}")
            row = now
    return row


def _print_lines(session: CommandSession, rows: Sequence[AdoptionInfo]) -> None:
    """Print the commands that disable the old workers in their process managers.

    Nothing else goes to standard output.
    """
    managed = [each for each in rows if each.manager and each.state not in {"starting", "failed"}]
    for manager, advice in {each.manager: each.advice for each in managed}.items():
        session.warn(f"Keep {manager} from starting the old worker again. {advice}".strip())
    if any(each.state == "stopping" for each in managed):
        session.warn("Run the line only after the old worker has ended.")
    _print(session, rows, list(dict.fromkeys(each.line for each in managed if each.line)))


def _print(session: CommandSession, rows: Sequence[AdoptionInfo], lines: Sequence[str]) -> None:
    names = (f"instance/{each.instance}" for each in rows)
    print_result(session, {"items": list(rows)}, map(one_line, lines), names=names)


def _described(row: AdoptionInfo) -> Iterator[str]:
    app = f"{'the new' if row.is_new_app else 'the'} app {row.app}"
    twin = f"the instance {row.instance} of {app}"
    yield f"{row.node} (pid {row.pid}) becomes {twin}, on {row.branch}."
    for name, value in row.parameters.items():
        yield f"  {name} = {value}"
    if row.variables:
        yield f"  env = {', '.join(row.variables)}"
    yield from row.notes
    if row.manager:
        yield f"{row.manager} runs it. Afterwards, you run: {row.line or row.advice}"
