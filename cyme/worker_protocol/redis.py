"""Applies an application's settings for Redis to scripts and to the result backend."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

#: How the URLs of Redis begin.
URL_PREFIXES = ("redis", "sentinel")
#: Transport options of a broker on Redis that its result backend needs too.
SHARED_OPTIONS = frozenset(
    {"global_keyprefix", "master_name", "min_other_sentinels", "sentinel_kwargs"}
)
#: ``ssl.CERT_REQUIRED``, which a broker has by default and a result backend must be given.
VERIFY = 2

#: A Sentinel has this many seconds to accept a connection and for each answer. Then the next one is
#: asked.
SENTINEL_TIMEOUT_S = 1.0


def evaluate(channel: Any, script: str, keys: Any, *arguments: Any) -> Any:
    """Run a Lua script, its keys having the prefix that the application gives to all of its own."""
    prefix = getattr(channel, "global_keyprefix", "") or ""
    with channel.conn_or_acquire() as client:
        return client.eval(script, len(keys), *(f"{prefix}{key}" for key in keys), *arguments)


def with_sentinel_timeouts(transport_options: Mapping[str, Any]) -> dict[str, Any]:
    """Return transport options with which one silent Sentinel holds up no connection."""
    options = dict(transport_options)
    if "master_name" in options:
        own = options.get("sentinel_kwargs") or {}
        options["sentinel_kwargs"] = {**own, **sentinel_timeouts(own)}
    return options


def sentinel_timeouts(own: Mapping[str, Any]) -> dict[str, Any]:
    """Return the timeouts that an application's ``sentinel_kwargs`` lack.

    Once an application has such options, redis-py passes no timeout on to the Sentinels. Its
    versions 6 and 7 also ask a silent Sentinel several times.
    """
    options: dict[str, Any] = {
        "socket_connect_timeout": SENTINEL_TIMEOUT_S,
        "socket_timeout": SENTINEL_TIMEOUT_S,
    }
    with suppress(ImportError):  # before version 4, it has no retries
        from redis.backoff import NoBackoff  # noqa: PLC0415 - other brokers need no redis-py
        from redis.retry import Retry  # noqa: PLC0415 - likewise

        options["retry"] = Retry(NoBackoff(), 0)
    return {name: value for name, value in options.items() if own.get(name) is None}


def settings_at_broker(transport_options: Mapping[str, Any], use_ssl: Any) -> dict[str, Any]:
    """Return the settings for a result backend on the Redis server that is the broker."""
    options = {name: transport_options[name] for name in SHARED_OPTIONS & transport_options.keys()}
    tls = {"ssl_cert_reqs": VERIFY, **use_ssl} if isinstance(use_ssl, dict) else None
    return {"result_backend_transport_options": options, "redis_backend_use_ssl": tls}
