"""Reads how a worker is set up from its replies to ``registered`` and ``stats``."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

import msgspec

from cyme.brokers.answers import lines_in, number_in, tasks_begun
from cyme.models.inspection import Container, TaskOptions, WorkerSettings
from cyme.worker_protocol.additions import CONTAINER_KEY

_OPTIONS: Final = (
    *("acks_late", "time_limit", "soft_time_limit", "queue"),
    *("retry_backoff", "max_retries", "autoretry_for"),
)

#: The questions, with their arguments.
SETTINGS_QUESTIONS: Final[Mapping[str, Mapping[str, object]]] = {
    "registered": {"taskinfoitems": list(_OPTIONS)},
    "stats": {},
}

#: ``registered`` lists a task as ``name [acks_late=True time_limit=60]``, without options of None.
_REGISTERED: Final = re.compile(r"(?P<name>.+?)(?: \[(?P<options>\w+=.*)\])?\Z")
_OFF: Final = frozenset({"False", "0", "0.0", "()", "[]"})
_COUNT: Final = re.compile(r"[0-9]{1,9}")

_KIB: Final = 1024


def settings_of(replies: Mapping[str, object]) -> WorkerSettings:
    """Return a worker's settings from its replies, which are keyed by command."""
    stats = replies["stats"]
    return WorkerSettings(
        tasks=_tasks(lines_in(replies["registered"]) or ()),
        begun=frozenset(tasks_begun(stats)),
        has_processes=_has_time_limit(stats) is not None,
        has_time_limit=_has_time_limit(stats),
        visibility_timeout_s=number_in(stats, "broker", "transport_options", "visibility_timeout"),
        main_bytes=_KIB * (number_in(stats, "rusage", "maxrss") or 0),
        container=_container(stats),
        least_slots=number_in(stats, "autoscaler", "min"),
    )


@lru_cache(maxsize=4)  # most workers of a fleet have the same tasks
def _tasks(lines: tuple[str, ...]) -> Mapping[str, TaskOptions]:
    matches = filter(None, map(_REGISTERED.match, lines))
    return {each["name"]: _options(each["options"] or "") for each in matches}


@lru_cache(maxsize=256)  # most tasks have the same options
def _options(text: str) -> TaskOptions:
    pairs = (each.partition("=") for each in text.split())
    reported = {name: value for name, _, value in pairs}
    given = {name: value for name, value in reported.items() if value not in _OFF}
    max_retries = reported.get("max_retries", "")
    return TaskOptions(
        acks_late="acks_late" in given,
        has_time_limit=not given.keys().isdisjoint({"time_limit", "soft_time_limit"}),
        has_backoff="retry_backoff" in given,
        has_autoretry="autoretry_for" in given,
        max_retries=int(max_retries) if _COUNT.fullmatch(max_retries) else None,
        queue=given.get("queue", ""),
    )


def _has_time_limit(stats: object) -> bool | None:
    """Only a pool of processes reports its two limits."""
    match stats:
        case {"pool": {"timeouts": [soft, hard]}}:
            return bool(soft or hard)
    return None


def _container(stats: object) -> Container | None:
    reported = stats.get(CONTAINER_KEY) if isinstance(stats, Mapping) else None
    try:
        return msgspec.convert(reported, Container)
    except msgspec.ValidationError:
        return None
