"""Returns the tasks of dead workers on Redis. ``cyme.inside.worker.fetching`` has the argument."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, Final

import redis
from kombu import Connection
from kombu.utils.scheduling import CYCLE_ALIASES

from cyme.brokers.interfaces import OwnWorkers, ReturnedTasks
from cyme.worker_protocol.sessions.identity import Session
from cyme.worker_protocol.sessions.returns import SILENT
from cyme.worker_protocol.sessions.scripts import MARK_S, READ_KEY
from cyme.worker_protocol.sessions.store import (
    NO_NOTIFICATIONS,
    NOTIFICATION_TIMEOUT_S,
    Observer,
    SessionStore,
)

#: The branch renews the mark of a living worker that has fewer seconds left than this.
RENEW_BELOW_S: Final = MARK_S / 2

#: While no mark is overdue, the branch surveys the marks of all workers this often, in seconds.
#: With one more round, that is still less than the gap that an observer takes for an outage.
MARKS_SURVEY_PERIOD_S: Final = 20.0

#: After Redis has refused a step, the branch tries again in this many seconds.
RETRY_AFTER_REFUSAL_S: Final = 30.0

_MAY_LOSE: Final = (
    "A worker that dies while it takes a message loses that message, as a plain one does."
)


class Sessions:
    """Looks after the sessions at one broker."""

    def __init__(self) -> None:
        self._observer = Observer()
        self._refused_until = self._survey_at = 0.0
        self._own: set[Session] = set()
        self._expects_own = False

    def expect_own(self) -> None:
        """Note that the branch runs workers here, which may open a session at any time."""
        self._expects_own = True

    def tend(self, channel: Any, own: OwnWorkers) -> list[ReturnedTasks]:
        """Close the sessions of dead workers, and renew those of the branch's blocked workers."""
        returned: list[ReturnedTasks] = []
        if time.monotonic() >= self._refused_until:
            try:
                returned.extend(self._tend(SessionStore(channel, channel.pool), own))
            except redis.ResponseError:  # the workers have no sessions either, or Redis is full
                self._refused_until = time.monotonic() + RETRY_AFTER_REFUSAL_S
        return returned

    def _tend(self, store: SessionStore, own: OwnWorkers) -> Iterator[ReturnedTasks]:
        if not (self._expects_own or self._own) and time.monotonic() < self._survey_at:
            return
        marked = store.sessions(own.marker)
        # The branch remembers the last session of each worker, because Redis may evict the marks.
        workers = {each.worker for each in marked}
        self._own = marked | {each for each in self._own if each.worker not in workers}
        deaths = dict.fromkeys(self._silent(store, own), SILENT)
        for session in self._own:
            if reason := own.proof_of_death(session.worker):
                deaths[session] = reason
        for session, reason in deaths.items():
            count = store.close_dead(session, reason)
            self._own.discard(session)
            if count:
                yield ReturnedTasks(session.worker.node, reason, count)

    def _silent(self, store: SessionStore, own: OwnWorkers) -> list[Session]:
        """Return the sessions whose marks prove a death, and renew those of blocked workers."""
        if time.monotonic() < self._survey_at:
            return []
        survey = store.survey()
        if not survey.left_s:
            self._survey_at = time.monotonic() + MARKS_SURVEY_PERIOD_S
        living = {each for each in survey.left_s if own.lives(each.worker)}
        for session in living:
            if survey.left_s[session] < RENEW_BELOW_S:
                store.renew(session)
                store.extend(store.tags_of(session))
        return [each for each in self._observer.silent(survey) if each not in living]


def fetch_refusal(connection: Connection) -> str:
    """Return what the reliable fetch cannot do on a Redis, and why; empty if it is whole."""
    channel = connection.default_channel
    store = SessionStore(channel, channel.pool)
    try:
        store.check()
        popping = store.popping_worker()
    except redis.ResponseError as exc:
        return (
            "The tasks of a dead worker wait for the visibility timeout, and a longer task runs "
            f"twice. Redis refuses a step of a script on the keys unacked.cyme*: {_first(exc)}."
        )
    try:
        if not _sends_notifications(channel.pool, store):
            return f"{_MAY_LOSE} {NO_NOTIFICATIONS}."
    except redis.ResponseError as exc:
        return f"{_MAY_LOSE} Redis refuses CLIENT TRACKING: {_first(exc)}."
    if channel.queue_order_strategy not in CYCLE_ALIASES:
        return f"{_MAY_LOSE} The application has its own queue_order_strategy."
    if popping:
        return (
            f"{_MAY_LOSE} This applies to {popping}, and to any worker that shares more than three "
            "queues or priorities with a plain worker. It could not take turns with that otherwise."
        )
    return ""


def _sends_notifications(pool: Any, store: SessionStore) -> bool:
    """Change a key that a second connection tracks, as a worker does when it connects."""
    can_hear = redis.VERSION >= (5,)  # notifications need the protocol 3
    options = {"protocol": 3} if can_hear else {}
    tracking = pool.connection_class(**pool.connection_kwargs | options)
    try:
        tracking.send_command("CLIENT", "TRACKING", "ON", "NOLOOP")
        tracking.read_response()
        tracking.send_command("EVAL", READ_KEY, 1, store.checked_key)
        tracking.read_response()
        store.check()
        return not can_hear or bool(tracking.can_read(NOTIFICATION_TIMEOUT_S))
    finally:
        tracking.disconnect()


def _first(error: Exception) -> str:
    """Return an error of Redis without the arguments and the script that it quotes."""
    return str(error).partition(", with args")[0].partition(" script: ")[0].rstrip(". ")
