"""Reads the objects of each kind from a branch, as rows.

Each kind has a *reader* in a module of this package, and ``rows_of`` chooses it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cyme.cli import kinds
from cyme.cli.exits import CommandFailed, Exit
from cyme.cli.kinds import ResourceKind
from cyme.cli.reading.apps import read_apps, read_policies, read_releases, read_schedules
from cyme.cli.reading.cluster import (
    read_alert_targets,
    read_alerts,
    read_branches,
    read_contexts,
    read_events,
    read_mutes,
    read_tokens,
)
from cyme.cli.reading.history import read_audit
from cyme.cli.reading.queues import read_limits, read_listed_queues, read_queues
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.reading.tasks import read_failures, read_periodic_tasks, read_tasks, read_workflows
from cyme.cli.reading.workers import (
    read_adoptions,
    read_consumers,
    read_earlier_workers,
    read_groups,
    read_instances,
    read_unmanaged_workers,
    read_workers,
)
from cyme.client.info import InfoT, TypedInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

#: Kinds whose readers do not look up the name that ``-o name`` prints.
_WITH_OTHER_NAMES = frozenset({kinds.CONSUMERS, kinds.EVENTS, kinds.MUTES, kinds.AUDIT})
#: An id is looked for among this many of the latest events or entries.
_SEARCHED_MAX = 1000


def rows_of(
    session: CommandSession, kind: ResourceKind[InfoT], row_filter: RowFilter
) -> list[InfoT]:
    """Return the objects that match the filter. Fail if a named object does not exist."""
    rows: list[InfoT] = _READERS[kind](session, row_filter)
    is_filtered_here = kind in {kinds.APPS, kinds.INSTANCES, kinds.BRANCHES}
    return [row for row in rows if row_filter.fits(row)] if is_filtered_here else rows


def row_of(session: CommandSession, kind: ResourceKind[InfoT], name: str) -> InfoT:
    return rows_of(session, kind, RowFilter(names=[name], limit=1))[0]


def rows_to_describe(
    session: CommandSession, kind: ResourceKind[Any], names: Sequence[str]
) -> list[TypedInfo]:
    """Return the objects of names that ``cyme get`` takes, or prints with ``-o name``."""
    rows = []
    if kind in _WITH_OTHER_NAMES:
        latest = rows_of(session, kind, RowFilter(limit=_SEARCHED_MAX))
        rows = [row for row in latest if str(row[kind.key]) in names]
    elif kind is kinds.QUEUES:
        rows = read_listed_queues(session, names)
    if not rows and kind is not kinds.AUDIT:
        rows = rows_of(session, kind, RowFilter(names=names, with_vitals=True))
    if not rows:
        raise CommandFailed(
            f"Found no {kind.singular} {names[0]!r}. 'cyme get {kind.plural} -o name' lists them.",
            Exit.NOT_FOUND,
        )
    return rows


_READERS: Mapping[ResourceKind[Any], Callable[[CommandSession, RowFilter], list[Any]]] = {
    kinds.AUDIT: lambda session, row_filter: read_audit(session, row_filter)[0],
    kinds.APPS: read_apps,
    kinds.INSTANCES: read_instances,
    kinds.QUEUES: read_queues,
    kinds.SCHEDULES: read_schedules,
    kinds.LIMITS: read_limits,
    kinds.CONSUMERS: read_consumers,
    kinds.BRANCHES: read_branches,
    kinds.TASKS: read_tasks,
    kinds.FAILURES: read_failures,
    kinds.PERIODIC_TASKS: read_periodic_tasks,
    kinds.WORKFLOWS: read_workflows,
    kinds.EVENTS: read_events,
    kinds.TOKENS: read_tokens,
    kinds.ALERTS: read_alerts,
    kinds.ALERT_TARGETS: read_alert_targets,
    kinds.CONTEXTS: read_contexts,
    kinds.POLICIES: read_policies,
    kinds.MUTES: read_mutes,
    kinds.EARLIER_WORKERS: read_earlier_workers,
    kinds.RELEASES: read_releases,
    kinds.ADOPTIONS: read_adoptions,
    kinds.GROUPS: read_groups,
    kinds.WORKERS: read_workers,
    kinds.UNMANAGED_WORKERS: read_unmanaged_workers,
}
