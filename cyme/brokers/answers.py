"""Parses workers' replies to Celery's commands. Missing fields count as unknown."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from math import inf
from typing import Any, NamedTuple

import msgspec
from msgspec import structs

from cyme.brokers.interfaces import Control
from cyme.brokers.moments import moment_of
from cyme.brokers.priorities import Layout, layout_in
from cyme.models.celery_versions import VERSION_CHARS_MAX
from cyme.models.inspection import (
    TASKS_MAX,
    HeldTask,
    Holding,
    OutboxReport,
    OwnCount,
    WorkerAnswer,
)
from cyme.models.running_workers import Announcement, release_name
from cyme.worker_protocol.additions import (
    ANNOUNCEMENT_KEY,
    BROKER_FAULTS_KEY,
    DISABLED_KEY,
    HANDED_KEY,
    KEEPS_KEY,
    MISSING_KEY,
    WORKER_DIRECT,
)
from cyme.worker_protocol.commands import PAUSED_KEY, REQUESTED_LIMITS_KEY, ROUTE_KEY, UNLISTED_KEY
from cyme.worker_protocol.handles import HIDES_KEY
from cyme.worker_protocol.outbox import OUTBOX_KEY

#: The questions, with their arguments. ``safe`` leaves out the arguments of tasks, but a plain
#: worker obeys it only for ``active``.
QUESTIONS: Mapping[str, Mapping[str, object]] = {
    "active_queues": {},
    "registered": {"taskinfoitems": ["rate_limit", "send_events", "acks_late"]},
    "active": {"safe": True},
    "stats": {},
    "reserved": {"safe": True},
    "scheduled": {"safe": True},
}

#: The replies to these have the application's own values, which a plain worker may fail to encode.
#: It then sends no reply, and drops the commands that it has not read yet. So they are asked last.
FRAGILE = frozenset({"stats", "reserved", "scheduled"})

#: ``registered`` lists a task as ``name [rate_limit=10/m send_events=True acks_late=False]``.
_REGISTERED = re.compile(
    r"(?P<name>.+?)"
    r"(?: \[(?:rate_limit=(?P<limit>[^\]]+?))? ?(?:send_events=(?P<events>[^\]]*?))?"
    r" ?(?:acks_late=(?P<late>[^\]]*))?\])?\Z"
)
_FALSE = frozenset({"False", "0"})

#: The error in the report of an outbox is cut to this length.
_ERROR_CHARS_MAX = 300

#: A UUID, with or without its dashes.
_MADE_UP = re.compile(r"[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}")


class Registered(NamedTuple):
    """The tasks of a worker, by their names.

    Attributes:
        limits: The rate limits of those that have one.
        silent: Those that send no events.
        acks_late: Whether each is acknowledged only at its end, if the worker reports that.
    """

    names: tuple[str, ...]
    limits: Mapping[str, str]
    silent: frozenset[str]
    acks_late: Mapping[str, bool]


class TaskList(NamedTuple):
    """The first ``TASKS_MAX`` tasks in an answer, and the number of all."""

    tasks: Sequence[HeldTask] = ()
    total: int = 0


def answer_of(replies: Mapping[str, object]) -> WorkerAnswer:
    """Return a worker's answer from its replies, which are keyed by command."""
    lists = {each: task_list(replies.get(each), each) for each in Holding}
    active, reserved, scheduled = (each or TaskList() for each in lists.values())
    registered = registered_in(replies.get("registered"))
    stats = replies.get("stats")
    return WorkerAnswer(
        queues=queue_names(replies.get("active_queues")),
        tasks=(*active.tasks, *reserved.tasks, *scheduled.tasks)[:TASKS_MAX],
        reserved=reserved.total,
        scheduled=scheduled.total,
        slots=number_in(stats, "autoscaler", "max") or slots(stats),
        prefetch=number_in(stats, "prefetch_count") or None,
        registered=registered.names if registered else (),
        rate_limits=registered.limits if registered else {},
        visibility_timeout_s=number_in(stats, "broker", "transport_options", "visibility_timeout"),
        hides_messages_s=number_in(stats, HIDES_KEY) or None,
        missing_additions=missing_additions(stats),
        broker_faults=broker_faults(stats),
        keeps_messages=isinstance(stats, Mapping) and stats.get(KEEPS_KEY) is True,
        disabled_additions=_disabled_additions(stats),
        own_count=own_count(stats, registered),
        eventless=_eventless(stats, registered),
        missing=frozenset(each for each in Holding if lists[each] is None),
    )


def _eventless(stats: object, registered: Registered | None) -> dict[str, int]:
    silent = registered.silent if registered else ()
    begun = {name: count for name, count in tasks_begun(stats).items() if name in silent}
    return begun | _counts(stats, HANDED_KEY)


