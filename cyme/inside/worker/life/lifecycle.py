"""The events of a worker's life, and the object that announces them."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from enum import Enum, auto

logger = logging.getLogger(__name__)


class LifecycleEvent(Enum):
    """Each comment begins with the argument that a subscriber gets."""

    #: The worker. Its pool has started, and its consumer has not.
    STARTED = auto()
    #: Nothing. The application's ``worker_process_init`` has run in this process of the pool.
    FORKED = auto()
    #: The consumer's new connection.
    CONNECTED = auto()
    #: The consumer. It has its channel and its queues, and has taken no task from them.
    CONSUMING = auto()
    #: The error. Celery has not yet closed the connection.
    CONNECTION_LOST = auto()
    #: Nothing. It follows each ``CONSUMING``, also one in which a subscriber has raised.
    CONSUMER_STOPPED = auto()
    #: Nothing. A signal handler calls the subscribers, so they take no lock.
    ASKED_TO_STOP = auto()
    #: The worker. It was asked to stop, and its consumer hangs. A thread calls the subscribers.
    SILENT = auto()
    #: The worker. Its consumer still has its connection, and its loop has ended.
    STOPPING = auto()
    #: The worker. Its pool has not yet waited for the last tasks, or ended them.
    DRAINING = auto()
    #: Nothing. The pool has ended, and the consumer's connection is closed.
    ENDED = auto()


#: An error of a subscriber reaches Celery, which reconnects if it is one of the broker.
_BEGINNINGS = frozenset(
    {
        LifecycleEvent.STARTED,
        LifecycleEvent.FORKED,
        LifecycleEvent.CONNECTED,
        LifecycleEvent.CONSUMING,
    }
)


class Life:
    """The state of one worker, and the subscribers of its events.

    Attributes:
        server: Names the server of the consumer's latest connection, as far as its URL does.
    """

    def __init__(self) -> None:
        self._pid = os.getpid()
        self.subscribers: dict[LifecycleEvent, list[Callable[..., object]]] = {
            each: [] for each in LifecycleEvent
        }
        self.server = ""
        self.is_consuming = False
        self.is_asked_to_stop = False
        self.is_stopping = False
        self.is_cold = False

    @property
    def is_forked(self) -> bool:
        """Whether the caller is in a process of the pool, or in one that a task has forked."""
        return os.getpid() != self._pid

    def announce(self, event: LifecycleEvent, *arguments: object) -> None:
        """Call the subscribers. At an end, the last comes first, and none stops the others."""
        self._note(event)
        subscribers = self.subscribers[event]
        if event in _BEGINNINGS:
            for subscriber in subscribers:
                subscriber(*arguments)
            return
        for subscriber in reversed(subscribers):
            try:
                subscriber(*arguments)
            except Exception:  # a cleanup that must go on
                logger.exception("Cyme: a part of the worker has failed at %s", event.name)

    def stop_consuming(self) -> None:
        if self.is_consuming:
            self.announce(LifecycleEvent.CONSUMER_STOPPED)

    def _note(self, event: LifecycleEvent) -> None:
        if event is LifecycleEvent.CONSUMING:
            self.is_consuming = True
        elif event is LifecycleEvent.CONSUMER_STOPPED:
            self.is_consuming = False
        elif event is LifecycleEvent.ASKED_TO_STOP:
            self.is_asked_to_stop = True
        elif event is LifecycleEvent.STOPPING:
            self.is_stopping = True
