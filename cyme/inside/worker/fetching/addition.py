"""Connects the reliable fetch to Kombu's channel and to Celery's consumer.

A Redis that sends no notifications leaves the taking to Kombu's ``BRPOP``, and the worker records
each message in a second step. One that refuses the sessions leaves everything to Kombu.

The worker finds that out at each connect, and a later refusal makes it reconnect. If Redis passes
the checks and still refuses a request, the worker soon leaves everything to Kombu too. So a refusal
ends the worker only if it would end a plain one.
"""

from __future__ import annotations

import logging
import sys
import threading
from contextlib import suppress
from itertools import count
from math import inf
from typing import Any
from weakref import WeakSet

from celery import bootsteps
from celery.worker import state
from kombu.transport import virtual
from kombu.utils.scheduling import CYCLE_ALIASES
from vine import promise

from cyme.inside.worker.deliveries import fields_of, note_queues, queue_of
from cyme.inside.worker.error_texts import error_text
from cyme.inside.worker.fetching import kombu_scripts
from cyme.inside.worker.fetching.fetcher import Fetcher
from cyme.inside.worker.fetching.keeper import Keeper
from cyme.inside.worker.fetching.messages import Messages, record_of
from cyme.inside.worker.fetching.replies import Refused
from cyme.inside.worker.fetching.reserved import ReservedTasks
from cyme.inside.worker.fetching.starts import Starts
from cyme.inside.worker.hooks import Hooks
from cyme.inside.worker.life.lifecycle import Life, LifecycleEvent
from cyme.inside.worker.passing_on import is_passed_on, pass_on_waiting
from cyme.inside.worker.running_jobs import keep_running_jobs
from cyme.inside.worker.slots import in_pool
from cyme.worker_protocol.additions import KEEPS_KEY
from cyme.worker_protocol.commands import RETURNED_EVENT
from cyme.worker_protocol.sessions.returns import return_of
from cyme.worker_protocol.sessions.store import SessionStore

logger = logging.getLogger(__name__)

_MAY_LOSE = "A message is lost if this worker dies while it takes that message"

#: After refusals have ended this many connections in a row, the next one has no session.
REFUSED_CONNECTIONS_MAX = 2


def install(hooks: Hooks) -> None:
    with hooks.app.connection_for_read() as connection:  # it is not opened
        is_redis = connection.get_transport_cls().driver_type == "redis"
        if not is_redis or not connection.transport_options.get("ack_emulation", True):
            return
        errors = (*connection.connection_errors, *connection.channel_errors)
    kombu = sys.modules["kombu.transport.redis"]
    messages = Messages(hooks.worker.hostname)
    fetching = Fetching(kombu, messages, hooks.life, can_block=hooks.can_tasks_block)
    note_queues(hooks)
    hooks.add_step("consumer", ReportSession, fetching=fetching)
    hooks.on(LifecycleEvent.CONSUMING, fetching.start)
    hooks.on(LifecycleEvent.CONSUMER_STOPPED, fetching.stop)
    hooks.on(LifecycleEvent.SILENT, fetching.give_back_waiting)
    hooks.on_withdrawal(fetching.withdraw)
    hooks.extend_consumer(_Waking, fetching=fetching)
    keep_running_jobs(hooks)
    hooks.before_start(Starts(messages, fetching, errors, is_solo=hooks.is_solo))
    hooks.on_message(_report_return)
    hooks.wrap(kombu.QoS, "append", fetching.append)
    hooks.wrap(kombu.QoS, "ack", fetching.acknowledge)
    hooks.wrap(kombu.QoS, "reject", fetching.reject)
    hooks.wrap(kombu.QoS, "restore_unacked", fetching.restore_unacked)
    kombu_scripts.install(hooks, kombu)
    hooks.wrap(kombu.MultiChannelPoller, "_register_BRPOP", fetching.register_brpop)
    hooks.wrap(kombu.MultiChannelPoller, "get", fetching.poll)
    hooks.wrap(kombu.MultiChannelPoller, "handle_event", fetching.handle_event)


def _report_return(consumer: Any, message: Any) -> bool:
    """Send the event of a return. Whoever returned the message may have no way to send one."""
    last = return_of(message.properties)
    if last is not None and consumer.event_dispatcher:
        with suppress(Exception):  # Celery meets the same error, and refuses the message
            fields = fields_of(message)
            consumer.event_dispatcher.send(
                RETURNED_EVENT,
                uuid=fields["id"],
                name=fields["task"],
                queue=queue_of(consumer, message),
                worker=last.node,
                reason=last.reason,
                deaths=last.deaths,
                timestamp=last.at,
            )
    return False


class ReportSession(bootsteps.StartStopStep):  # type: ignore[misc]
    """Adds to the answer to ``stats`` whether the worker has a session."""

    fetching: Fetching

    def info(self, _consumer: Any) -> dict[str, bool]:
        return {KEEPS_KEY: self.fetching.has_session}


