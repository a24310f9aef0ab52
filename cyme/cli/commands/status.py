"""``cyme status``: the health of the cluster, by the same diagnosis as ``cyme why``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import click

from cyme.base.text.words import listed
from cyme.cli import kinds, unmanaged
from cyme.cli.commands.why import diagnose, finding_lines, muted_lines, verdict_lines
from cyme.cli.exits import Exit
from cyme.cli.options import INSTANCE, OUTPUT, command, option
from cyme.cli.printing import print_result, table
from cyme.cli.reading import rows_of
from cyme.cli.reading.cluster import alerts_in, vitals
from cyme.cli.reading.queues import limited, limits_at_hand
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.rows import infos
from cyme.cli.session import CommandSession
from cyme.cli.task_pauses import pause_text
from cyme.cli.text.clean import one_line
from cyme.cli.text.paint import Paint, state_paint
from cyme.cli.text.tables import Column
from cyme.client.errors import ClientError, NotSupported, Unavailable
from cyme.client.info import InfoT, TypedInfo
from cyme.client.replies.apps import LimitInfo
from cyme.client.replies.cluster import BranchInfo
from cyme.client.replies.health import AlertInfo, DiagnosisInfo, FileNoteInfo, FindingInfo
from cyme.client.replies.workers import InstanceInfo, UnmanagedWorkerInfo

#: States before a worker has answered.
_STARTING = frozenset({"starting", "pending"})

#: The most findings to print; ``cyme why`` prints all.
_FINDINGS_MAX = 5

#: The columns for unhealthy branches and instances.
_OF_BRANCHES = ("ID", "STATE", "URL", "INSTANCES", "IN STATE")
_OF_INSTANCES = ("NAME", "STATE", "BRANCH", "RESTARTS", "IN STATE", "REASON")

_WELL_BRANCHES = frozenset({"alive", "leaving", "left"})


class _NotWell(TypedInfo):
    instances: Sequence[InstanceInfo]
    branches: Sequence[BranchInfo]


class _Status(NamedTuple):
    """The fields of ``-o json``. Those of the diagnosis are None if there is none."""

    ok: bool
    verdict: str | None
    cluster: str
    branch: str
    fenced: bool
    branches: Mapping[str, int]  # counts by state
    gone: Mapping[str, str]  # states by branch
    instances: Mapping[str, int]  # counts by state
    unmanaged_workers: Mapping[str, str]  # states by node
    waiting: int | None
    depth: int | None
    reserved: int | None
    limited: int | None
    warnings: Sequence[str]
    findings: Sequence[FindingInfo]
    muted: Sequence[FindingInfo]
    unknown: Sequence[str]
    not_well: _NotWell
    alerts: Sequence[AlertInfo]
    not_heard: Sequence[str]
    fleet_file: Sequence[FileNoteInfo]
    paused_tasks: Sequence[LimitInfo]


@command(
    "status",
    "Show the health of workers and queues. The exit code is 1 if there is a problem.",
    """
    cyme status                                 of everything, with its problems
    cyme status -a shop                         with the problems of one app
    cyme status w1 w2                           of instances: 0 if they run, 1 if one does not
    cyme status -q || mail -s 'look at cyme' me
    """,
)
@click.argument("names", nargs=-1, metavar="[INSTANCE]...", type=INSTANCE)
@option("-q, --quiet", "Print nothing; only return 0 or 1.")
@OUTPUT
def status(session: CommandSession, names: Sequence[str], quiet: bool) -> int:
    if names:
        rows = rows_of(session, kinds.INSTANCES, RowFilter(names=names))
        if not quiet:
            columns = kinds.INSTANCES.titled(*_OF_INSTANCES)
            print_result(session, {"items": rows}, table(session, columns, rows))
        return Exit.OK if all(row.state == "running" for row in rows) else Exit.FAILED
    diagnosis = _diagnosis(session)
    cluster = _cluster(session, diagnosis)
    if not quiet:
        print_result(session, cluster._asdict(), _lines(session, cluster, diagnosis))
    return Exit.OK if cluster.ok else Exit.FAILED


def _cluster(session: CommandSession, diagnosis: DiagnosisInfo) -> _Status:
    instances = rows_of(session, kinds.INSTANCES, RowFilter())
    branches = infos(session.client.all_branches())
    cluster = session.client.cluster()
    alerts: Sequence[AlertInfo] = []
    unheard: Sequence[str] = [cluster.branch]
    with suppress(ClientError):
        report = vitals(session)
        alerts = [each for each in alerts_in(session, report) if each.holds]
        unheard = report.missing
    limits: Sequence[LimitInfo] | None = None
    with suppress(ClientError):
        limits = limits_at_hand(session)
    others: Sequence[UnmanagedWorkerInfo] = []
    if not instances or (diagnosis.basis and diagnosis.basis.plain):  # the question takes a second
        with suppress(ClientError):
            others = unmanaged.present(session)
    findings = diagnosis.findings
    blamed = {each.remedy.branch for each in findings if each.remedy}
    gone = [row for row in branches if _is_note(row) and row.id not in blamed]
    lost = [row for row in branches if row.state not in _WELL_BRANCHES and row not in gone]
    has_left = any(row.id == cluster.branch and row.state == "left" for row in branches)
    # With --local the branch is not running and cannot sync, so its fence is no problem.
    is_fenced = bool(cluster.fenced) and not has_left
    is_ok = not findings and diagnosis.is_whole
    if "as_of" in diagnosis:
        down = (each for each in findings if each.cause == "instance-not-running")
        named = {name for each in down for name in each.instances}
        bad = [row for row in instances if row.name in named]
    else:  # the branch does not run, or could not diagnose
        bad = [row for row in instances if not _seems_well(row)]
        is_ok = is_ok and not (bad or lost or alerts or unheard or is_fenced)
    bad_names = {row.name for row in bad}
    return _Status(
        ok=is_ok,
        verdict=diagnosis.verdict,
        cluster=cluster.name,
        branch=cluster.branch,
        fenced=is_fenced,
        branches=dict(Counter(row.state for row in branches)),
        gone={row.id: row.state for row in gone},
        instances=dict(
            Counter(_state(row, is_well=row.name not in bad_names) for row in instances)
        ),
        unmanaged_workers=_states_by_name(others),
        waiting=diagnosis.waiting,
        depth=diagnosis.depth,
        reserved=diagnosis.reserved,
        limited=None if limits is None else limited(limits),
        warnings=list(diagnosis.warnings),
        findings=list(findings),
        muted=list(diagnosis.muted),
        unknown=[] if diagnosis.is_whole else list(diagnosis.unknown),
        not_well=_NotWell({"instances": bad, "branches": lost}),
        alerts=list(alerts),
        not_heard=list(unheard),
        fleet_file=list(diagnosis.fleet_file),
        paused_tasks=[
            each
            for each in limits or ()
            if pause_text(each) and session.given.app in {None, each.app}
        ],
    )


def _diagnosis(session: CommandSession) -> DiagnosisInfo:
    """Return the diagnosis, which is empty if the branch does not run."""
    try:
        diagnosis = diagnose(session, None, session.given.app)
    except NotSupported:
        return DiagnosisInfo({})
    except Unavailable as exc:
        return DiagnosisInfo({"is_whole": False, "unknown": [exc.detail]})
    return diagnosis


def _states_by_name(workers: Sequence[UnmanagedWorkerInfo]) -> dict[str, str]:
    """Return the state of each worker. The further ones of a node name get a number."""
    counts: Counter[str] = Counter()
    states = {}
    for row in workers:
        counts[row.node] += 1
        name = row.node if counts[row.node] == 1 else f"{row.node} ({counts[row.node]})"
        states[name] = row.state
    return states


def _is_note(branch: BranchInfo) -> bool:
    return bool(branch.gone) and not branch.instances


def _seems_well(row: InstanceInfo) -> bool:
    if row.state == "stopped":
        return not row.is_enabled
    if row.state in _STARTING:
        return not row.restarts
    return row.state in {"running", "stopping"}


def _state(row: InstanceInfo, *, is_well: bool) -> str:
    is_restarting = is_well and row.state in _STARTING and row.restarts
    return "restarting" if is_restarting else row.state


def _branches_lines(session: CommandSession, cluster: _Status) -> Iterator[str]:
    counted = Counter(cluster.branches) - Counter(cluster.gone.values())
    yield f"branches   {_counted(session, counted)}"
    if cluster.gone:
        yield f"gone       {one_line(listed(list(cluster.gone)))} (no instance is left there)"


def _lines(session: CommandSession, cluster: _Status, diagnosis: DiagnosisInfo) -> Iterator[str]:
    if not cluster.instances and cluster.branches == {"alive": 1} and session.is_watch:
        yield _watched_line(session, cluster.unmanaged_workers)
    else:
        yield from _branches_lines(session, cluster)
        yield from _workers_lines(session, cluster)
    yield from _waiting_lines(cluster)
    yield from _warning_lines(session, cluster)
    if cluster.ok:
        yield from verdict_lines(session, diagnosis)
        yield from muted_lines(cluster.muted)
        return
    if findings := cluster.findings:
        yield ""
        yield from finding_lines(session, findings[:_FINDINGS_MAX])
    elif cluster.unknown:
        yield session.painted("Cyme cannot tell whether anything is stuck.", Paint.BUSY)
    if len(findings) > _FINDINGS_MAX:
        yield f"... and {len(findings) - _FINDINGS_MAX} more: 'cyme why' lists all."
    yield from muted_lines(cluster.muted)
    if cluster.not_heard:
        branches = ", ".join(cluster.not_heard)
        yield (
            f"The alerts and queues of these branches are not known: {branches}. Ask again in a "
            "moment."
        )
    elif cluster.unknown:
        yield f"Not known: {one_line('; '.join(cluster.unknown))}."
    not_well = cluster.not_well
    yield from _section(session, kinds.ALERTS.columns, cluster.alerts)
    yield from _section(session, kinds.BRANCHES.titled(*_OF_BRANCHES), not_well.branches)
    yield from _section(session, kinds.INSTANCES.titled(*_OF_INSTANCES), not_well.instances)
    if not_well.instances:
        session.info("'cyme describe instance NAME' shows what happened, and what to do.")


def _section(
    session: CommandSession, columns: Sequence[Column[InfoT]], rows: Sequence[InfoT]
) -> Iterator[str]:
    if rows:
        yield ""
        yield from table(session, columns, rows)


def _workers_lines(session: CommandSession, cluster: _Status) -> Iterator[str]:
    others = cluster.unmanaged_workers
    if cluster.instances or not others:
        yield f"instances  {_counted(session, cluster.instances)}"
    if others:
        yield _watched_line(session, others, ", not started by Cyme")


def _watched_line(session: CommandSession, workers: Mapping[str, str], remark: str = "") -> str:
    states = _counted(session, Counter(workers.values()))
    names = f": {one_line(listed(list(workers)))}" if workers else ""
    return f"workers    {states}{remark}{names}"


def _warning_lines(session: CommandSession, cluster: _Status) -> Iterator[str]:
    for warning in cluster.warnings:
        if warning not in (cluster.verdict or ""):
            yield f"warning    {session.painted(one_line(warning), Paint.BUSY)}"
    for note in cluster.fleet_file:
        yield f"file       {session.painted(one_line(note.text), Paint.BUSY)}"


def _waiting_lines(cluster: _Status) -> Iterator[str]:
    if cluster.waiting:
        where = f"{cluster.depth} in queues, {cluster.reserved} reserved by workers"
        yield f"tasks      {cluster.waiting} waiting ({where})"
    behind_pauses = sum(each.paused or 0 for each in cluster.paused_tasks)
    if cluster.limited and cluster.limited > behind_pauses:
        for_limits = cluster.limited - behind_pauses
        yield f"limits     {for_limits} waiting for a limit (see 'cyme get limits')"
    for each in cluster.paused_tasks:
        behind = "an unknown number" if each.paused is None else each.paused
        pause = one_line(f"{each.name} of {each.app} is {pause_text(each)}")
        yield f"paused     {pause}, with {behind} waiting"
        if each.warning:
            yield f"warning    {one_line(each.warning)}"


def _counted(session: CommandSession, states: Mapping[str, int]) -> str:
    if not states:
        return "none"
    return ", ".join(
        f"{count} {session.painted(one_line(state), state_paint(state))}"
        for state, count in sorted(states.items())
    )
