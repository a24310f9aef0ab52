"""Reads apps, and their schedules and releases."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from cyme.cli import kinds
from cyme.cli.reading.lookup import rows_in, rows_in_apps, rows_named
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.rows import PolicyRow, infos
from cyme.cli.scaler import scaled_apps
from cyme.cli.scaling import pause_text
from cyme.cli.text.figures import clock_time, parsed, seconds
from cyme.cli.text.paint import Paint, state_paint
from cyme.client.replies.apps import ScalingInfo, ScheduleInfo
from cyme.client.replies.releases import ReleaseInfo
from cyme.client.replies.workers import AppInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


#: A schedule's run is late if no worker has received it after this many seconds.
RUN_LATE_AFTER_S = 60.0


def read_apps(session: CommandSession, row_filter: RowFilter) -> list[AppInfo]:
    return rows_in(session.client.apps, row_filter.names)


def read_schedules(session: CommandSession, row_filter: RowFilter) -> list[ScheduleInfo]:
    rows = rows_in_apps(session, kinds.SCHEDULES, row_filter.names)
    return [ScheduleInfo({**row, "trouble": row.trouble or _trouble_of(row)}) for row in rows]


def _trouble_of(schedule: ScheduleInfo) -> str:
    """Return the problem with a schedule's last run, or an empty string."""
    if not schedule.last_runs:
        return ""
    run = schedule.last_runs[0]
    if state_paint(run.state or "") is Paint.BAD:
        return str(run.exception or f"its last run is {run.state}")
    if run.delay_s and run.delay_s > RUN_LATE_AFTER_S:
        return f"a worker received it {seconds(run.delay_s)} late"
    due = parsed(run.due) or datetime.now(UTC)
    if run.state == "PENDING" and (datetime.now(UTC) - due).total_seconds() > RUN_LATE_AFTER_S:
        return f"no worker has received its run of {clock_time(run.due)}"
    return ""


def read_releases(session: CommandSession, row_filter: RowFilter) -> list[ReleaseInfo]:
    """Return releases by their numbers; any other name is that of an app."""
    rows: list[ReleaseInfo] = []
    for name in row_filter.names:
        if name.isdecimal():
            app = session.need_app()
            rows.append(session.client.apps.of(app).releases.get(int(name)).info)
        else:
            rows += infos(session.client.apps.of(name).releases.all())
    if not row_filter.names:
        client = session.client
        only = session.app
        rows = infos(client.apps.of(only).releases.all() if only else client.all_releases())
    return [row for row in rows if row_filter.fits(row)][: row_filter.limit]


def read_policies(session: CommandSession, row_filter: RowFilter) -> list[PolicyRow]:
    """Return the scaling policies. That of a group is named ``APP:QUEUES``."""
    app = session.given.app if row_filter.names else session.app
    rows = [
        PolicyRow({"name": _policy_name(each), **each, "note": pause_text(policies)})
        for policies in scaled_apps(session, app).values()
        for each in policies
    ]
    return rows_named(
        rows, lambda it: it.name, row_filter.names, "There is no scaling policy named"
    )


def _policy_name(policy: ScalingInfo) -> str:
    group = f":{','.join(policy.queues)}" if policy.queues else ""
    return f"{policy.app}{group}"