def queue_names(reply: object) -> tuple[str, ...]:
    """Return the names and aliases in an answer to ``active_queues``; an error has none.

    A name that the worker made up, as for its end of a broadcast, is left out for its alias.
    """
    names: list[str] = []
    for each in _maps(reply):
        name = str(each.get("name") or "")
        alias = str(each.get("alias") or "")
        names += [alias] if alias and _MADE_UP.search(name) else [name, alias]
    return tuple(dict.fromkeys(filter(None, names)))


def route_in(reply: object) -> str:
    """Return the route for polls that an answer to ``active_queues`` names; empty if none."""
    return next((str(each[ROUTE_KEY]) for each in _maps(reply) if ROUTE_KEY in each), "")


def lasting_queue_names(reply: object) -> tuple[str, ...]:
    """Return the queues in an answer to ``active_queues`` that do not end with their worker."""
    own = ("auto_delete", "exclusive")  # as the queue of a broadcast is
    names = (str(each.get("name") or "") for each in _maps(reply) if not any(map(each.get, own)))
    return tuple(name for name in names if name and not name.endswith(WORKER_DIRECT))


def paused_queue_names(reply: object) -> tuple[str, ...]:
    """Return the queues in an answer to ``active_queues`` that the worker has paused."""
    return tuple(str(each.get("name")) for each in _maps(reply) if each.get(PAUSED_KEY))


def fanout_queue_names(reply: object) -> tuple[str, ...]:
    """Return the queues in an answer to ``active_queues`` that have a fanout exchange."""
    names = []
    for each in _maps(reply):
        match each:
            case {"name": str(name), "exchange": {"type": "fanout"}}:
                names.append(name)
    return tuple(names)


def limits(stats: object) -> tuple[int, int] | None:
    """Return the (minimum, maximum) in an answer to ``stats``, None if it has no autoscaler."""
    if not isinstance(stats, Mapping):
        return None
    match stats.get(REQUESTED_LIMITS_KEY) or stats.get("autoscaler"):
        case {"min": int(minimum), "max": int(maximum)}:
            return minimum, maximum
    return None


def announcement(stats: object) -> Announcement:
    match stats.get(ANNOUNCEMENT_KEY) if isinstance(stats, Mapping) else None:
        case {"app": str(app), "release": str(release), "additions": list(names), **later}:
            return Announcement(
                app=app,
                release=release_name(release),
                additions=frozenset(map(str, names)),
                celery=str(later.get("celery", ""))[:VERSION_CHARS_MAX],
                group=release_name(str(later.get("group", ""))),
                pauses_tasks=later.get("pauses_tasks") is True,
                identity=release_name(str(later.get("identity", ""))),
            )
    return Announcement()


def missing_additions(stats: object) -> dict[str, str]:
    """Return the additions that a worker lacks, with the reasons, from its answer to ``stats``."""
    return _by_addition(stats, MISSING_KEY)


def broker_faults(stats: object) -> dict[str, str]:
    """Return the additions that fail at the broker, each with the permission that it lacks."""
    return _by_addition(stats, BROKER_FAULTS_KEY)


def _by_addition(stats: object, key: str) -> dict[str, str]:
    reasons = stats.get(key) if isinstance(stats, Mapping) else None
    pairs = reasons.items() if isinstance(reasons, Mapping) else ()
    return {str(name): str(reason) for name, reason in pairs}


def _disabled_additions(stats: object) -> tuple[str, ...]:
    named = stats.get(DISABLED_KEY) if isinstance(stats, Mapping) else None
    if not isinstance(named, list):
        return ()
    return tuple(name for name in missing_additions(stats) if name in named)


def slots(stats: object) -> int | None:
    """Return the present size of the pool in an answer to ``stats``; None if it has none."""
    match stats:
        # A pool of processes keeps the ``max-concurrency`` of its start when it grows or shrinks.
        case {"pool": {"processes": [_, *others]}}:
            return 1 + len(others)
    return number_in(stats, "pool", "max-concurrency") or None


def layout(stats: object) -> Layout | None:
    """Return how a worker names the lists of Redis, from its answer to ``stats``."""
    match stats:
        case {"broker": {"transport_options": options}}:
            return layout_in(options)
    return None


def pool_name(stats: object) -> str:
    """Return the module of the pool in an answer to ``stats``, such as ``solo``; else empty."""
    match stats:
        case {"pool": {"implementation": str(path)}}:
            return path.partition(":")[0].rpartition(".")[2]
    return ""


def tasks_begun(stats: object) -> dict[str, int]:
    """Return how many tasks of each name a worker has begun, from its answer to ``stats``."""
    return _counts(stats, "total")


def _counts(stats: object, key: str) -> dict[str, int]:
    total = stats.get(key) if isinstance(stats, Mapping) else None
    pairs = total.items() if isinstance(total, Mapping) else ()
    return {name: count for name, count in pairs if isinstance(count, int)}


