"""Result backends for queued URLs. The branch polls Redis itself, and a program the others.

Laws:

* nothing is unpickled: a backend that can store results only as pickles is not read;
* keys, addresses and options are those of Celery's own backend classes.
"""

from __future__ import annotations

import sys
from ast import literal_eval
from collections.abc import Mapping, Sequence
from typing import Any

from redis.backoff import NoBackoff
from redis.retry import Retry

from cyme.base.formats.compressed import UnpacksTooLarge
from cyme.base.greenlets.late_import import late_import
from cyme.brokers.connection.calls import unavailable
from cyme.brokers.tasks.outcomes import refused_payload
from cyme.brokers.urls import result_url, settled, with_absolute_paths
from cyme.errors import BrokerUnavailable, NotSupported
from cyme.models.application import ApplicationSource
from cyme.models.records import Broker
from cyme.worker_protocol.other_user import HOME_VARIABLE
from cyme.worker_protocol.redis import settings_at_broker

#: These backends, or their clients, pickle results regardless of the settings.
PICKLING_SCHEMES = frozenset({"cache", "database", "db"})

REDIS_TIMEOUT_S = 2.0
#: The maximum number of keys in one MGET.
KEYS_MAX = 200


def reader_of(server: Broker) -> ApplicationSource:
    """Return the application that reads a non-Redis backend, whose client could block a branch.

    Raises:
        NotSupported: Results cannot be read from there.
    """
    if server.scheme.lower() in PICKLING_SCHEMES:
        raise NotSupported(
            f"Cyme does not read results from a {server.scheme!r} result backend, because reading "
            "its format can run code. Use redis:// or rpc:// as result_backend."
        )
    env = (
        ("CELERY_RESULT_BACKEND", server.url),
        ("CYME_SETS_RESULT_BACKEND", "1"),
        (HOME_VARIABLE, ""),
    )
    return ApplicationSource(celery_app="cyme.tasks", python=sys.executable, env=env)


class RedisStore:
    """Redis, Valkey and compatible servers: one connection, many keys per request."""

    note = ""
    interval_s = 0.1

    def __init__(self, server: Broker) -> None:
        self._server = server
        self.url = server.url
        self._backend: Any = None

    def poll(self, task_ids: Sequence[str]) -> Mapping[str, bytes]:
        if self._backend is None:
            self._backend = _backend_at(with_absolute_paths(self._server))
        payloads: dict[str, bytes] = {}
        for start in range(0, len(task_ids), KEYS_MAX):
            some = task_ids[start : start + KEYS_MAX]
            values = self._backend.mget([self._backend.get_key_for_task(each) for each in some])
            payloads.update(
                (task_id, _decompressed(value))
                for task_id, value in zip(some, values, strict=True)
                if value is not None
            )
        return payloads

    def absence(self, reason: object) -> BrokerUnavailable:
        return unavailable(self.url, reason, "The result backend")

    def close(self) -> None:
        backend = self._backend
        self._backend = None
        if backend is not None:
            backend.client.connection_pool.disconnect()


def _backend_at(server: Broker) -> Any:
    options = settled(server).options
    late_import("celery.backends.redis")
    app = late_import("celery.app").Celery(
        "cyme.results", backend=result_url(server), set_as_current=False
    )
    app.conf.update(
        settings_at_broker(literal_eval(options.transport), literal_eval(options.ssl)),
        redis_max_connections=1,
        redis_socket_timeout=REDIS_TIMEOUT_S,
        redis_socket_connect_timeout=REDIS_TIMEOUT_S,
    )
    backend: Any = app.backend
    # By default the client retries for longer than any caller waits. One retry is enough for a
    # connection that was lost since the last poll.
    backend.connparams["retry"] = Retry(NoBackoff(), 1)
    return backend


def _decompressed(value: bytes) -> bytes:
    # Celery compresses results from version 5.7 on.
    decompress = getattr(late_import("celery.backends.base"), "decompress_payload", bytes)
    try:
        return bytes(decompress(value))
    except UnpacksTooLarge as exc:
        return refused_payload(exc)
