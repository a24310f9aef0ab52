"""Observes Celery, and announces the events of ``life``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from celery import bootsteps

from cyme.inside.private_connections import follow
from cyme.inside.worker.life.lifecycle import Life, LifecycleEvent


class WorkerLife(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step of the worker. It starts after the pool, and stops after the consumer."""

    requires = ("celery.worker.components:Pool",)
    life: Life

    def start(self, worker: Any) -> None:
        self.life.announce(LifecycleEvent.STARTED, worker)

    def close(self, worker: Any) -> None:
        self.life.announce(LifecycleEvent.STOPPING, worker)

    def stop(self, worker: Any) -> None:
        self.life.announce(LifecycleEvent.DRAINING, worker)

    def terminate(self, worker: Any) -> None:
        self.life.is_cold = True
        self.stop(worker)


class ConsumerLife(bootsteps.StartStopStep):  # type: ignore[misc]
    """A step of the consumer. It starts at each connect, and stops before the connection ends."""

    requires = ("celery.worker.consumer.tasks:Tasks",)
    life: Life

    def start(self, consumer: Any) -> None:
        self.life.announce(LifecycleEvent.CONSUMING, consumer)

    def stop(self, _consumer: Any) -> None:
        self.life.stop_consuming()  # Celery also stops a step that it has not started

    shutdown = stop


class ObservedConsumer:
    """A mixin for Celery's ``Consumer``."""

    cyme_life: Life
    app: Any

    def connect(self) -> Any:
        connection = super().connect()  # type: ignore[misc]
        follow(self.app, connection)
        # All Sentinels of a list lead to one server.
        master = connection.transport_options.get("master_name")
        self.cyme_life.server = master or connection.as_uri()
        self.cyme_life.announce(LifecycleEvent.CONNECTED, connection)
        return connection

    def on_connection_error_after_connected(self, exc: BaseException) -> None:
        self.cyme_life.announce(LifecycleEvent.CONNECTION_LOST, exc)
        super().on_connection_error_after_connected(exc)  # type: ignore[misc]

    def shutdown(self) -> None:
        """Celery calls this after the last task, also in a cold shutdown."""
        try:
            super().shutdown()  # type: ignore[misc]
        finally:
            self.cyme_life.announce(LifecycleEvent.ENDED)


def on_process_init(life: Life, **_: object) -> None:
    if life.is_forked:  # a solo pool sends the signal too
        life.announce(LifecycleEvent.FORKED)


def on_shutting_down(life: Life, **_: object) -> None:
    life.announce(LifecycleEvent.ASKED_TO_STOP)


def wait_for_soft_shutdown(life: Life, wait: Callable[[], None]) -> None:
    """Celery sends its signal only after this wait."""
    life.announce(LifecycleEvent.ASKED_TO_STOP)
    wait()
