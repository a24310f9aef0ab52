"""Checks whether a result backend can be reached. Nothing is written to it."""

from __future__ import annotations

import socket
import time
from contextlib import suppress
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

import redis

from cyme.brokers.connection.calls import RunningTimeout
from cyme.errors import FailureKind
from cyme.models.inspection import Failure

#: The usual ports of the backends that are servers, by the scheme without its driver.
_PORTS: Final = {
    "redis": 6379,
    "rediss": 6379,
    "postgresql": 5432,
    "mysql": 3306,
    "mariadb": 3306,
    "mongodb": 27017,
    "memcached": 11211,
    "elasticsearch": 9200,
}

#: The check of a Redis takes about this many round trips.
_ROUND_TRIPS: Final = 7


def backend_fault(url: str, timeout_s: float) -> Failure | None:
    """Return why a backend cannot be used; None if it can, or if it is not a single server."""
    try:
        parts = urlsplit(url.removeprefix("db+").removeprefix("cache+"))
        scheme = parts.scheme.partition("+")[0]
        host = parts.hostname
        port = parts.port or _PORTS.get(scheme)
    except ValueError:
        return None
    is_one_server = not (parts.scheme.endswith(("+socket", "+srv")) or {",", ";"} & set(url))
    if scheme not in _PORTS or not host or port is None or not is_one_server:
        return None
    timeout = RunningTimeout(timeout_s)
    began = time.monotonic()
    round_trip_s = 0.0
    try:
        with timeout:
            socket.create_connection((host, port)).close()
            round_trip_s = time.monotonic() - began
            return _fault_of_redis(url) if scheme == "redis" else None
    except OSError as exc:
        return Failure(exc.strerror or type(exc).__name__, FailureKind.NO_CONNECTION)
    except RunningTimeout as exc:
        if exc is not timeout:
            raise
        if timeout_s < _ROUND_TRIPS * round_trip_s:
            return None  # it is too far away to answer in this time
        return Failure(f"it does not answer within {timeout_s:.1f} s", FailureKind.NO_CONNECTION)


def _fault_of_redis(url: str) -> Failure | None:
    client: Any = redis.Redis.from_url(url.partition("?")[0], retry=None)
    try:
        with suppress(redis.exceptions.NoPermissionError):  # Celery needs no PING
            client.ping()
        with suppress(redis.ResponseError):  # this user may not ask
            return _fault_in(client.info())
    except redis.AuthenticationError:
        if {"password", "credential_provider"} & parse_qs(urlsplit(url).query).keys():
            return None  # this check does not use that login
        if urlsplit(url).password:
            return Failure("it refuses the login", FailureKind.WRONG_LOGIN)
        return Failure("it asks for a password, and the URL has none", FailureKind.NO_PASSWORD)
    except redis.RedisError as exc:
        return Failure(str(exc).rstrip("."))
    finally:
        client.close()
    return None


def _fault_in(info: dict[str, Any]) -> Failure | None:
    if info.get("role") == "slave" and info.get("slave_read_only"):
        return Failure("it is a read-only replica", FailureKind.REPLICA)
    is_full = 0 < info.get("maxmemory", 0) <= info.get("used_memory", 0)
    if is_full and info.get("maxmemory_policy") == "noeviction":
        return Failure("it has reached its maxmemory and cannot evict keys", FailureKind.NO_MEMORY)
    return None
