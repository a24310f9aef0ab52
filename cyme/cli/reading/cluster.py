"""Reads what belongs to the whole cluster: its figures, branches, events, tokens and alerts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cyme.base.text.words import listed
from cyme.cli.reading.lookup import row_named, rows_named
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.rows import ContextRow, TokenRow, infos
from cyme.client.contexts import read_config
from cyme.client.replies.cluster import BranchInfo, EventInfo
from cyme.client.replies.health import AlertInfo, AlertTargetInfo, ClusterVitalsInfo, MuteInfo
from cyme.values import asdict

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

#: A branch returns at most this many past events.
EVENTS_MAX = 1000


def vitals(session: CommandSession) -> ClusterVitalsInfo:
    """Return the cluster's figures: instances, queues, tasks, branches and alerts."""
    return session.client.vitals()


def here(session: CommandSession) -> str:
    """Return the id of the connected branch."""
    return session.client.cluster().branch


def read_branches(session: CommandSession, row_filter: RowFilter) -> list[BranchInfo]:
    client = session.client
    if row_filter.names:
        return [
            row_named(name, client.branch, lambda: client.branches) for name in row_filter.names
        ]
    rows = infos(client.all_branches())
    if not row_filter.with_vitals:
        return rows
    loads = vitals(session).branches
    return [BranchInfo({**row, **loads.get(row.id, {})}) for row in rows]


def read_events(session: CommandSession, row_filter: RowFilter) -> list[EventInfo]:
    return session.client.event_infos(
        app=session.given.app,
        limit=row_filter.limit,
        instance=",".join(row_filter.names) or None,
        branch=row_filter.branch,
    )


def read_tokens(session: CommandSession, row_filter: RowFilter) -> list[TokenRow]:
    access = session.client.cluster_tokens.access()
    if branch := row_filter.branch:
        session.client.tokens(branch).infos()  # it reports a branch that is unknown or away
    elif access.missing:
        session.info(f"The own tokens of {listed(access.missing)} are not listed: no answer.")
    app = session.given.app
    rows = [
        TokenRow({**row, "scope": "branch" if row.branch else "app" if row.app else "cluster"})
        for row in access.tokens
        if (not branch or row.branch in {None, branch}) and app in {None, row.app}
    ]
    return rows_named(rows, lambda it: it.name, row_filter.names, "There is no token named")


def alerts_in(session: CommandSession, report: ClusterVitalsInfo) -> list[AlertInfo]:
    """Return the alerts of the cluster's figures. With ``-a``, leave out those of other apps."""
    app = session.given.app
    return [row for row in report.alerts if not app or row.app in {None, "", app}]


def read_alerts(session: CommandSession, row_filter: RowFilter) -> list[AlertInfo]:
    rows = alerts_in(session, vitals(session))
    return [row for row in rows if not row_filter.names or row.subject in row_filter.names]


def read_mutes(session: CommandSession, row_filter: RowFilter) -> list[MuteInfo]:
    rows = session.client.mutes.all()
    named = [row for row in rows if not row_filter.names or row.cause in row_filter.names]
    app = session.given.app
    return [row for row in named if not row.app or app in {None, row.app}]


def read_alert_targets(session: CommandSession, row_filter: RowFilter) -> list[AlertTargetInfo]:
    rows = session.client.alert_targets.all()
    return rows_named(rows, lambda it: it.name, row_filter.names, "There is no alert target named")


def read_contexts(_session: CommandSession, row_filter: RowFilter) -> list[ContextRow]:
    config = read_config()
    rows = [
        ContextRow(
            {
                "name": name,
                **asdict(each),
                "urls": list(each.urls),
                "token": bool(each.token),
                "current": name == config.current,
            }
        )
        for name, each in sorted(config.contexts.items())
    ]
    return rows_named(rows, lambda it: it.name, row_filter.names, "There is no context named")
