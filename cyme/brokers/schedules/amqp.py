"""The lease on RabbitMQ: an exclusive consumer of a queue that contains one message, the token.

The token records the moments until which runs were sent. One transaction publishes the runs and the
next token, and acknowledges the old token. So a connection that the broker has dropped sends
nothing more, whatever its branch believes. The broker admits no other consumer until that
connection's channel is gone. By then the token is back in the queue, as the last transaction left
it.

In a RabbitMQ cluster, a queue lives on one node and is unavailable while that node is down. So that
another branch can continue meanwhile, the holder has a second queue, which is exclusive to its
connection and is deleted with it. While the token is unavailable, this queue alone is the lease,
and the holder remembers the moments itself. Candidates leave their requests in this second queue.

A transaction is not atomic when a queue rejects a message (``overflow=reject-publish``). RabbitMQ
then delivers the other messages, stores the token and closes the channel. It does not report which
message was rejected.
"""

from __future__ import annotations

import json
import struct
import time
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any, Final
from uuid import uuid4

import gevent
from amqp.exceptions import (
    AccessRefused,
    ChannelError,
    FrameSyntaxError,
    NotFound,
    ResourceLocked,
)
from amqp.serialization import dumps

from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import (
    CLOSE_TIMEOUT_S,
    DROP_S,
    connect,
    connection_to,
    leave,
    take_in,
)
from cyme.brokers.schedules.interfaces import (
    REQUEST_LIFE_S,
    UNROUTED,
    UNWRITABLE,
    LeaseRequest,
    Outgoing,
    message_of,
    requests_in,
)
from cyme.errors import BrokerRefused
from cyme.models.moments import Moments, moments_of
from cyme.models.prepared_tasks import SCHEDULE_HEADER, PreparedTask
from cyme.models.records import Broker

#: The heartbeat interval in seconds. The broker closes a connection that misses about two.
AMQP_HEARTBEAT_S: Final = 3

#: The timeouts of connecting and getting the token, and of sending runs, in seconds.
TAKE_S: Final = 8.0
SEND_TIMEOUT_S: Final = 10.0

#: The holder replaces the token with a copy after this many seconds, because the broker closes a
#: channel that holds a message for half an hour (``consumer_timeout``).
TOKEN_S: Final = 60.0

#: A schedule whose run made the broker close a channel is retried after this many seconds.
BARRED_S: Final = 15.0

#: Yield to other greenlets after publishing this many runs.
RUNS_PER_BATCH: Final = 50
YIELD_S: Final = 0.001

#: Requests that the holder keeps until they are read.
REQUESTS_MAX: Final = 1_000

#: The broker needs a moment to remove the consumer of a closed channel: attempts, and their pause.
RESUMES_MAX: Final = 10
RESUME_S: Final = 0.02

_PARTIAL_COMMIT: Final = "partial tx completion"
_BARRED: Final = "its exchange is missing, or the broker user may not write to it"
_REJECTED: Final = "its queue rejected it; the queue may be full, with overflow=reject-publish"


