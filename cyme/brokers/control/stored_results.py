"""Estimates the memory that Celery's results take in a Redis, from a sample of its keys."""

from __future__ import annotations

from typing import Any, Final

import redis
from kombu import Connection

from cyme.models.inspection import StoredResults

SAMPLE_KEYS: Final = 50

_RESULT: Final = b"celery-task-meta-"
_NO_EXPIRY: Final = -1


def stored_results(connection: Connection) -> StoredResults | None:
    """Return the estimate; None without results, or if the user may not ask.

    It changes the database of the connection, which is of no further use.
    """
    client = redis.Redis(connection_pool=connection.default_channel.pool)
    try:
        return _estimate(client)
    except redis.ResponseError:
        return None


def _estimate(client: Any) -> StoredResults | None:
    databases = client.info("keyspace")
    if not databases:
        return None
    largest = max(databases, key=lambda name: databases[name]["keys"])
    database = int(largest.removeprefix("db"))
    keys = _in_database(client, database, [("RANDOMKEY",)] * SAMPLE_KEYS)
    results = [each for each in keys if each and _RESULT in each]
    if not results:
        return None
    sizes = _in_database(client, database, [("MEMORY USAGE", each) for each in results])
    times = _in_database(client, database, [("TTL", each) for each in results])
    return StoredResults(
        database=database,
        size_bytes=sum(filter(None, sizes)) * databases[largest]["keys"] // SAMPLE_KEYS,
        expires_s=None if 2 * times.count(_NO_EXPIRY) > len(times) else max(0, *times),
    )


def _in_database(client: Any, database: int, commands: list[tuple[Any, ...]]) -> list[Any]:
    pipeline = client.pipeline(transaction=False)
    for command in (("SELECT", database), *commands):
        pipeline.execute_command(*command)
    answers: list[Any] = pipeline.execute()
    return answers[1:]
