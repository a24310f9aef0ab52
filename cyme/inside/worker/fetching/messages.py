"""The messages of a worker's sessions, from their delivery until they are settled."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from itertools import count
from math import inf
from typing import Any

from kombu.utils.json import dumps

from cyme.inside.worker.error_texts import error_text
from cyme.worker_protocol.sessions.identity import Identity, Session
from cyme.worker_protocol.sessions.scripts import MARK_S
from cyme.worker_protocol.sessions.store import SessionStore, Survey, list_key, session_of


class Messages:
    """Any thread may call its methods, but only the consumer calls ``open`` and ``abandon``.

    Attributes:
        prefix: The beginning of the tags of the current session.
        is_given_up: Another process has closed the current session, or there is none.
        reached_at: When the last renewal began that Redis has answered.
        unsettled: The tags that Celery has settled and Redis has not confirmed, and whether each
            message goes back to its queue.
    """

    store: SessionStore

    def __init__(self, node: str) -> None:
        self._worker = Identity.of_this_process(node)
        self._key = self._worker.key
        # After HUP, the process has the identity of its earlier run, whose sessions have ended.
        self._numbers = count(int(time.monotonic() * 1000))
        self._lock = threading.Lock()
        self._session: Session | None = None
        self._server = ""  # of that session
        self._earlier: list[Session] = []  # they may still have messages
        self._begun: dict[str, Any] = {}  # the requests of unsettled tasks, by their tags
        self._delivered: dict[str, Any] = {}  # the messages that Redis should have a record of
        self._dropped: list[str] = []  # the tags that ``abandon`` has yet to return
        self._unrecorded: tuple[str, str, str, str] | None = None
        self._extended_at = time.time()  # by the clock that Kombu reads
        self.reached_at = -inf
        self.prefix = ""
        self.is_given_up = False
        self.unsettled: dict[str, bool] = {}

    def owns(self, tag: object) -> bool:
        return isinstance(tag, str) and tag.startswith(self._key)

    @property
    def may_count_as_dead(self) -> bool:
        return time.monotonic() - self.reached_at > MARK_S / 2

    def check_allowed(self) -> None:
        """Make the consumer reconnect after a refusal, so that it finds out what Redis allows."""
        if refusal := self.store.refusal:
            raise ConnectionError(f"Redis refuses a command of Cyme: {error_text(refusal)}")

    # Sessions

    def open(self, store: SessionStore, server: str, goes_on: Callable[[Any], bool]) -> None:
        """Open the session of a new connection, and close the earlier ones.

        Args:
            goes_on: Returns whether Celery will still settle the message of a request.
        """
        session = Session(next(self._numbers), self._worker)
        self.store = store
        if server == self._server:  # any other has not lost the records, but never had them
            self._repair(store, self._delivered.copy())
        if self._unrecorded:
            self.record(*self._unrecorded)
        store.renew(session)
        if not self.prefix:
            self._earlier = store.earlier_sessions(session)
        with self._lock:
            earlier = self._session
            self._session = session
            self._server = server
            self.prefix = f"{session.id}:"
            self.is_given_up = False
            self._drop_waiting(goes_on)
        if earlier is not None:
            self._earlier.append(earlier)
        self.keep(store)

    def abandon(self, store: SessionStore, goes_on: Callable[[Any], bool]) -> None:
        """Go on without a session, and return the messages whose tasks this worker will not run.

        Redis may refuse to close the last session. ``keep`` does that once it is allowed.
        """
        self.store = store
        self.end_session(goes_on)
        if unrecorded := self._unrecorded:
            self.record(*unrecorded)
            self._dropped.append(unrecorded[0])
        self.flush(store)
        while self._dropped:  # the newest goes first, so the oldest ends up at the very front
            store.put_back(self._dropped[-1])
            self._dropped.pop()

    def end_session(self, goes_on: Callable[[Any], bool]) -> None:
        """Leave the current session to ``keep``, which closes it."""
        with self._lock:
            if self._session is not None:
                self._earlier.append(self._session)
            self._session = None
            self.is_given_up = True
            self._dropped += self._drop_waiting(goes_on)

    def close_session(self, stays: Callable[[Any, Any], bool]) -> None:
        """Close the current session now, and return its messages but those that stay.

        Args:
            stays: Gets a message, and its request if the task has begun.
        """
        self._repair(self.store, self._delivered.copy())
        with self._lock:
            if self._session is not None:
                self._earlier.append(self._session)
            self._session = None
            self.is_given_up = True
            delivered = self._delivered.copy()
            self._delivered = {
                tag: each for tag, each in delivered.items() if stays(each, self._begun.get(tag))
            }
            self._begun = {tag: self._begun.get(tag) for tag in self._delivered}
        self.keep(self.store)

    def _drop_waiting(self, goes_on: Callable[[Any], bool]) -> list[str]:
        """Forget the messages that Celery has dropped with its connection; return their tags."""
        dropped = []
        for tag in self._delivered.copy():
            request = self._begun.get(tag)
            if request is None or not goes_on(request):
                self._begun.pop(tag, None)
                self._delivered.pop(tag, None)
                dropped.append(tag)
        return dropped

    def keep(self, store: SessionStore) -> Survey:
        """Renew the sessions, repeat what has failed, and return what this worker will not run."""
        session = self._session
        earlier = self._earlier.copy()
        began_at = time.monotonic()
        is_open, survey = store.renew(session) if session else (True, store.survey())
        if not is_open and session is self._session:
            self.is_given_up = True
        self.reached_at = began_at
        if (tags := self.tags_to_extend(store)) is not None:
            store.extend(tags)
            self.note_extended()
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
        return survey

    def open_sessions(self) -> list[Session]:
        session = self._session
        return [*self._earlier, session] if session else self._earlier.copy()

    def tags_to_extend(self, store: SessionStore) -> list[str] | None:
        """Return None until the next extension is due."""
        is_due = abs(time.time() - self._extended_at) >= store.extension_period_s
        return list(self._delivered.copy()) if is_due else None

    def note_extended(self) -> None:
        self._extended_at = time.time()

    def finish(self) -> None:
        """Return the messages that are still on their way to a stopping worker."""
        self.flush(self.store)
        if self._session is None:  # closing it has returned them
            return
        self._repair(self.store, self._delivered.copy())
        self.store.return_all(self._session, {*self._delivered.copy(), *self.unsettled.copy()})

    def _repair(self, store: SessionStore, messages: Mapping[str, Any]) -> None:
        """Write the records that Redis has lost, before the worker drops its own copies."""
        tags = [each for each in messages if each.startswith(self.prefix)]
        lost = [
            tag
            for tag, looks_moved in store.unrecorded(session_of(self.prefix), tags)
            if not (looks_moved and _may_have_moved(messages[tag]))
        ]
        store.record_all_again((tag, *record_of(messages[tag])) for tag in lost)
        for tag in lost:
            if tag not in self._delivered:  # another thread has settled it meanwhile
                self.settle(tag, requeue=False)

    # Messages

    def record(self, tag: str, key: str, queue: str, text: str) -> None:
        """Record a popped message. If that fails, the next connection returns the message."""
        self._unrecorded = tag, key, queue, text
        self.store.record(tag, key, queue, text)
        self._unrecorded = None

    def note_delivered(self, message: Any) -> None:
        message.cyme_delivered_at = time.time()
        self._delivered[message.delivery_tag] = message

    def begin(self, tag: str, request: Any) -> bool:
        """Note that a task begins, unless its message goes back to its queue."""
        with self._lock:
            is_kept = tag.startswith(self.prefix) and tag in self._delivered
            may_begin = is_kept and not self.is_given_up
            if may_begin:
                self._begun[tag] = request
        return may_begin

    def release(self, tag: str, *, is_back_from_pool: bool) -> bool:
        """Keep a task from beginning, unless it has begun. ``put_back`` must follow."""
        with self._lock:
            if tag not in self._delivered or (tag in self._begun and not is_back_from_pool):
                return False
            self.note_settled(tag, requeue=True)  # so ``keep`` returns it if ``put_back`` fails
        return True

    def put_back(self, tag: str) -> None:
        """Return a released message to the front of its queue."""
        self.store.put_back(tag)
        self.confirm([tag])

    def repair(self, messages: Collection[Any]) -> None:
        self._repair(self.store, {each.delivery_tag: each for each in messages})

    def give_up(self, tag: str) -> bool:
        """Undo ``begin`` for a session that is closed, unless this worker has closed it since."""
        with self._lock:
            is_current = tag.startswith(self.prefix)
            if is_current:
                self.is_given_up = True
                self._begun.pop(tag, None)
        return is_current

    def note_settled(self, tag: str, *, requeue: bool) -> None:
        self.unsettled[tag] = requeue
        self._begun.pop(tag, None)
        self._delivered.pop(tag, None)

    def confirm(self, tags: Collection[str]) -> None:
        for tag in tags:
            self.unsettled.pop(tag, None)

    def settle(self, tag: str, *, requeue: bool) -> None:
        """Acknowledge or reject a message, and wait for Redis."""
        try:
            if requeue and (message := self._delivered.get(tag)):
                self._repair(self.store, {tag: message})
        finally:
            self.note_settled(tag, requeue=requeue)
        self.store.settle(tag, requeue=requeue)
        self.confirm([tag])

    def flush(self, store: SessionStore) -> None:
        for tag, requeue in self.unsettled.copy().items():
            store.settle(tag, requeue=requeue)
            self.confirm([tag])


def record_of(message: Any) -> tuple[str, str, str]:
    """Return the list, the queue and the text of a delivered message."""
    raw = message._raw  # noqa: SLF001 - as Kombu records it
    channel = message.channel
    priority = channel._get_message_priority(raw)  # noqa: SLF001
    return list_key(channel, raw.queue, priority), raw.queue, dumps(raw)


def _may_have_moved(message: Any) -> bool:
    """Return whether a limit may have parked a message, or its visibility timeout may be over."""
    age_s = time.time() - message.cyme_delivered_at
    return hasattr(message, "cyme_is_parking") or age_s > float(message.channel.visibility_timeout)
