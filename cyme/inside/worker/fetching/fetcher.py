"""Sends the requests that ``rules`` decides on, in place of Kombu's ``BRPOP``.

The main link carries takes, notifications and all commands whose answer nobody waits for. Each wait
has a link of its own, because Redis serves no other command on a blocked connection.
"""

from __future__ import annotations

import json
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any

from celery.worker import state

from cyme.inside.worker.fetching.link import Link
from cyme.inside.worker.fetching.lists import Lists, Source
from cyme.inside.worker.fetching.loop import Loop
from cyme.inside.worker.fetching.messages import Messages
from cyme.inside.worker.fetching.replies import Push, Refused
from cyme.inside.worker.fetching.rules import (
    POPPING_S,
    Capacity,
    EndTurn,
    Planner,
    Pop,
    Probe,
    Request,
    Take,
    Wait,
)
from cyme.inside.worker.fetching.waiting import WaitingLinks
from cyme.inside.worker.passing_on import slots_of
from cyme.inside.worker.redis_pools import private_pool
from cyme.worker_protocol.sessions import scripts
from cyme.worker_protocol.sessions.refusals import is_lasting
from cyme.worker_protocol.sessions.store import NO_NOTIFICATIONS, NOTIFICATION_TIMEOUT_S, session_of

#: A take has at most this many messages.
TAKE_MAX = 16

#: A wait lasts this many seconds. A worker that freezes can still get a message for so long.
WAIT_TIMEOUT_S = 5
#: It lasts as long as ``BRPOP`` does while a task runs that may block the worker.
SHORT_WAIT_TIMEOUT_S = 1
#: The worker checks its tracked lists this often, in seconds. That also finds a dead connection.
LOOK_PERIOD_S = 10.0
#: A connection is dead if Redis answers another one after this one was silent for so many seconds.
SILENT_LINK_S = 15.0
#: A stopping worker waits this long for each of its last answers, in seconds.
LAST_ANSWER_S = 2.0
#: The worker names an inbox to Redis again after this many seconds, in case Redis has lost that.
INBOX_NOTICE_PERIOD_S = 600.0

#: Stands for the list of a pop among the waiting links.
_ALL_LISTS = ""


