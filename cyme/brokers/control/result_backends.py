"""Checks whether a result backend can be reached. Nothing is written to it."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

import redis

from cyme.brokers.connection.calls import RunningTimeout
from cyme.models.inspection import NEEDS_PASSWORD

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


def backend_fault(url: str, timeout_s: float) -> str:
    """Return why a backend cannot be used; empty if it can, or if it is not a single server."""
    try:
        parts = urlsplit(url.removeprefix("db+").removeprefix("cache+"))
        scheme = parts.scheme.partition("+")[0]
        host, port = parts.hostname, parts.port or _PORTS.get(scheme)
    except ValueError:
        return ""
    is_one_server = not (parts.scheme.endswith(("+socket", "+srv")) or {",", ";"} & set(url))
    if scheme not in _PORTS or not host or port is None or not is_one_server:
        return ""
    timeout = RunningTimeout(timeout_s)
    try:
        with timeout:
            socket.create_connection((host, port)).close()
            return _fault_of_redis(url) if scheme == "redis" else ""
    except OSError as exc:
        return exc.strerror or type(exc).__name__
    except RunningTimeout as exc:
        if exc is not timeout:
            raise
        return f"it does not answer within {timeout_s:.1f} s"


def _fault_of_redis(url: str) -> str:
    client: Any = redis.Redis.from_url(url.partition("?")[0], retry=None)
    try:
        with suppress(redis.exceptions.NoPermissionError):  # Celery needs no PING
            client.ping()
        with suppress(redis.ResponseError):  # this user may not ask
            return _fault_in(client.info())
    except redis.AuthenticationError:
        if {"password", "credential_provider"} & parse_qs(urlsplit(url).query).keys():
            return ""  # this check does not use that login
        return "it refuses the login" if urlsplit(url).password else NEEDS_PASSWORD
    except redis.RedisError as exc:
        return str(exc).rstrip(".")
    finally:
        client.close()
    return ""


def _fault_in(info: dict[str, Any]) -> str:
    if info.get("role") == "slave" and info.get("slave_read_only"):
        return "it is a read-only replica"
    is_full = 0 < info.get("maxmemory", 0) <= info.get("used_memory", 0)
    if is_full and info.get("maxmemory_policy") == "noeviction":
        return "it has reached its maxmemory and cannot evict keys"
    return ""
