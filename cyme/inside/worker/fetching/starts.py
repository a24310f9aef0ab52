"""Starts only the tasks whose messages the worker still has, and follows them to their end."""

from __future__ import annotations

import logging
from typing import Any, Protocol

from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.fetching.fetcher import Fetcher
from cyme.inside.worker.fetching.messages import Messages
from cyme.inside.worker.gate import Gate
from cyme.inside.worker.passing_on import forget, is_passed_on
from cyme.worker_protocol.sessions.returns import RETURNED

logger = logging.getLogger(__name__)


class _Fetching(Protocol):
    fetcher: Fetcher | None

    def wake(self) -> None: ...


class Starts(Gate):
    """Notes at Redis that a task starts, if its message can return after that.

    Args:
        errors: The errors of a call of Redis.
        is_solo: Celery sends even an early acknowledgement only after the task then.
    """

    def __init__(
        self,
        messages: Messages,
        fetching: _Fetching,
        errors: tuple[type[Exception], ...],
        *,
        is_solo: bool,
    ) -> None:
        self._messages = messages
        self._fetching = fetching
        self._errors = errors
        self._is_solo = is_solo

    def needs_free_process(self, request: Any) -> bool:
        # A task that waits in the pool must not be blamed for a death.
        return RETURNED in request.message.properties

    def admit(self, request: Any) -> bool:
        tag = request.message.delivery_tag
        fetcher = self._fetching.fetcher
        if self._is_solo and fetcher is not None:
            fetcher.leave_lines()
        if request.acknowledged or not self._messages.owns(tag):
            return not is_passed_on(request)
        if self._messages.begin(tag, request) and self._note_start(request, fetcher):
            return True
        # Its message goes back to its queue, or is there already.
        forget(request)
        return False

    def on_slot_free(self) -> None:
        self._fetching.wake()

    def _note_start(self, request: Any, fetcher: Fetcher | None) -> bool:
        """Return False if the session turns out to be closed."""
        tag = request.message.delivery_tag
        # A task that has returned may have killed its worker faster than that could send anything.
        must_ask = RETURNED in request.message.properties or self._messages.may_count_as_dead
        if not (request.task.acks_late or self._is_solo or must_ask):
            return True
        if fetcher is not None and not must_ask:
            fetcher.note_start(tag)
            return True
        try:
            return self._messages.store.start(tag) or not self._messages.give_up(tag)
        except self._errors as exc:  # a plain worker would run it too
            logger.debug("Redis has not noted the start of a task: %s", error_text(exc))
            return True