class Fetcher:
    """Serves one channel in one session. Only the consumer calls it, unless a method says so.

    Args:
        deliver: Gets a message's text, its queue and its tag.
        can_block: Whether a task can block the consumer, as in a solo or a greenlet pool.
    """

    def __init__(
        self,
        consumer: Any,
        messages: Messages,
        deliver: Callable[[str, str, str], None],
        *,
        can_block: bool,
        pops_until: float,
    ) -> None:
        self._consumer = consumer
        self._channel = consumer.task_consumer.channel
        self._messages = messages
        self._deliver = deliver
        self._can_block = can_block
        self._store = messages.store
        self._prefix = messages.prefix
        self._keys = self._store.keys_of(session_of(self._prefix))
        self._is_solo = can_block and not consumer.pool.is_green
        self._lists = Lists(self._channel, consumer.app.conf)
        is_single = can_block or consumer.app.conf.get("worker_disable_prefetch")
        self._planner = Planner(
            batch=1 if is_single else TAKE_MAX, can_block=can_block, pops_until=pops_until
        )
        self._pool = private_pool(self._channel)
        self.loop = Loop(consumer, self._channel.connection.cycle)
        self._waiting = WaitingLinks(self._pool, self.loop)
        self._acks: deque[str] = deque()
        self._noticed_at: dict[str, float] = {}
        self._number = 0  # of the next tag
        self._is_taking = False
        self._look_at = -inf

    @property
    def pops_until(self) -> float:
        return self._planner.pops_until

    def start(self) -> None:
        """Connect. Raises ``Refused`` if this Redis sends no notifications."""
        self._open_link()
        self._prove_notifications()
        self.loop.start(self.ask)
        self.loop.add(self._link.fd, self._read)
        self._waiting.open()
        if self._consumer.restart_count > 0:
            self._planner.on_reconnected(time.monotonic())

    def finish(self) -> None:
        """Leave all lines for good, and read the last answers."""
        self._perform(EndTurn(scripts.LAST_TURN))
        self._link.flush()
        self._link.drain(LAST_ANSWER_S)

    def stop(self) -> None:
        # The answer of a pop is the only copy. So is that of a wait, if its inbox is out of reach.
        for key, link in self._waiting.busy.copy().items():
            with suppress(*self._consumer.connection_errors, self._channel.ResponseError):
                if key == _ALL_LISTS:
                    link.drain(LAST_ANSWER_S)
                elif self._store.refusal:
                    link.drain(WAIT_TIMEOUT_S + LAST_ANSWER_S)
        self.loop.stop()
        self._waiting.close()
        self._link.close()

    # For any thread or greenlet

    def acknowledge(self, tag: str) -> None:
        """Send an acknowledgement before the consumer waits again, or a task can block it."""
        self._messages.note_settled(tag, requeue=False)
        if self._can_block:
            self._link.post(*self._acknowledgement([tag]))
        else:
            self._acks.append(tag)

    def note_start(self, tag: str) -> None:
        self._link.post(self._script(scripts.START, [], [tag]), self._on_started)

    # In the consumer's loop

    def ask(self) -> None:
        """Send the requests that are due. The loop calls this before it waits."""
        if self._messages.is_given_up:
            raise ConnectionError(scripts.CLOSED_ERROR)
        self._messages.check_allowed()
        now = time.monotonic()
        if self._lists.follow():
            self._planner.on_consuming(self._lists.by_likelihood())
        if self._is_solo and any(each.is_readable() for each in self._links()):
            return  # an urgent message may have arrived during the last task
        while self._acks and not self._is_taking:  # otherwise they go with the next take
            count = min(len(self._acks), scripts.ARGUMENTS_MAX)
            self._link.send(*self._acknowledgement([self._acks.popleft() for _ in range(count)]))
        for request in self._planner.decide(self._capacity(), now):
            self._perform(request)
        if now >= self._look_at:
            self._look(now)
        self._link.flush()
        self.loop.wake_at(self._planner.due_at)

    def leave_lines(self) -> None:
        """Leave new messages to other workers, because a task is about to block this one."""
        for request in self._planner.decide(Capacity(0, 0, 0), time.monotonic()):
            self._perform(request)
        with suppress(ConnectionError):
            self._link.flush()

    def _capacity(self) -> Capacity:
        qos = self._channel.qos
        slots = 1 if self._is_solo else slots_of(self._consumer.controller)
        return Capacity(
            room=(qos.can_consume_max_estimate() or TAKE_MAX) if qos.can_consume() else 0,
            free_slots=max(0, slots - len(state.reserved_requests)),
            connections=self._waiting.resize(self._planner.wanted_connections),
        )

    def _perform(self, request: Request) -> None:
        if isinstance(request, Take):
            self._take(request)
        elif isinstance(request, Wait):
            self._wait(request)
        elif isinstance(request, Pop):
            self._pop(request)
        elif isinstance(request, Probe):
            self._probe()
        elif isinstance(request, EndTurn):
            self._link.send(self._script(scripts.END_TURN, [], [request.turn]), self._note_refusal)
        else:  # if Redis refuses this, the wait times out or passes its message on
            self._link.send(("CLIENT", "UNBLOCK", self._waiting.busy[request.key].id))

    # Takes

    def _take(self, take: Take) -> None:
        sources = self._lists.in_order(take.keys)[: scripts.ARGUMENTS_MAX]
        first = self._number
        self._number = self._number + take.most
        arguments = [*self._terms(take), self._prefix, first, take.most]
        for each in sources:
            arguments += (each.rank, json.dumps(each.queue))
        words = self._script(scripts.TAKE, [each.key for each in sources], arguments)
        self._link.send(words, partial(self._on_taken, sources, first))
        self._is_taking = True

    def _on_taken(self, sources: Sequence[Source], first: int, reply: Any) -> None:
        self._is_taking = False
        if self._checked(reply) is None:
            self._planner.on_take_late()
            return
        taken = [(sources[place - 1], text) for place, text in reply[0]]
        empty = [sources[place - 1].key for place in reply[1]]
        self._planner.on_taken([source.key for source, _ in taken], empty, time.monotonic())
        for number, (source, text) in enumerate(taken, first):
            self._lists.on_delivery(source.queue)
            self._deliver(text, source.queue, f"{self._prefix}{number}")

    # Waits

    def _wait(self, wait: Wait) -> None:
        link = self._waiting.acquire(wait.key)
        now = time.monotonic()
        queue = self._lists.queue_of(wait.key)
        inbox = self._keys.inbox(wait.key)
        tag = self._next_tag()
        if now - self._noticed_at.get(wait.key, -inf) > INBOX_NOTICE_PERIOD_S:
            self._noticed_at[wait.key] = now
            link.send(self._script(scripts.NOTE_INBOX, [], [wait.key]))
        may_block = self._can_block and state.reserved_requests
        timeout_s = SHORT_WAIT_TIMEOUT_S if may_block else WAIT_TIMEOUT_S
        moved: list[Any] = []
        # BLMOVE does the same, but needs Redis 6.2.
        link.send(("BRPOPLPUSH", wait.key, inbox, timeout_s), moved.append)
        arguments = [*self._terms(wait), tag, json.dumps(queue)]
        link.send(
            self._script(scripts.CLAIM, [wait.key, inbox], arguments),
            lambda claim: self._on_claimed(wait.key, queue, tag, moved[0], claim),
        )
        link.flush()

    def _on_claimed(self, key: str, queue: str, tag: str, moved: Any, claim: Any) -> None:
        self._waiting.release(key)
        now = time.monotonic()
        if is_lasting(claim):
            self._note_refusal(claim)
            if isinstance(moved, str):
                self._store.put_back_unclaimed(key, self._keys.inbox(key), moved)
            self._messages.check_allowed()
        elif isinstance(moved, Refused):  # a full Redis refuses it, and still allows takes
            self._planner.on_wait_refused(key, now)
        elif moved is None:
            self._planner.on_wait_ended(key, now)
        elif self._checked(claim) == scripts.PASSED_ON:
            self._planner.on_wait_late(key, now)
        else:
            # Without an answer, Redis has lost the inbox, or the session's end has emptied it.
            if claim is None and not self._store.record_again(tag, key, queue, moved):
                raise ConnectionError(scripts.CLOSED_ERROR)
            self._planner.on_wait_ended(key, now, has_message=True, has_more=claim != 0)
            self._lists.on_delivery(queue)
            self._deliver(moved, queue, tag)

    # Beside a plain worker

    def _probe(self) -> None:
        queues = self._consumer.task_consumer.queues
        routes = sorted({route for each in queues for route in (each.name, each.routing_key)})
        arguments = [time.time(), self._consumer.hostname, int(POPPING_S), *routes]
        words = self._script(scripts.PROBE, [self._keys.popping], arguments)
        self._link.send(words, self._on_probed)

    def _on_probed(self, has_found: Any) -> None:
        if has_found == 1:
            self._planner.on_plain_worker(time.monotonic())

    def _pop(self, pop: Pop) -> None:
        queues = {each.key: each.queue for each in self._lists.in_order(pop.keys)}
        link = self._waiting.acquire(_ALL_LISTS)
        link.post(("BRPOP", *queues, SHORT_WAIT_TIMEOUT_S), partial(self._on_popped, queues))

    def _on_popped(self, queues: Mapping[str, str], reply: Any) -> None:
        self._waiting.release(_ALL_LISTS)
        self._planner.on_pop_ended()
        if self._checked(reply) is not None:
            (key, text) = reply
            tag = self._next_tag()
            self._messages.record(tag, key, queues[key], text)
            self._lists.on_delivery(queues[key])
            self._deliver(text, queues[key], tag)

    # The main link

    def _open_link(self) -> None:
        link = Link(self._pool, self._on_push)
        # With NOLOOP, the worker's own takes cause no notification.
        link.open(("CLIENT", "TRACKING", "ON", "NOLOOP"))
        self._link = link

    def _prove_notifications(self) -> None:
        """Change a tracked key, because a server may accept tracking and track nothing."""
        reading = ("EVAL", scripts.READ_KEY, 1, self._store.checked_key)
        is_notified = False
        try:
            is_notified = self._link.is_notified(reading, self._store.check, NOTIFICATION_TIMEOUT_S)
        finally:
            if not is_notified:
                self._link.close()
        if not is_notified:
            raise Refused(NO_NOTIFICATIONS)

    def _read(self) -> None:
        try:
            data = self._link.receive()
        except ConnectionError:
            if self._is_taking or not self._can_block:
                raise
            # Redis closes a connection as idle while a long task blocks the worker.
            self._reopen_link()
        else:
            self._link.read(data)

    def _reopen_link(self) -> None:
        self.loop.remove(self._link.fd)
        self._link.close()
        try:
            self._open_link()
        except Refused as exc:  # the next connection does without notifications
            raise ConnectionError(str(exc)) from exc
        self.loop.add(self._link.fd, self._read)
        self._planner.on_untracked()
        self._messages.flush(self._store)

    def _on_push(self, push: Push) -> None:
        if push.items[0] != "invalidate":
            return
        keys = push.items[1]
        if keys is None:  # a database was flushed
            self._planner.on_untracked()
        elif self._keys.closed in keys:
            self._link.send(("EXISTS", self._keys.closed), self._on_closed)
        self._planner.on_changed(keys or ())

    def _look(self, now: float) -> None:
        self._look_at = now + LOOK_PERIOD_S
        for link in self._links():
            # A Redis that stands still answers nobody, and a reconnect would only do harm.
            is_overdue = self._messages.reached_at > link.silent_since + SILENT_LINK_S
            if is_overdue and not link.is_readable(LAST_ANSWER_S):
                raise ConnectionError("Redis answers on a new connection, but not on this one.")
        if self._link.silent_since == inf:
            self._link.send(("EXISTS", self._keys.closed, *self._planner.tracked), self._on_look)

    def _on_look(self, reply: Any) -> None:
        if self._checked(reply):
            self._planner.on_untracked()

    def _on_closed(self, reply: Any) -> None:
        self._messages.is_given_up |= reply == 1

    def _on_started(self, is_open: Any) -> None:
        self._note_refusal(is_open)
        self._messages.is_given_up |= is_open == 0

    def _acknowledgement(self, tags: list[str]) -> tuple[Sequence[object], Callable[[Any], None]]:
        def on_reply(reply: Any) -> None:
            self._checked(reply)
            self._messages.confirm(tags)

        return self._script(scripts.ACKNOWLEDGE, [], tags), on_reply

    def _next_tag(self) -> str:
        self._number += 1
        return f"{self._prefix}{self._number - 1}"

    def _links(self) -> list[Link]:
        return [self._link, *self._waiting.busy.values()]

    def _terms(self, request: Take | Wait) -> list[object]:
        return [request.turn, int(request.ends_turn), self._store.record_time()]

    def _script(self, script: str, keys: list[str], arguments: Sequence[object]) -> list[object]:
        return ["EVAL", script, len(self._keys) + len(keys), *self._keys, *keys, *arguments]

    def _note_refusal(self, reply: Any) -> None:
        if is_lasting(reply):
            self._store.refusal = reply

    def _checked(self, reply: Any) -> Any:
        if not isinstance(reply, Refused):
            return reply
        self._messages.is_given_up |= scripts.CLOSED_ERROR in str(reply)
        self._note_refusal(reply)
        self._messages.check_allowed()
        raise ConnectionError(str(reply))