def own_count(stats: object, registered: Registered | None) -> OwnCount | None:
    """Return a worker's count of started tasks; None unless its answers have all that it needs."""
    match stats:
        case {"total": {}, "pid": int(pid), "clock": str(clock), "uptime": int(uptime_s)} if (
            registered
        ):
            silent = registered.silent
        case _:
            return None
    if not clock.isdecimal():
        return None
    return OwnCount(
        count=sum(count for name, count in tasks_begun(stats).items() if name not in silent),
        pid=pid,
        clock=int(clock),
        uptime_s=uptime_s,
        unordered=_unordered(stats),
        has_silent_tasks=bool(silent),
        outbox=_outbox(stats),
    )


def _unordered(stats: object) -> float:
    """Threads and greenlets start tasks while the worker answers. A pool of processes does not."""
    match stats:
        case {"pool": {"processes": list()}}:
            return 0
    return (number_in(stats, "prefetch_count") or inf) + (slots(stats) or inf)


def _outbox(stats: object) -> OutboxReport | None:
    report = stats.get(OUTBOX_KEY) if isinstance(stats, Mapping) else None
    if not isinstance(report, Mapping):
        return None
    values: dict[str, Any] = {}
    for name, default in structs.asdict(OutboxReport()).items():
        value = report.get(name)
        if type(value) is type(default):
            values[name] = value[:_ERROR_CHARS_MAX] if isinstance(value, str) else value
    return OutboxReport(**values)


def registered_in(reply: object) -> Registered | None:
    """Read an answer to ``registered``; None if it is no list."""
    lines = lines_in(reply)
    return None if lines is None else _registered(lines)


def lines_in(reply: object) -> tuple[str, ...] | None:
    """Return an answer that is a list of texts; None for any other."""
    try:
        return msgspec.convert(reply, tuple[str, ...])
    except msgspec.ValidationError:
        return None


@lru_cache(maxsize=32)  # most workers of a fleet have the same tasks, and then share the names
def _registered(lines: tuple[str, ...]) -> Registered:
    tasks = [each for each in map(_REGISTERED.match, lines) if each]
    return Registered(
        names=tuple(dict.fromkeys(each["name"] for each in tasks)),
        limits={each["name"]: each["limit"] for each in tasks if each["limit"]},
        silent=frozenset(each["name"] for each in tasks if each["events"] in _FALSE),
        acks_late={each["name"]: each["late"] not in _FALSE for each in tasks if each["late"]},
    )


def held_tasks(reply: object, holding: Holding) -> list[HeldTask]:
    """Return the tasks in an answer to ``active``, ``reserved`` or ``scheduled``."""
    return [_held(request, holding, eta) for request, eta in _requests(reply, holding)]


def task_list(reply: object, holding: Holding) -> TaskList | None:
    """Read such an answer, unless that is done already. Return None if it is no list."""
    if isinstance(reply, TaskList):
        return reply
    if not isinstance(reply, list):
        return None
    requests = _requests(reply, holding)
    tasks = [_held(request, holding, eta) for request, eta in requests[:TASKS_MAX]]
    # A brief answer to ``scheduled`` only counts its further tasks.
    unlisted = (number_in(each, UNLISTED_KEY) or 0 for each in _maps(reply) if UNLISTED_KEY in each)
    return TaskList(tasks, len(requests) + sum(unlisted))


def _requests(reply: object, holding: Holding) -> list[tuple[Mapping[str, object], object]]:
    """Return the description and the ETA of each task in an answer."""
    if holding is not Holding.SCHEDULED:
        return [(each, None) for each in _maps(reply)]
    return [
        (request, each.get("eta"))
        for each in _maps(reply)
        if isinstance(request := each.get("request"), dict)
    ]


def active_tasks(
    control: Control, nodes: Sequence[str], *, timeout_s: float
) -> dict[str, list[HeldTask]]:
    """Ask workers which tasks they run. A worker that is silent or refuses is left out."""
    replies = control.ask(nodes, "active", QUESTIONS["active"], timeout_s=timeout_s)
    return {
        node: held_tasks(reply, Holding.ACTIVE)
        for node, reply in replies.items()
        if isinstance(reply, list)
    }


def _maps(reply: object) -> list[Mapping[str, object]]:
    return [each for each in reply if isinstance(each, dict)] if isinstance(reply, Sequence) else []


def _held(reply: Mapping[str, object], holding: Holding, eta: object = None) -> HeldTask:
    delivery = reply.get("delivery_info")
    delivery = delivery if isinstance(delivery, dict) else {}
    began = reply.get("time_start")
    pid = reply.get("worker_pid")
    shown = str(reply.get("name"))
    name = str(reply.get("type") or shown)
    return HeldTask(
        uuid=str(reply.get("id")),
        name=name,
        shadow="" if shown == name else shown,
        holding=holding,
        began_at=float(began) if isinstance(began, (int, float)) else None,
        eta=moment_of(eta),
        queue=str(delivery.get("routing_key") or ""),
        is_acknowledged=reply.get("acknowledged") is True,
        pid=pid if isinstance(pid, int) else None,
    )


def number_in(reply: object, *path: str) -> int | None:
    for name in path:
        reply = reply.get(name) if isinstance(reply, Mapping) else None
    return int(reply) if isinstance(reply, int | float) else None
