"""Keeps a worker with gevent or eventlet answering after Redis has closed its subscription.

Such a worker waits for commands in a greenlet, on a connection of its own. Celery lets that
greenlet die with its connection, and starts another one only if the consumer reconnects too.
"""

from __future__ import annotations

import logging
from typing import Any

from celery.worker.pidbox import gPidbox
from kombu.exceptions import OperationalError

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.hooks import Hooks

logger = logging.getLogger(__name__)

#: The pause before each try to subscribe again, in seconds.
RESUBSCRIBE_PAUSE_S = 1.0


def install(hooks: Hooks) -> None:
    hooks.wrap(gPidbox, "loop", _keep_listening)


def _keep_listening(listen: Any, pidbox: Any, consumer: Any) -> None:
    errors = (OperationalError, *consumer.connection_errors)
    while True:
        try:
            listen(pidbox, consumer)
        except errors as exc:
            logger.warning("The connection for remote control is lost: %s", error_text(exc))
            if _awaits_broker(consumer.app, pidbox._node_shutdown, errors):  # noqa: SLF001 - its stop sets it
                continue
        return


def _awaits_broker(app: Any, shutdown: Any, errors: tuple[type[Exception], ...]) -> bool:
    """Return True once the broker answers, or False once the consumer stops.

    Celery's loop would wait for the broker too, but a consumer that stops would wait with it.
    """
    while shutdown is not None and not shutdown.wait(RESUBSCRIBE_PAUSE_S):
        try:
            with app.connection_for_read() as connection:
                connection.ensure_connection(max_retries=len(connection.alt), interval_start=0)
        except errors:
            continue
        return not shutdown.is_set()
    return False
