"""Connections to Redis that an addition shares with nobody."""

from __future__ import annotations

from typing import Any


def private_pool(channel: Any, timeout_s: float | None = None) -> Any:
    """Return a new pool with the options of a Kombu channel, also for Sentinel.

    Args:
        timeout_s: Replaces the application's timeouts for connecting and for each answer.
    """
    pool = channel._get_pool()  # noqa: SLF001 - it creates one
    changes: dict[str, float] = {"health_check_interval": 0}  # or each would begin with a ping
    if timeout_s is not None:
        changes.update(socket_timeout=timeout_s, socket_connect_timeout=timeout_s)
    options = pool.connection_kwargs  # a Unix socket lacks some
    options.update({name: value for name, value in changes.items() if name in options})
    return pool