class _Waking:
    """A mixin for Celery's ``Consumer``, whose loop would do a deferred call only at a timeout."""

    fetching: Fetching

    def call_soon(self, *args: Any, **kwargs: Any) -> Any:
        call = super().call_soon(*args, **kwargs)  # type: ignore[misc]
        self.fetching.wake()
        return call


class Fetching:
    """Serves the channel from which the consumer takes its tasks. Other channels stay Kombu's.

    Args:
        kombu: The module of Kombu's transport, which imports redis-py.
        can_block: Whether a task can block the event loop.

    Attributes:
        fetcher: None while Kombu takes the messages, and between two connections.
    """

    def __init__(self, kombu: Any, messages: Messages, life: Life, *, can_block: bool) -> None:
        self._kombu = kombu
        self._life = life
        self._messages = messages
        self._can_block = can_block
        self._keeper = Keeper(messages, life)
        self._reserved = ReservedTasks(messages)
        self._thread = 0  # or greenlet, of the consumer
        self._consumer: Any = None
        self._channel: Any = None  # it has the current session
        self._channels: WeakSet[Any] = WeakSet()  # they have had a session
        self._poller: Any = None
        self.fetcher: Fetcher | None = None
        self._arriving = ""  # the tag of the message that is being delivered
        self._numbers = count()
        self._warning = ""
        self._refused_connections = 0
        self._pops_until = -inf

    @property
    def has_session(self) -> bool:
        return self._channel is not None

    # At each connect

    def start(self, consumer: Any) -> None:
        refusal = self._messages.store.refusal if self.has_session else None
        self._refused_connections = self._refused_connections + 1 if refusal else 0
        self._consumer = consumer
        self._channel = None
        channel = consumer.task_consumer.channel
        with channel.conn_or_acquire() as client:
            store = SessionStore(channel, client.connection_pool)
        if refusal and self._refused_connections >= REFUSED_CONNECTIONS_MAX:
            self._leave_to_kombu(store, refusal)
            return
        try:
            store.check()
            self._messages.open(store, self._life.server, self._goes_on)
        except channel.ResponseError as exc:
            self._leave_to_kombu(store, exc)
            return
        self._channel = channel
        self._poller = channel.connection.cycle
        self._channels.add(channel)
        self._keeper.follow(channel)
        self._reserved.start(consumer)
        if channel.queue_order_strategy not in CYCLE_ALIASES:
            logger.warning("%s, because the application orders the queues itself.", _MAY_LOSE)
            return
        fetcher = Fetcher(
            consumer,
            self._messages,
            self._deliver,
            can_block=self._can_block,
            pops_until=self._pops_until,
        )
        try:
            fetcher.start()
        except (Refused, channel.ResponseError) as exc:
            self._warn(_MAY_LOSE, exc)
            return
        self._thread = threading.get_ident()
        self.fetcher = fetcher
        self._close_brpop()

    def stop(self) -> None:
        self._reserved.stop()
        fetcher = self.fetcher
        self.fetcher = None
        if fetcher is None:
            return
        # After a lost connection, the next one or the end of the session does the rest.
        errors = (*self._consumer.connection_errors, self._channel.ResponseError)
        has_finished = False
        with suppress(*errors):
            if self._life.is_stopping:
                fetcher.finish()
                has_finished = True
        fetcher.stop()
        self._pops_until = fetcher.pops_until
        if has_finished:  # only now, because an open wait could still move a message into its inbox
            with suppress(*errors):
                self._messages.finish()

    def give_back_waiting(self, worker: Any) -> None:
        """Return the tasks that have not begun, in place of a consumer that hangs."""
        if self.has_session:
            pass_on_waiting(worker.pool)
            self._messages.close_session(_stays)

    def withdraw(self) -> None:
        """Leave everything to Kombu for good. The keeper closes the session."""
        self._channel = None
        self._messages.end_session(self._goes_on)

    def _leave_to_kombu(self, store: SessionStore, refusal: Exception) -> None:
        self._warn("The tasks of a dead worker wait for the visibility timeout", refusal)
        # The records stay if this fails, so their messages return after the visibility timeout.
        with suppress(self._consumer.task_consumer.channel.ResponseError):
            self._messages.abandon(store, self._goes_on)

    def _goes_on(self, request: Any) -> bool:
        if request.acknowledged:
            if hub := self._consumer.hub:
                _defer_again(hub, request)
            return True
        pool = self._consumer.pool
        is_cancelled = getattr(request, "_already_cancelled", False)
        return not is_cancelled and (not pool.uses_semaphore or request in in_pool(pool, request))

    def _warn(self, effect: str, refusal: Exception) -> None:
        warning = f"{effect}, because Redis refuses a command: {error_text(refusal)}"
        if warning != self._warning:
            self._warning = warning
            logger.warning("%s", warning)

    def _close_brpop(self) -> None:
        """Close Kombu's connection for ``BRPOP``, which mingle may have left in the poller."""
        poller = self._poller
        channel = self._channel
        for key in [each for each in poller._chan_to_sock if each[0] is channel]:  # noqa: SLF001
            sock = poller._chan_to_sock.pop(key)  # noqa: SLF001 - as Kombu does since 5.7
            poller._fd_to_chan.pop(sock.fileno(), None)  # noqa: SLF001
            poller.poller.unregister(sock)
        # Before Kombu 5.7, the poller would stop for good when it learns of a closed connection.
        on_disconnect = poller._on_connection_disconnect  # noqa: SLF001
        poller._on_connection_disconnect = lambda _connection: None  # noqa: SLF001
        try:
            channel.async_pool.disconnect()
        finally:
            poller._on_connection_disconnect = on_disconnect  # noqa: SLF001

    # In the event loop

    def wake(self) -> None:
        """Make the consumer's loop pass again, unless it is about to. Any thread may call this."""
        fetcher = self.fetcher
        if fetcher is not None and (self._can_block or threading.get_ident() != self._thread):
            fetcher.loop.wake()

    def _deliver(self, text: str, queue: str, tag: str) -> None:
        channel = self._channel
        if self.fetcher is None or queue not in channel._active_queues:  # noqa: SLF001
            self._messages.store.put_back(tag)  # its consumer was cancelled meanwhile
            return
        self._arriving = tag
        try:
            channel.connection._deliver(self._kombu.loads(text), queue)  # noqa: SLF001 - as after BRPOP
        finally:
            if self._arriving:  # its queue has ``no_ack``, or Kombu cannot read it
                self._arriving = ""
                self._messages.settle(tag, requeue=False)

    def register_brpop(self, original: Any, poller: Any, channel: Any) -> None:
        if self.fetcher is None or channel is not self._channel:
            original(poller, channel)

    def poll(self, original: Any, poller: Any, *args: Any, **kwargs: Any) -> Any:
        """Ask before a worker without an event loop waits."""
        if poller is self._poller and self.fetcher is not None and not self._consumer.hub:
            self.fetcher.ask()
        return original(poller, *args, **kwargs)

    def handle_event(self, original: Any, poller: Any, fd: int, event: int) -> Any:
        fetcher = self.fetcher
        if fetcher is None or poller is not self._poller or fd not in fetcher.loop.readers:
            return original(poller, fd, event)
        fetcher.loop.readers[fd]()
        return True

    # In place of Kombu's record of unacknowledged messages

    def append(self, original: Any, qos: Any, message: Any, tag: str) -> None:
        channel = self._channel
        if qos.channel is channel and self._arriving:
            message.delivery_tag = self._arriving
            self._arriving = ""
        elif qos.channel is channel and self._is_popped(message):
            message.delivery_tag = f"{self._messages.prefix}{next(self._numbers)}"
            self._messages.store.record(message.delivery_tag, *record_of(message))
        else:
            original(qos, message, tag)
            return
        self._messages.note_delivered(message)
        virtual.QoS.append(qos, message, message.delivery_tag)
        if self.fetcher is None:  # otherwise its next pass checks
            self._messages.check_allowed()

    def _is_popped(self, message: Any) -> bool:
        """Return whether ``BRPOP`` has taken a message from a list, which a broadcast lacks."""
        queue = getattr(message._raw, "queue", "")  # noqa: SLF001 - ``note_queues`` has set it
        is_popped = self.fetcher is None and message.channel is self._channel
        return is_popped and queue not in ("", *self._channel.active_fanout_queues)

    def acknowledge(self, original: Any, qos: Any, tag: str) -> None:
        if not self._messages.owns(tag):
            original(qos, tag)
            return
        virtual.QoS.ack(qos, tag)
        fetcher = self.fetcher
        if fetcher is not None and qos.channel is self._channel:
            fetcher.acknowledge(tag)
            self.wake()
        else:
            self._messages.settle(tag, requeue=False)

    def reject(self, original: Any, qos: Any, tag: str, requeue: bool = False) -> None:
        if not (self._messages.owns(tag) and qos.channel in self._channels):
            original(qos, tag, requeue)
            return
        virtual.QoS.ack(qos, tag)
        self._messages.settle(tag, requeue=requeue)
        self.wake()

    def restore_unacked(self, original: Any, qos: Any, *args: Any, **kwargs: Any) -> Any:
        """Leave the messages of a lost connection to the next one, which knows what runs."""
        if not self._life.is_stopping:
            for tag in list(filter(self._messages.owns, qos._delivered)):  # noqa: SLF001
                del qos._delivered[tag]  # noqa: SLF001 - Kombu returns all of these
        return original(qos, *args, **kwargs)


def _stays(message: Any, request: Any) -> bool:
    """Return whether a silent worker keeps a message, whose request is None until it has begun."""
    if request is None:
        return fields_of(message).get("id") in state.revoked  # as in ``pass_on_waiting``
    return not is_passed_on(request)


def _defer_again(hub: Any, request: Any) -> None:
    """Make sure that the event loop still has the call that settles a request's message.

    If one deferred call meets a lost connection, Kombu drops the others of that pass. Its calls are
    a set, so none is made twice.
    """
    for deferral in (request.on_ack, request.on_reject):
        if isinstance(deferral, promise) and deferral.ready:
            (call,), _ = deferral.value
            if isinstance(call, promise) and not call.ready:
                hub.call_soon(call)
