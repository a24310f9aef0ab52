"""Reads instances, and workers of every origin."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from cyme.cli import unmanaged
from cyme.cli.last_queue import application_of
from cyme.cli.reading.cluster import vitals
from cyme.cli.reading.lookup import row_named, rows_in, rows_named
from cyme.cli.reading.row_filter import RowFilter
from cyme.cli.rows import ConsumerRow, WorkerRow
from cyme.client.errors import ClientError
from cyme.client.replies.health import InstanceVitalsInfo
from cyme.client.replies.workers import (
    AdoptionInfo,
    EarlierWorkerInfo,
    InstanceInfo,
    RunningWorkerInfo,
    UnmanagedWorkerInfo,
    WorkerGroupInfo,
)
from cyme.models.names import group_name

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession
    from cyme.client import Instances


def instance(session: CommandSession, name: str) -> InstanceInfo:
    """Return an instance. With ``-a``, look only in that app."""
    instances = instances_of(session, session.given.app)
    return row_named(name, instances.get, instances.all_names)


def instances_of(session: CommandSession, app: str | None) -> Instances:
    """Return the client's collection of the instances of an app, or of all apps."""
    return session.client.apps.of(app).instances if app else session.client.instances


def instances_app(session: CommandSession, row_filter: RowFilter) -> str | None:
    """Return the app whose instances are selected, or None for all apps."""
    return session.given.app if row_filter.names else session.app


def read_instances(session: CommandSession, row_filter: RowFilter) -> list[InstanceInfo]:
    app = instances_app(session, row_filter)
    rows = rows_in(instances_of(session, app), row_filter.names)
    if row_filter.queue is None:
        return rows
    return [row for row, queues in _with_queues(session, rows) if row_filter.queue in queues]


def _with_queues(
    session: CommandSession, instances: Sequence[InstanceInfo]
) -> list[tuple[InstanceInfo, Sequence[str]]]:
    """Pair each instance with its queues, or with those of its application if it names none."""
    consumed: Mapping[str, Sequence[str]] = {}
    if any(application_of(row) and not row.queues for row in instances):
        consumed = session.client.consumed_queues()
    return [(row, row.queues or consumed.get(row.name, ())) for row in instances]


def read_consumers(session: CommandSession, row_filter: RowFilter) -> list[ConsumerRow]:
    on_any_queue = read_instances(session, row_filter._replace(queue=None))
    instances = [row for row in on_any_queue if row_filter.fits(row)]
    return [
        ConsumerRow({"app": row.app, "branch": row.branch, "state": row.state, "labels": row.labels,
                     "instance": row.name, "queue": queue})
        for row, queues in _with_queues(session, instances)
        for queue in queues
        if row_filter.queue in {None, queue}
    ]  # fmt: skip


def read_workers(session: CommandSession, row_filter: RowFilter) -> list[WorkerRow]:
    """Return the instances with their workers, and then the workers without an instance."""
    workers = _running_workers(session)
    rows = _instance_rows(session, {each.instance: each for each in workers if each.instance})
    rows += [
        _worker_row(each)
        for each in workers
        if not each.instance and (session.app is None or unmanaged.is_of(session.app, each))
    ]
    if row_filter.names:
        rows = rows_named(rows, lambda it: it.name, row_filter.names, "There is no worker")
    return [row for row in rows if row_filter.fits(row) and row_filter.queue in {None, *row.queues}]


def _running_workers(session: CommandSession) -> list[RunningWorkerInfo]:
    return [each for each in session.client.workers() if each.state != "gone" or each.unfinished]


def _worker_row(worker: RunningWorkerInfo) -> WorkerRow:
    app = worker.app or worker.announced_app or ",".join(worker.apps)
    reason = " ".join(worker.problems)
    state = "stopping" if worker.unfinished else worker.state
    return WorkerRow({**worker, "name": worker.node, "app": app, "state": state, "reason": reason})


def _instance_rows(
    session: CommandSession, workers: Mapping[str, RunningWorkerInfo]
) -> list[WorkerRow]:
    """Return a row for each instance, also if it has no worker. Its own state says more."""
    instances = _with_queues(session, read_instances(session, RowFilter()))
    usage: Mapping[str, InstanceVitalsInfo] = {}
    if instances:
        with suppress(ClientError):
            usage = vitals(session).instances
    rows = []
    for instance, queues in instances:
        used = usage.get(instance.name, InstanceVitalsInfo({}))
        fields = {**workers.get(instance.name, {}), **instance}
        fields |= {"slots": used.slots, "busy": used.busy, "uptime_s": used.uptime_s}
        fields |= {"queues": queues, "group": group_name(queues)}
        fields["pid"] = next(iter(instance.pids), None)
        rows.append(WorkerRow(fields))
    return rows


def read_groups(session: CommandSession, row_filter: RowFilter) -> list[WorkerGroupInfo]:
    rows = session.client.groups(app=session.app)
    return rows_named(rows, lambda it: it.name, row_filter.names, "There is no group")


def read_earlier_workers(session: CommandSession, row_filter: RowFilter) -> list[EarlierWorkerInfo]:
    rows = session.client.earlier_workers(app=session.given.app)
    return [row for row in rows if not row_filter.names or row.instance in row_filter.names]


def read_unmanaged_workers(
    session: CommandSession, row_filter: RowFilter
) -> list[UnmanagedWorkerInfo]:
    rows = session.client.unmanaged_workers()
    if row_filter.names:
        return rows_named(
            rows, lambda it: it.node, row_filter.names, "There is no unmanaged worker"
        )
    app = session.given.app
    return [row for row in rows if app is None or unmanaged.is_of(app, row)]


def read_adoptions(session: CommandSession, row_filter: RowFilter) -> list[AdoptionInfo]:
    rows = session.client.adoptions.all()
    named = [row for row in rows if not row_filter.names or row.node in row_filter.names]
    app = session.app
    return [row for row in named if app in (None, row.app)]
