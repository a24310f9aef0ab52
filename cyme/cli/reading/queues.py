"""Reads queues and limits, with their figures."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from cyme.cli import kinds
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.reading.cluster import vitals
from cyme.cli.reading.lookup import rows_in, rows_in_apps
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.rows import LimitRow, QueueRow, infos
from cyme.cli.task_pauses import pause_text
from cyme.client.errors import ClientError
from cyme.client.replies.apps import LimitInfo
from cyme.client.replies.health import AlertInfo, ClusterVitalsInfo, QueueVitalsInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession


#: Figures of a queue that are older than this many seconds are shown with their age.
_FRESH_S = 2.0
#: An overview waits this many seconds for the figures of limits.
_LIMITS_S = 1.5
#: The figures of a queue that the cluster does not poll.
_UNPOLLED = {"trouble": "it is not watched; ask for it by name with 'cyme get queue'"}


def read_queues(session: CommandSession, row_filter: RowFilter) -> list[QueueRow]:
    rows = rows_in_apps(session, kinds.QUEUES, row_filter.names)
    if not row_filter.with_vitals:
        return rows
    figures = vitals(session)
    if row_filter.names:
        asked = [_queue_vitals(session, row.app, row.name, figures) for row in rows]
        figures = ClusterVitalsInfo({**figures, "queues": asked})
    # A queue is on several brokers while its app changes broker. Show the fullest one.
    queues = sorted(queues_in(figures), key=lambda each: each.waiting or 0)
    by_name = {(each.app, each.name): each for each in queues}
    rows = [QueueRow({**by_name.pop((row.app, row.name), _UNPOLLED), **row}) for row in rows]
    if not row_filter.names:
        # Applications also consume from queues that are not declared in Cyme.
        theirs = [row for (of, _), row in by_name.items() if of and session.app in {None, of}]
        rows = sorted([*rows, *theirs], key=lambda row: (row.app, row.name))
    limits = limits_at_hand(session) if rows else []
    rows = [QueueRow({**row, "limited": limited(limits, row.app, row.name)}) for row in rows]
    return _with_pauses(session, rows)


def read_listed_queues(session: CommandSession, names: Sequence[str]) -> list[QueueRow]:
    """Return queues by their names, also those of the list that no app has declared."""
    try:
        return read_queues(session, RowFilter(names=names, with_vitals=True))
    except CommandFailed as error:
        if error.exit_code is not Exit.NOT_FOUND:
            raise
        listed = read_queues(session, RowFilter(with_vitals=True))
        rows = [row for row in listed if row.name in names]
        if {row.name for row in rows} != set(names):
            raise
        return rows


def _with_pauses(session: CommandSession, rows: list[QueueRow]) -> list[QueueRow]:
    apps = rows_in(session.client.apps, ()) if rows else []
    paused = {(app.name, name) for app in apps for name in app.paused_queues}

    def marked(row: QueueRow) -> QueueRow:
        if "queue-paused" in (row.alerts or ()):
            return row
        trouble = "; ".join(filter(None, (f"{row.name} is paused", row.trouble)))
        return QueueRow({**row, "trouble": trouble})

    return [marked(row) if (row.app, row.name) in paused else row for row in rows]


def _queue_vitals(
    session: CommandSession, app: str, name: str, vitals: ClusterVitalsInfo
) -> QueueVitalsInfo:
    """Return a queue's figures. Request them separately if ``vitals`` has no depth for it."""
    rows = [row for row in vitals.queues if (row.app, row.name) == (app, name)]
    if rows and rows[0].depth is not None:
        return rows[0]
    try:
        stats = session.client.apps.of(app).queues.of(name).stats()
    except ClientError as exc:
        return rows[0] if rows else QueueVitalsInfo({"app": app, "name": name, "error": exc.detail})
    return stats


def queues_in(vitals: ClusterVitalsInfo) -> list[QueueRow]:
    """Return the queues in ``vitals``, each with ``trouble`` and ``alerts``.

    ``trouble`` describes a read error, incomplete or stale figures and the queue's alerts. It is
    empty for a healthy queue. ``alerts`` has the kinds of those alerts.
    """
    by_queue: dict[tuple[str | None, str], list[AlertInfo]] = {}
    for alert in vitals.alerts:
        if alert.kind.startswith("queue-") and alert.holds:
            by_queue.setdefault((alert.app, alert.subject), []).append(alert)

    def with_trouble(row: QueueVitalsInfo) -> QueueRow:
        alerts = by_queue.get((row.app, row.name), [])
        age_s = row.age_s or 0.0
        stale = f"its figures are {age_s:.0f} s old" if age_s > _FRESH_S else ""
        doubt = row.depth_doubt and f"its depth may be incomplete: {row.depth_doubt}"
        reasons = [row.error, doubt, stale, *(alert.reason for alert in alerts)]
        return QueueRow(
            {
                **row,
                "trouble": "; ".join(str(reason) for reason in reasons if reason),
                "alerts": [alert.kind for alert in alerts],
            }
        )

    return [with_trouble(row) for row in vitals.queues]


def read_limits(session: CommandSession, row_filter: RowFilter) -> list[LimitRow]:
    rows = rows_in_apps(session, kinds.LIMITS, row_filter.names)
    return [LimitRow({**row, "trouble": _trouble_of(row)}) for row in rows]


def _trouble_of(limit: LimitInfo) -> str:
    if pause := pause_text(limit):
        return f"the task is {pause}. {limit.warning}" if limit.warning else f"the task is {pause}"
    if limit.is_deleted:
        return "it is deleted; its waiting tasks run as workers become free"
    return limit.warning


def limits_of(session: CommandSession, app: str) -> list[LimitInfo]:
    """Return the limits of an app with their figures."""
    return infos(session.client.apps.of(app).limits.all())


def limits_at_hand(session: CommandSession) -> list[LimitInfo]:
    """Return the limits of all apps, without the figures of brokers that do not answer soon."""
    return infos(session.client.all_limits(wait_s=_LIMITS_S))


def limited(
    limits: Sequence[LimitInfo], app: str | None = None, queue: str | None = None
) -> int | None:
    """Return how many tasks wait for limits, of one app or queue if given; None if not known."""
    lines = [each.waiting_by_queue for each in limits if app in {None, each.app}]
    if None in lines:
        return None
    return sum(
        count
        for each in filter(None, lines)
        for name, count in each.items()
        if queue in {None, name}
    )
