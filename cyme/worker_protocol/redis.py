"""Applies an application's settings for Redis to scripts and to the result backend."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

#: How the URLs of Redis begin.
URL_PREFIXES = ("redis", "sentinel")
#: Transport options of a broker on Redis that its result backend needs too.
SHARED_OPTIONS = frozenset(
    {"global_keyprefix", "master_name", "min_other_sentinels", "sentinel_kwargs"}
)
#: ``ssl.CERT_REQUIRED``, which a broker has by default and a result backend must be given.
VERIFY = 2


def evaluate(channel: Any, script: str, keys: Any, *arguments: Any) -> Any:
    """Run a Lua script, its keys having the prefix that the application gives to all of its own."""
    prefix = getattr(channel, "global_keyprefix", "") or ""
    with channel.conn_or_acquire() as client:
        return client.eval(script, len(keys), *(f"{prefix}{key}" for key in keys), *arguments)


def settings_at_broker(transport_options: Mapping[str, Any], use_ssl: Any) -> dict[str, Any]:
    """Return the settings for a result backend on the Redis server that is the broker."""
    options = {name: transport_options[name] for name in SHARED_OPTIONS & transport_options.keys()}
    tls = {"ssl_cert_reqs": VERIFY, **use_ssl} if isinstance(use_ssl, dict) else None
    return {"result_backend_transport_options": options, "redis_backend_use_ssl": tls}
