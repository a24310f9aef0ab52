"""Check: will Redis run out of memory?"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil, inf
from typing import Final

from cyme.base.text.sizes import rounded_size
from cyme.base.text.words import duration
from cyme.models.celery_versions import release_of
from cyme.models.inspection import RedisInfo, StoredResults
from cyme.watching.diagnosis.rules.brokers import virtual_host
from cyme.watching.diagnosis.rules.inputs import Facts
from cyme.watching.diagnosis.rules.remedies import ToolLine
from cyme.watching.ledger.baselines import DAY_S
from cyme.watching.review.rules.inputs import ReviewFacts
from cyme.watching.review.rules.items import Check, Item
from cyme.watching.review.rules.rule import Doubt, Fine, Statement, rounded_up

#: A Redis this full has no room for a backlog, whatever its trend.
FULL_PART: Final = 0.8

#: A trend is followed for at most this many times as long as it has lasted, and for a week.
FORECAST_FACTOR: Final = 10
FORECAST_S_MAX: Final = 7 * DAY_S

#: Results are the cause if they take this part of the used memory.
RESULTS_PART: Final = 0.5

#: After the cure, the results take about this part of the memory.
CURED_PART: Final = 0.25

#: Without a trend, the cure keeps results for so many seconds.
RESULT_EXPIRES_S: Final = 3600

#: Before this Celery, a setting with Django's namespace wins over an assignment without it.
ASSIGNING_CELERY: Final = (5, 7)


def filling(facts: ReviewFacts) -> Iterator[Statement]:
    if not facts.broker.kind.is_in_memory:
        return
    if not facts.broker.drops.info.room_bytes:
        yield Doubt(f"{facts.broker.broker} does not report its memory to this user")
    elif is_filling(facts.broker):
        yield _item(facts)
    else:
        yield Fine()


def is_filling(facts: Facts) -> bool:
    info = facts.drops.info
    is_full = info.used_bytes >= FULL_PART * info.room_bytes
    return bool(info.room_bytes) and (is_full or _full_in_s(facts) < inf)


def _full_in_s(facts: Facts) -> float:
    """Return the time until Redis is full; infinite unless its trend reaches so far."""
    info = facts.drops.info
    growth = facts.drops.growth()
    if growth is None:
        return inf
    left_s = max(0, info.room_bytes - info.used_bytes) / growth.bytes_per_s
    return left_s if left_s <= min(FORECAST_FACTOR * growth.span_s, FORECAST_S_MAX) else inf


def _item(facts: ReviewFacts) -> Item:
    broker = facts.broker
    info = broker.drops.info
    part = info.used_bytes / info.room_bytes
    limit = "maxmemory" if info.max_bytes else "machine's memory"
    evidence = [f"It uses {rounded_size(info.used_bytes)} of {rounded_size(info.room_bytes)}."]
    if growth := broker.drops.growth():
        hourly = rounded_size(3600 * growth.bytes_per_s)
        evidence.append(f"It has grown by {hourly} an hour for {duration(growth.span_s)}.")
    results = facts.results
    if results and results.size_bytes >= RESULTS_PART * info.used_bytes:
        lasting = ", and never expire" if results.expires_s is None else ""
        evidence.append(f"Results take about {rounded_size(results.size_bytes)}{lasting}.")
        cure, advice = _cure_for_results(facts, results)
    else:
        cure, advice = _cure_by_size(broker, results)
    return Item(
        check=Check.REDIS_FILLING,
        subject=broker.broker,
        reason=f"Redis uses {part:.0%} of its {limit}, and {_harm(info)} when it is full.",
        evidence=tuple(evidence),
        distance=_distance(broker),
        cure=cure,
        advice=advice,
        weight=part,
    )


def _harm(info: RedisInfo) -> str:
    if not info.max_bytes:
        return "the system kills it"
    if info.policy.startswith("allkeys"):
        return f"evicts waiting tasks ({info.policy})"
    if info.policy.startswith("volatile"):
        return f"evicts results and then refuses tasks ({info.policy})"
    return "refuses new tasks"


def _distance(facts: Facts) -> str:
    info = facts.drops.info
    if (left_s := _full_in_s(facts)) < inf:
        return f"At this rate, it is full in {duration(left_s)}."
    return f"A backlog of {rounded_size(max(0, info.room_bytes - info.used_bytes))} fills it."


def _cure_for_results(facts: ReviewFacts, results: StoredResults) -> tuple[str, str]:
    seconds = _expiry_s(facts.broker, results)
    releases = [release_of(each.facts.model.celery) or (0, 0) for each in facts.workers]
    is_older = min(releases, default=(0, 0)) < ASSIGNING_CELERY
    namespaced = "app.conf.CELERY_RESULT_EXPIRES = " if is_older else ""
    line = ToolLine.EXPIRE_RESULTS.at(
        facts.broker.address, database=results.database, seconds=seconds
    )
    advice = (
        "Add that after the application's settings, and restart its workers. No reader and no "
        "chord may need a result for longer. Or give ignore_result to tasks whose results nobody "
        "reads. Let the stored results expire too"
    )
    stored = f": {line}" if line else f"; their keys in database {results.database} have task-meta."
    return f"app.conf.result_expires = {namespaced}{seconds}", advice + stored


def _expiry_s(facts: Facts, results: StoredResults) -> int:
    limits_s = []
    if growth := facts.drops.growth():
        limits_s.append(CURED_PART * facts.drops.info.room_bytes / growth.bytes_per_s)
    if results.expires_s is not None:
        limits_s.append(CURED_PART * results.expires_s)
    return min([RESULT_EXPIRES_S, *map(rounded_up, limits_s)])


def _cure_by_size(facts: Facts, results: StoredResults | None) -> tuple[str, str]:
    info = facts.drops.info
    database = results.database if results else virtual_host(facts)
    sizes = ToolLine.LARGEST_KEYS.at(facts.address, database=database)
    find = f"'{sizes}' shows what takes the memory." if sizes else "Find what takes the memory."
    find += " A cache needs a Redis of its own."
    if not info.max_bytes:
        return "", f"Give the machine more memory. {find}"
    megabytes = ceil(2 * info.max_bytes / 2**20)
    if 2 * info.max_bytes > FULL_PART * info.machine_bytes:
        return "", f"Raise maxmemory, on a machine that has the memory for it. {find}"
    cure = ToolLine.RAISE_MAXMEMORY.at(facts.address, megabytes=megabytes)
    return cure, f"Raise maxmemory to {megabytes}mb, also in redis.conf. {find}"
