"""Renews a worker's marks, and returns the tasks of the workers whose marks have expired.

It runs in a thread, because a task of a solo pool blocks the event loop. Under gevent and eventlet
that thread is a greenlet, and ``stand_in`` renews the marks while a task blocks it.

It connects for each round, because small hosted plans allow few connections.
"""

from __future__ import annotations

import threading
from typing import Any

from cyme.inside.worker.fetching.messages import Messages
from cyme.inside.worker.fetching.stand_in import StandIn
from cyme.inside.worker.life.lifecycle import Life
from cyme.inside.worker.life.sleeping import sleep
from cyme.inside.worker.native_threads import has_greenlets
from cyme.inside.worker.redis_pools import private_pool
from cyme.worker_protocol.sessions.refusals import is_lasting
from cyme.worker_protocol.sessions.returns import SILENT
from cyme.worker_protocol.sessions.store import Observer, SessionStore

#: The pause after a round, and after one that failed, in seconds.
KEEPER_ROUND_PERIOD_S = 10.0
RETRY_S = 2.0
#: Redis has this long for each answer, in seconds. The retry must come within ``store.GRACE_MS``.
KEEPER_REDIS_TIMEOUT_S = 15.0


class Keeper:
    def __init__(self, messages: Messages, life: Life) -> None:
        self._life = life
        self._messages = messages
        self._observer = Observer()
        self._target: tuple[SessionStore, Any] | None = None
        self._stand_in = StandIn(messages) if has_greenlets() else None

    def follow(self, channel: Any) -> None:
        """Use the server of the consumer's new channel. The first call starts the thread."""
        pool = private_pool(channel, KEEPER_REDIS_TIMEOUT_S)
        store = SessionStore(channel, pool)
        is_running = self._target is not None
        self._target = (store, pool)
        if not is_running:
            threading.Thread(target=self._run, name="cyme-keeper", daemon=True).start()
        if self._stand_in is not None:
            self._stand_in.follow(store, pool)

    def _run(self) -> None:
        pause_s = KEEPER_ROUND_PERIOD_S
        while True:
            sleep(pause_s)
            if self._life.is_forked:  # a greenlet outlives a fork, which may outlive the worker
                return
            try:
                self._run_round()
            except Exception as exc:  # noqa: BLE001 - the top of a thread; the consumer logs it
                pause_s = KEEPER_ROUND_PERIOD_S if is_lasting(exc) else RETRY_S
            else:
                pause_s = KEEPER_ROUND_PERIOD_S

    def _run_round(self) -> None:
        assert self._target is not None
        store, pool = self._target
        try:
            for session in self._observer.silent(self._messages.keep(store)):
                store.close_dead(session, SILENT)
            if self._stand_in is not None:
                self._stand_in.refresh_login(pool)
        finally:
            pool.disconnect()