class AmqpLease:
    """The ``Lease`` port on AMQP. ``queue`` is the queue of the token."""

    names_rejected_runs = False

    def __init__(self, broker: Broker, connection_name: str, queue: str) -> None:
        self._broker = broker
        self._name = connection_name
        self.queue = queue
        self._holder_queue = f"{queue}.holder"
        self._connection: Any = None
        self._channel: Any = None
        self._came: deque[Any] = deque()
        self._requests: deque[Any] = deque(maxlen=REQUESTS_MAX)
        self._request_channel: Any = None
        self._request_tag = ""
        self._is_held = False
        self._token: Any = None  # the last transaction's token, once it has arrived
        self._moments = Moments()
        self._renewed_at = 0.0
        self._is_lost = False
        self._has_token = True
        self._returned: set[str] = set()
        self._is_wary = False  # whether one of the last runs made the broker close the channel
        self._barred: dict[str, float] = {}

    def take(self, request: LeaseRequest) -> Moments | None:
        with answering(self._broker, TAKE_S, self._drop):
            return self._take(request)

    def send(self, runs: Sequence[Outgoing], moments: Moments) -> Mapping[str, str] | None:
        with answering(self._broker, SEND_TIMEOUT_S, self._drop):
            return self._send([run.task for run in runs], moments)

    def renew(self) -> bool:
        if time.monotonic() - self._renewed_at > TOKEN_S and self._moments.until:
            if not self._has_token:
                return False  # the token's node may be back
            return self.send((), self._moments) is not None
        with answering(self._broker, SEND_TIMEOUT_S, self._drop):
            self._connection.heartbeat_check()
            take_in(self._connection)
        return not self._is_lost

    def requests(self) -> Sequence[LeaseRequest]:
        texts = [message.body for message in self._requests]
        self._requests.clear()
        return requests_in(texts)

    def release(self) -> None:
        with answering(self._broker, SEND_TIMEOUT_S, self._drop):
            self._channel.close()
            # The broker deletes the holder's queue with its consumer.
            self._request_channel.basic_cancel(self._request_tag)
            self._request_channel.close()
            self._channel = None
            self._is_held = False

    def close(self) -> None:
        self._drop(CLOSE_TIMEOUT_S)

    def _drop(self, timeout_s: float = DROP_S) -> None:
        connection = self._connection
        self._connection = None
        self._channel = None
        self._is_held = False
        if connection is not None:
            leave(connection, timeout_s)

    # --- the token ------------------------------------------------------------------------------

    def _take(self, request: LeaseRequest) -> Moments | None:
        if self._is_held:  # once the old connection is closed, the broker accepts nothing from it
            self._drop()
        if self._connection is None:
            self._connection = connection_to(self._broker, self._name, heartbeat_s=AMQP_HEARTBEAT_S)
            connect(self._connection)
        if self._channel is None:
            self._channel = self._connection.channel()
            self._channel.auto_decode = False
            self._channel.events["basic_return"].add(self._on_returned)
        # Check first, because the broker logs each refusal as an error.
        if self._declare_token():
            self._leave_request(request)
            self._connection.heartbeat_check()
            return None
        if not self._claim():
            self._leave_request(request)
            self._drop(CLOSE_TIMEOUT_S)
            return None
        self._is_held = True
        return self._begin()

    def _leave_request(self, request: LeaseRequest) -> None:
        # A holder of an earlier release does not read requests, so they expire.
        message = self._channel.prepare_message(
            request.as_text().encode(), properties={"expiration": str(REQUEST_LIFE_S * 1000)}
        )
        self._channel.basic_publish(message, exchange="", routing_key=self._holder_queue)

    def _declare_token(self) -> int:
        """Declare the token's queue, and return its number of consumers."""
        try:
            declared = self._channel.queue_declare(
                self.queue, durable=True, auto_delete=False, arguments={"x-queue-type": "classic"}
            )
        except AccessRefused as exc:
            raise self._forbidden(self.queue) from exc
        except NotFound:  # the node that hosts the queue is down
            self._has_token = False
            return 0
        self._has_token = True
        return int(declared.consumer_count)

    def _claim(self) -> bool:
        """Become the only consumer of the token. Returns False if another branch was quicker."""
        self._is_lost = False
        own = self._holder_queue
        try:
            self._channel.queue_declare(own, exclusive=True, arguments={"x-queue-type": "classic"})
            # A separate channel: the queue is deleted with its consumer, and a run can make the
            # broker close the main channel.
            self._request_channel = self._connection.channel()
            self._request_tag = self._request_channel.basic_consume(
                own, no_ack=True, callback=self._requests.append, on_cancel=self._on_cancel
            )
        except ResourceLocked:
            return False
        except AccessRefused as exc:
            raise self._forbidden(own) from exc
        return self._consume_token()

    def _consume_token(self) -> bool:
        self._came.clear()
        if not self._has_token:
            return True
        try:
            self._channel.basic_consume(
                self.queue, exclusive=True, callback=self._came.append, on_cancel=self._on_cancel
            )
        except (AccessRefused, ResourceLocked):
            return False
        return True

    def _forbidden(self, queue: str) -> BrokerRefused:
        return BrokerRefused(
            f"The user of {self._broker.masked_url} may not use the queue {queue!r}, which "
            "schedules need. Grant the configure, write and read permissions for it."
        )

    def _begin(self) -> Moments:
        """Read the token and begin a transaction."""
        self._moments = self._read_token() if self._has_token else Moments()
        self._channel.tx_select()
        self._renewed_at = time.monotonic()
        return self._moments

    def _read_token(self) -> Moments:
        # The marker arrives after the queue's contents, so an empty queue causes no wait.
        marker = json.dumps({"mark": uuid4().hex})
        self._publish_token(marker)
        moments = Moments()
        while (token := self._next_token()) != marker.encode():
            moments = moments.merged(moments_of(token))
        return moments

    def _next_token(self) -> bytes:
        while not self._came:
            self._connection.drain_events(timeout=TAKE_S)
        self._token = self._came.popleft()
        return bytes(self._token.body or b"")

    def _publish_token(self, token: str) -> None:
        message = self._channel.prepare_message(
            token.encode(),
            content_type="application/json",
            content_encoding="utf-8",
            properties={"delivery_mode": 2},
        )
        self._channel.basic_publish(message, exchange="", routing_key=self.queue)

    def _on_cancel(self, _tag: str) -> None:
        """Mark the lease as lost: its queue was deleted, and others may consume a new one."""
        self._is_lost = True

    # --- runs -----------------------------------------------------------------------------------

    def _send(self, runs: Sequence[PreparedTask], moments: Moments) -> Mapping[str, str] | None:
        take_in(self._connection)
        if self._is_lost:
            return None
        if self._token is None and self._has_token:
            self._next_token()
        self._returned.clear()
        refused = self._unwritable(runs)
        barred = self._refused([run for run in runs if run.id not in refused])
        refused |= dict.fromkeys(barred, _BARRED)
        published = [run for run in runs if run.id not in refused]
        try:
            self._commit(published, moments)
        except ChannelError as exc:
            if _PARTIAL_COMMIT not in str(exc):
                self._is_wary = True
                raise
            routed = [run.id for run in published if run.id not in self._returned]
            refused |= dict.fromkeys(routed, _why_rejected(len(routed)))
            self._resume()
        return refused | dict.fromkeys(self._returned, UNROUTED)

    def _commit(self, runs: Sequence[PreparedTask], moments: Moments) -> None:
        self._publish(runs, self._channel)
        if self._has_token:
            self._publish_token(moments.as_text())
            self._channel.basic_ack(self._token.delivery_tag, multiple=True)
        self._channel.tx_commit()
        self._token = None
        self._moments = moments
        if self._has_token:
            self._renewed_at = time.monotonic()

    def _resume(self) -> None:
        """Resume after the broker closed the channel. The holder's queue kept others out."""
        for _ in range(RESUMES_MAX):
            if self._consume_token():
                self._begin()
                return
            gevent.sleep(RESUME_S)
        self._is_lost = True

    def _unwritable(self, runs: Sequence[PreparedTask]) -> dict[str, str]:
        """Return the runs that AMQP cannot encode. Publishing one would drop the connection."""
        errors_by_run = {}
        for run in runs:
            try:
                dumps("ss", (run.exchange, run.routing_key))
                message_of(self._channel, run)._serialize_properties()  # noqa: SLF001 - as publishing does
            except (FrameSyntaxError, TypeError, ValueError, struct.error) as exc:
                errors_by_run[run.id] = f"{UNWRITABLE}: {exc}"
        return errors_by_run

    def _publish(self, runs: Sequence[PreparedTask], channel: Any) -> None:
        for number, run in enumerate(runs, 1):
            channel.basic_publish(
                message_of(channel, run),
                exchange=run.exchange,
                routing_key=run.routing_key,
                mandatory=True,
            )
            if number % RUNS_PER_BATCH == 0:
                gevent.sleep(YIELD_S)

    # --- runs whose missing or forbidden exchange makes the broker close the channel --------------

    def _refused(self, runs: Sequence[PreparedTask]) -> set[str]:
        """Return the ids of such runs. One of them would keep all others from being sent."""
        now = time.monotonic()
        doubted = {}
        for run in runs:
            barred_at = self._barred.get(_schedule_of(run))
            if self._is_wary if barred_at is None else now >= barred_at + BARRED_S:
                doubted[_schedule_of(run)] = run
        if doubted:
            self._try(list(doubted.values()))
        self._is_wary = False
        return {run.id for run in runs if _schedule_of(run) in self._barred}

    def _try(self, runs: Sequence[PreparedTask]) -> None:
        """Find the barred schedules by bisection, since a distant broker answers slowly.

        The trial is rolled back, so it sends nothing.
        """
        if not self._ends_channel(runs):
            for run in runs:
                self._barred.pop(_schedule_of(run), None)
        elif len(runs) == 1:
            self._barred[_schedule_of(runs[0])] = time.monotonic()
        else:
            half = len(runs) // 2
            self._try(runs[:half])
            self._try(runs[half:])

    def _ends_channel(self, runs: Sequence[PreparedTask]) -> bool:
        try:
            with self._connection.channel() as channel:
                channel.tx_select()
                self._publish(runs, channel)
                channel.tx_rollback()
        except ChannelError:
            return True
        return False

    def _on_returned(self, _error: object, _exchange: str, _key: str, message: Any) -> None:
        self._returned.add(message.headers.get("id", ""))


def _why_rejected(together: int) -> str:
    if together == 1:
        return _REJECTED
    return (
        f"a queue rejected one or more of {together} runs that were sent together, possibly this "
        "one"
    )


def _schedule_of(run: PreparedTask) -> str:
    return str(run.headers[SCHEDULE_HEADER])
