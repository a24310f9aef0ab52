"""Stores the results of queued URLs in the backend that the branch reads.

The user's application may keep the results of its own tasks wherever it likes. Celery reads
``CELERY_RESULT_BACKEND`` before the application's own configuration, so a branch that set it
would move those results too; it names the backend for its own task in ``CYME_RESULT_BACKEND``.
"""

from __future__ import annotations

import logging
import os
import threading
from typing import Any

from celery import Celery, Task
from celery.app.backends import by_url
from kombu import Connection

from cyme.worker_protocol.failed_tasks import AGE_S_MAX
from cyme.worker_protocol.redis import URL_PREFIXES, settings_at_broker
from cyme.worker_protocol.storage.store import Storage

logger = logging.getLogger(__name__)

VARIABLE = "CYME_RESULT_BACKEND"


# A backend has connections, which neither threads nor processes can share.
_own = threading.local()


class WebhookTask(Task):  # type: ignore[misc] # Celery is untyped
    """A task with a result backend of its own."""

    abstract = True

    @property
    def backend(self) -> Any:
        """The backend that the branch named, or the application's if it named none."""
        url = os.environ.get(VARIABLE)
        if not url:
            return self.app.backend
        if getattr(_own, "pid", None) != os.getpid():
            _own.backend = _backend(self.app, url)
            _own.pid = os.getpid()
        return _own.backend


class _WithinBudget:
    """A mixin for Celery's backend on the Redis that is the broker."""

    broker_options: dict[str, Any]
    client: Any
    expires: int
    _storage: Storage | None = None

    def prepare_expires(self, *args: Any, **kwargs: Any) -> int:
        """Let no result outlive the index that counts it."""
        lifetime_s = super().prepare_expires(*args, **kwargs)  # type: ignore[misc]
        return min(lifetime_s or AGE_S_MAX, AGE_S_MAX)

    def set(self, key: bytes, value: Any, *args: Any, **kwargs: Any) -> None:
        super().set(key, value, *args, **kwargs)  # type: ignore[misc]
        self._storage = self._storage or Storage(self.client, self.broker_options)
        try:
            self._storage.count_result(key, len(value), self.expires)
        except Exception:  # the result is stored, so the task must not fail
            logger.debug("A result could not be counted", exc_info=True)


def _backend(app: Celery, url: str) -> Any:
    backend, backend_url = by_url(url, app.loader)
    if url.startswith("rpc"):
        # A reply on its way to a branch survives a restart of RabbitMQ.
        return backend(app=app, url=backend_url, serializer="json", persistent=True)
    broker = app.connection_for_read()
    may_be_broker = url.startswith(URL_PREFIXES)  # most other result backends are no brokers
    if may_be_broker and _address(Connection(url)) == _address(broker):
        # The application's settings for its own results may be meant for another server.
        expires = app.conf.result_expires
        app = Celery("cyme.results", set_as_current=False)
        app.conf.update(
            result_expires=expires, **settings_at_broker(broker.transport_options, broker.ssl)
        )
        options = {"broker_options": broker.transport_options}
        backend = type(backend.__name__, (_WithinBudget, backend), options)
    return backend(app=app, url=backend_url, serializer="json")


def _address(connection: Connection) -> Any:
    return connection.as_uri(include_password=True)
