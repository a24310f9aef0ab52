"""Event listeners. Each has one greenlet and one connection, and reconnects until stopped."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

import gevent
from amqp.exceptions import AccessRefused, PreconditionFailed

from cyme.base.greenlets.periodic_task import PeriodicTask
from cyme.brokers.connection.calls import reason_of
from cyme.brokers.connection.latency import latency_of
from cyme.brokers.events.amqp import EventQueue
from cyme.brokers.events.files import EventFiles
from cyme.brokers.events.intake import FINISH_S, Intake
from cyme.brokers.events.redis import RedisSubscription
from cyme.brokers.events.redis_protocol import ErrorReply
from cyme.brokers.events.time_slices import TimeSlices
from cyme.brokers.relay import Relay
from cyme.brokers.task_interfaces import EventSink
from cyme.models.broker import REDIS
from cyme.models.records import Broker

logger = logging.getLogger(__name__)

#: The timeout of connecting and subscribing, in seconds.
OPEN_TIMEOUT_S: Final = 8.0

#: The broker counts as hung if a round, including its wait, takes longer than this, in seconds.
RECEIVE_TIMEOUT_S: Final = 45.0

#: The pause after a round that left no backlog, in seconds. It lets events arrive in batches,
#: because waking up costs more than reading an event.
EVENT_BATCH_PAUSE_S: Final = 0.05
#: The same under ``--watch``. Plain workers send small batches, and no release waits for them.
WATCHED_BATCH_PAUSE_S: Final = 0.2

RETRY_S_FIRST: Final = 1.0
RETRY_S_MAX: Final = 10.0
#: The pauses grow slowly, because Redis keeps no events for a listener that comes back late.
RETRY_GROWTH: Final = 1.2

Source = EventFiles | EventQueue | RedisSubscription
#: Makes the source of a broker's events. It takes a name for its connection.
SourceOf = Callable[[Broker, str, Intake, TimeSlices], Source]


def subscription(broker: Broker, name: str, intake: Intake, slices: TimeSlices) -> Source:
    return (RedisSubscription if broker.kind is REDIS else EventQueue)(broker, name, intake, slices)


def files(relay: Relay, broker: Broker, _name: str, intake: Intake, slices: TimeSlices) -> Source:
    return EventFiles(broker, relay, intake, slices)


class CeleryEventListener(PeriodicTask):
    """Listens to the events of one broker's workers.

    Args:
        slices: The time slices that all listeners of the branch share.
    """

    def __init__(
        self,
        branch_id: str,
        slices: TimeSlices,
        broker: Broker,
        sink: EventSink,
        *,
        gather_s: float = EVENT_BATCH_PAUSE_S,
        source_of: SourceOf = subscription,
    ) -> None:
        super().__init__(
            self._listen, period_s=self._next_retry_s, what="listening to events", is_due=True
        )
        intake = Intake(sink, latency_of(broker).note_event)
        self._source = source_of(broker, f"cyme-{branch_id}-events", intake, slices)
        self._intake = intake
        self._slices = slices
        self._broker = broker
        self._sink = sink
        self._gather_s = gather_s
        self._retry_s = RETRY_S_FIRST

    def _next_retry_s(self) -> float:
        retry_s = self._retry_s
        self._retry_s = min(RETRY_S_MAX, self._retry_s * RETRY_GROWTH)
        return retry_s

    def _listen(self) -> None:
        """Listen until the connection is lost, and report the reason to the sink."""
        is_refused = False
        try:
            with gevent.Timeout(OPEN_TIMEOUT_S):
                self._source.open()
            self._sink.on_connected()
            while True:
                with gevent.Timeout(RECEIVE_TIMEOUT_S):
                    has_more = self._source.receive()
                self._retry_s = RETRY_S_FIRST
                if not has_more:
                    gevent.sleep(self._gather_s)
        except gevent.Timeout:
            reason = "it does not answer"
        except Exception as exc:
            # Transports share no exception class. Any error means that the connection is lost.
            logger.debug("events of %s are lost", self._broker.masked_url, exc_info=True)
            reason = reason_of(exc, self._broker.url)
            is_refused = isinstance(exc, AccessRefused | PreconditionFailed | ErrorReply)
        finally:
            self._source.close()
            self._intake.finish(self._slices, FINISH_S)
        self._sink.on_lost(reason, is_refused=is_refused)
