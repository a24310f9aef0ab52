"""The messages of a worker's sessions, from their delivery until they are settled."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from itertools import count
from typing import Any

from celery.worker import state

from cyme.inside.worker.gate import Gate
from cyme.worker_protocol.sessions.identity import Identity, Session
from cyme.worker_protocol.sessions.returns import RETURNED
from cyme.worker_protocol.sessions.store import SessionStore

logger = logging.getLogger(__name__)


class Messages(Gate):
    """Any thread may call its methods, but only the consumer calls ``open``.

    Args:
        is_solo: Celery sends even an early acknowledgement only after the task then.

    Attributes:
        prefix: The beginning of the tags of the current session.
        is_given_up: Another process has closed the current session.
        unsettled: The tags that Celery has settled and Redis has not confirmed, and whether each
            message goes back to its queue.
    """

    store: SessionStore

    def __init__(self, node: str, *, is_solo: bool) -> None:
        self._worker, self._is_solo = Identity.of_this_process(node), is_solo
        self._key = self._worker.key
        self._numbers = count(1)
        self._errors: tuple[type[Exception], ...] = ()
        self._lock = threading.Lock()
        self._session: Session | None = None
        self._earlier: list[Session] = []  # they may still have messages
        self._begun: dict[str, Any] = {}  # the requests of unsettled tasks, by their tags
        self.prefix = ""
        self.is_given_up = False
        self.unsettled: dict[str, bool] = {}

    def owns(self, tag: object) -> bool:
        return isinstance(tag, str) and tag.startswith(self._key)

    def open(
        self,
        store: SessionStore,
        errors: tuple[type[Exception], ...],
        goes_on: Callable[[Any], bool],
    ) -> Session:
        """Open the session of a new connection, and close the earlier ones.

        Args:
            errors: The errors of a call of Redis.
            goes_on: Returns whether Celery will still settle the message of a request.
        """
        session = Session(next(self._numbers), self._worker)
        self.store, self._errors = store, errors
        store.renew(session)
        with self._lock:
            earlier, self._session = self._session, session
            self.prefix, self.is_given_up = f"{session.id}:", False
            for tag, request in self._begun.copy().items():
                if not goes_on(request):
                    self._begun.pop(tag, None)
        if earlier is not None:
            self._earlier.append(earlier)
        self.keep(store)
        return session

    def keep(self, store: SessionStore) -> None:
        """Renew the sessions, repeat what has failed, and return what this worker will not run."""
        session, earlier = self._session, self._earlier.copy()
        if session is not None and not store.renew(session) and session is self._session:
            self.is_given_up = True
        # A tag is in ``unsettled`` before it leaves ``_begun``, so this order misses none.
        running = {*self._begun.copy(), *self.unsettled.copy()}
        self.flush(store)
        for each in earlier:
            store.close_own(each, running)
            if any(tag.startswith(f"{each.id}:") for tag in running):
                store.renew(each)
            else:
                with suppress(ValueError):
                    self._earlier.remove(each)

    def note_settled(self, tag: str, *, requeue: bool) -> None:
        self.unsettled[tag] = requeue
        self._begun.pop(tag, None)

    def confirm(self, tags: Collection[str]) -> None:
        for tag in tags:
            self.unsettled.pop(tag, None)

    def settle(self, tag: str, *, requeue: bool) -> None:
        """Acknowledge or reject a message, and wait for Redis."""
        self.note_settled(tag, requeue=requeue)
        self.store.settle(tag, requeue=requeue)
        self.confirm([tag])

    def flush(self, store: SessionStore) -> None:
        for tag, requeue in self.unsettled.copy().items():
            store.settle(tag, requeue=requeue)
            self.confirm([tag])

    # At the gate

    def needs_free_process(self, request: Any) -> bool:
        # A task that waits in the pool must not be blamed for a death.
        return RETURNED in request.message.properties

    def admit(self, request: Any) -> bool:
        tag = request.message.delivery_tag
        if request.acknowledged or not self.owns(tag):
            return True
        with self._lock:
            is_admitted = tag.startswith(self.prefix) and not self.is_given_up
            if is_admitted:
                self._begun[tag] = request
        if is_admitted and self._may_return(request) and not self._note_start(tag):
            self._begun.pop(tag, None)
            is_admitted = False
        if not is_admitted:  # its message goes back to its queue, or is there already
            state.reserved_requests.discard(request)
            if state.requests.get(request.id) is request:  # and not a new delivery of the task
                del state.requests[request.id]
        return is_admitted

    def _may_return(self, request: Any) -> bool:
        """Return whether a task can return after it has started. A call of Redis notes its start.

        One that has returned before may have killed its worker faster than that acknowledged it.
        """
        return request.task.acks_late or self._is_solo or RETURNED in request.message.properties

    def _note_start(self, tag: str) -> bool:
        try:
            is_open = self.store.start(tag)
        except self._errors as exc:  # a plain worker would run it too
            logger.debug("Redis has not noted the start of a task: %r", exc)
            return True
        if not is_open and tag.startswith(self.prefix):
            self.is_given_up = True
            return False
        return True
