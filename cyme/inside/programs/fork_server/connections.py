"""Closes the idle connections of libraries that connect again at their next use."""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

#: The module and the name of each class of connection pools, and how to close the idle connections
#: of one. Django's own Redis cache and django-redis leave theirs open when a cache is closed.
_POOLS: tuple[tuple[str, str, Callable[[Any], object]], ...] = (
    ("redis.connection", "ConnectionPool", lambda pool: pool.disconnect(inuse_connections=False)),
    ("valkey.connection", "ConnectionPool", lambda pool: pool.disconnect(inuse_connections=False)),
    ("sqlalchemy.pool", "QueuePool", lambda pool: pool.dispose()),
)


def close_connections() -> None:
    """Close Django's connections, as Celery does when a worker starts, and those in pools."""
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        sys.modules["django.db"].connections.close_all()
        if "django.core.cache" in sys.modules:
            sys.modules["django.core.cache"].close_caches()
    closers = {
        getattr(sys.modules[module], name): close
        for module, name, close in _POOLS
        if hasattr(sys.modules.get(module), name)
    }
    pools = tuple(closers)
    # ``isinstance`` would evaluate lazy objects, such as Django's.
    for pool in [each for each in gc.get_objects() if issubclass(type(each), pools)]:
        close = next(closers[kind] for kind in pools if issubclass(type(pool), kind))
        with suppress(Exception):  # a connection that stays open is reported as a hazard
            close(pool)
