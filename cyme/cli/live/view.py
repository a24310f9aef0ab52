"""The content of ``cyme top``: takes a snapshot of the cluster and renders it as lines."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cyme.cli.cells import queue_rate
from cyme.cli.reading.queues import limited, limits_at_hand, queues_in
from cyme.cli.reading.workers import instances_of
from cyme.cli.rows import QueueRow, infos
from cyme.cli.text import figures
from cyme.cli.text.clean import cut, one_line
from cyme.cli.text.columns import column, number, sorted_by, state
from cyme.cli.text.paint import Paint, painted
from cyme.cli.text.tables import Column, Table
from cyme.client.errors import NotFound
from cyme.client.info import InfoT
from cyme.client.replies.cluster import BranchInfo
from cyme.client.replies.health import (
    AlertInfo,
    ClusterVitalsInfo,
    InstanceVitalsInfo,
    TaskTotalsInfo,
)
from cyme.client.replies.workers import InstanceInfo

if TYPE_CHECKING:
    from cyme.cli.session import CommandSession

#: Branches and queues each get this many rows on a short screen, and more on a tall one.
_SECTION_ROWS_MIN = 3
_SECTION_PART = 5
_ALERTS_MAX = 2
_WIDE_COLUMNS = 110
#: States whose reason is shown.
_LAME = frozenset({"unknown", "unresponsive", "backoff", "disabled"})


class MeasuredBranch(BranchInfo):
    memory_bytes: int | None


class MeasuredInstance(InstanceInfo, InstanceVitalsInfo):
    pass


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The cluster's rows and their measurements at one moment."""

    cluster: str
    branch: str  # the branch that answered
    branches: Sequence[MeasuredBranch]
    instances: Sequence[MeasuredInstance]
    queues: Sequence[QueueRow]
    tasks: TaskTotalsInfo | None = None  # rates and totals
    alerts: Sequence[AlertInfo] = ()
    at: float = 0.0  # Unix time
    is_lone_watch: bool = False  # then it has no branches or instances to show


def poll(session: CommandSession) -> Snapshot:
    """Fetch a snapshot of the cluster."""
    app = session.app
    cluster = session.client.cluster()
    instances = infos(instances_of(session, app).all())
    branches = infos(session.client.all_branches())
    try:
        vitals = session.client.vitals()
    except NotFound:
        vitals = ClusterVitalsInfo({})
    used = vitals.instances
    loads = vitals.branches
    queues = [row for row in queues_in(vitals) if not app or row.app == app]
    if queues and (limits := limits_at_hand(session)):
        queues = [
            QueueRow({**row, "limited": limited(limits, row.app, row.name)}) for row in queues
        ]
    return Snapshot(
        cluster=cluster.name,
        branch=cluster.branch,
        branches=[MeasuredBranch({**row, **loads.get(row.id, {})}) for row in branches],
        instances=[MeasuredInstance({**row, **used.get(row.name, {})}) for row in instances],
        queues=queues,
        tasks=vitals.tasks,
        alerts=vitals.alerts,
        at=time.time(),
        is_lone_watch=not instances and len(branches) == 1 and session.is_watch,
    )


#: For each sort order of instances: its key, its field, and whether it is descending.
SORTS: Mapping[str, tuple[str, Callable[[MeasuredInstance], object], bool]] = {
    "cpu": ("c", lambda it: it.cpu, True),
    "memory": ("m", lambda it: it.memory_bytes, True),
    "name": ("n", lambda it: it.name, False),
    "state": ("s", lambda it: it.state, False),
    "branch": ("b", lambda it: it.branch, False),
    "restarts": ("r", lambda it: it.restarts, True),
    "slots": ("u", lambda it: it.busy, True),
}

_KEYS = "q end   space pause   up, down, PgUp, PgDn scroll"
HELP = (
    f"{_KEYS}   i turn the order",
    "sort by   " + "   ".join(f"{key} {name}" for name, (key, _, _) in SORTS.items()),
)


@dataclass(slots=True)
class View:
    """The user's display settings."""

    sort: str = "cpu"
    reverse: bool = False
    skip: int = 0  # the scroll offset, in instances
    is_paused: bool = False
    shows_help: bool = False
    trouble: str = ""  # why there are no new figures


def _slots(row: InstanceVitalsInfo) -> str:
    busy = row.busy
    return "" if row.slots is None else f"{'?' if busy is None else busy}/{row.slots}"


def _backlog(queue: QueueRow) -> int:
    return (queue.waiting or 0) + (queue.limited or 0)


_BRANCHES: Sequence[Column[MeasuredBranch]] = (
    column("BRANCH", lambda it: it.id, flexible=True),
    state(lambda it: it.state),
    number("INST", lambda it: it.instances),
    number("LOAD", lambda it: it.load, write=lambda load: f"{load:.2f}"),
    number("MEM", lambda it: it.memory_bytes, figures.size),
    number("LAG", lambda it: it.hub_lag_s, figures.seconds),
    column("URL", lambda it: it.url, flexible=True),
    column("VERSION", lambda it: it.version, wide=True),
)
_INSTANCES: Sequence[Column[MeasuredInstance]] = (
    column("INSTANCE", lambda it: it.name, flexible=True),
    column("APP", lambda it: it.app, flexible=True),
    state(lambda it: it.state),
    column("BRANCH", lambda it: it.branch, flexible=True),
    number("CPU%", lambda it: it.cpu, lambda cores: f"{cores * 100:.0f}"),
    number("RSS", lambda it: it.memory_bytes, figures.size),
    Column("SLOTS", _slots, right=True),
    number("UP", lambda it: it.uptime_s, figures.age),
    number("RST", lambda it: it.restarts),
    column("QUEUES", lambda it: it.queues, flexible=True, wide=True),
    column("REASON", lambda it: it.reason, flexible=True, wide=True),
)
_QUEUES: Sequence[Column[QueueRow]] = (
    column("QUEUE", lambda it: it.name, flexible=True),
    column("APP", lambda it: it.app, flexible=True),
    number("WAITING", lambda it: it.waiting),
    number("LIMITED", lambda it: it.limited),
    number("CONS", lambda it: it.consumers),
    number("OLDEST", lambda it: it.oldest_s, figures.age),
    queue_rate(0, "IN/S"),
    queue_rate(1, "OUT/S"),
    column("TROUBLE", lambda it: it.trouble, flexible=True),
)


def view_lines(
    shown: Snapshot, view: View, width: int | None, height: int | None, *, colour: bool
) -> list[str]:
    """Return the lines of the screen; without a width or a height nothing is cut."""
    page = _Page(width, colour)
    lines = page.head(shown, view)
    branches = sorted(shown.branches, key=lambda row: row.id)
    queues = sorted(shown.queues, key=lambda row: -_backlog(row))
    rows_max = None if height is None else max(_SECTION_ROWS_MIN, height // _SECTION_PART)
    is_used = {
        "LIMITED": any(row.limited for row in queues),
        "TROUBLE": any(row.trouble for row in queues),
    }
    of_queues = [each for each in _QUEUES if is_used.get(each.title, True)]
    if shown.is_lone_watch:
        return (lines + page.section(of_queues, queues, height and height - len(lines) - 2))[
            :height
        ]
    upper = page.section(_BRANCHES, branches, rows_max) + page.section(of_queues, queues, rows_max)
    left = None if height is None else max(2, height - len(lines) - len(upper) - 3)
    _, member, descending = SORTS[view.sort]
    in_order = shown.instances[:: -1 if view.reverse else 1]  # reverse ties too
    instances = sorted_by(member, in_order, reverse=descending is not view.reverse)
    view.skip = max(0, min(view.skip, len(instances) - (left or len(instances))))
    lines += upper + page.section(_INSTANCES, instances, left, skip=view.skip, sort=view.sort)
    return lines[:height] if height is not None else lines


class _Page:
    """Renders lines for a terminal's width, or without a limit."""

    def __init__(self, width: int | None, colour: bool) -> None:
        self._width = width
        self._colour = colour
        self._is_wide = width is None or width >= _WIDE_COLUMNS

    def head(self, shown: Snapshot, view: View) -> list[str]:
        branches = Counter(row.state for row in shown.branches)
        instances = Counter(row.state for row in shown.instances)
        at = time.strftime("%H:%M:%S", time.localtime(shown.at))
        tasks = shown.tasks
        rates = (
            f"tasks {figures.rate(tasks.rate)}/s, failed {figures.rate(tasks.failure_rate)}/s; "
            if tasks
            else ""
        )
        note = "PAUSED" if view.is_paused else view.trouble
        source = "watch" if shown.is_lone_watch else f"{shown.cluster} by {shown.branch}"
        first = f"cyme {source}  {at}  {one_line(note)}".rstrip()
        second = f"{rates}branches {_counted(branches)}; instances {_counted(instances)}"
        if shown.is_lone_watch:
            second = rates.removesuffix("; ")
        lines = [self._line(first, Paint.BUSY if note else Paint.BOLD), self._line(second)]
        if view.shows_help:
            lines += map(self._line, [_KEYS] if shown.is_lone_watch else HELP)
        troubles = [
            *_first([_alert_text(alert) for alert in shown.alerts], "cyme get alerts"),
            *([] if self._is_wide else _first(_lame(shown), "cyme status")),
        ]
        return lines + [self._line(f"! {one_line(text)}", Paint.BAD) for text in troubles]

    def section(
        self,
        columns: Sequence[Column[InfoT]],
        rows: Sequence[InfoT],
        rows_max: int | None,
        *,
        skip: int = 0,
        sort: str = "",
    ) -> list[str]:
        if not rows:
            return ["", self._line(f"no {columns[0].title.lower()}", Paint.FAINT)]
        seen = rows[skip : skip + rows_max] if rows_max is not None else rows
        used = [column for column in columns if self._is_wide or not column.wide]
        position = ""
        if len(seen) < len(rows):
            by = f" by {sort}" if sort else ""
            position = f"{skip + 1}-{skip + len(seen)} of {len(rows)}{by}"
        table = Table(used, width=self._width, colour=self._colour).lines(seen)
        return [self._line(position, Paint.FAINT), *table]

    def _line(self, text: str, paint: Paint | None = None) -> str:
        fitting = text if self._width is None else cut(text, self._width)
        return painted(fitting, paint, colour=self._colour)


def _alert_text(alert: AlertInfo) -> str:
    kind = alert.kind
    subject = alert.subject
    reason = alert.reason
    kind = f"(muted) {kind}" if alert.is_muted else kind
    return f"{kind}: {reason}" if subject in reason else f"{kind} {subject}: {reason}"


def _lame(shown: Snapshot) -> list[str]:
    """Return the reasons of troubled instances without an alert. A narrow table omits them."""
    alerted = {alert.subject for alert in shown.alerts}
    return [
        f"{row.name} is {row.state}: {row.reason}"
        for row in sorted(shown.instances, key=lambda row: row.name)
        if row.state in _LAME and row.name not in alerted
    ]


def _first(texts: Sequence[str], command: str) -> list[str]:
    """Return the first few texts, and a line with the command that shows the rest."""
    more = len(texts) - _ALERTS_MAX
    return [*texts[:_ALERTS_MAX], *([f"and {more} more: {command}"] if more > 0 else [])]


def _counted(states: Mapping[str, int]) -> str:
    return ", ".join(f"{count} {state}" for state, count in sorted(states.items())) or "0"
