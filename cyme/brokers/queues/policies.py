"""Finds out whether a policy of RabbitMQ drops what Cyme keeps there.

AMQP shows no policy, and no argument of a queue wins over these. So the branch observes their
effect on queues of its own, whose names begin like those of the real ones:

* While the real queues have messages, a *witness* has one too. The branch uses it as it uses them.
  If that message goes, the cause is ``message-ttl``. If the queue goes, it is ``expires``. An
  exchange of the same name says that both should exist, because no policy deletes an exchange. So
  a branch with an empty disk still learns what has happened while none ran.
* A *trial* fills a temporary queue further than a real one is filled. What it holds then is the
  ``max-length`` or the ``max-length-bytes``.

Whatever publishes has a connection of its own, because an alarm blocks that connection.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from math import ceil, inf
from typing import Any, Final, NamedTuple

from amqp import Message
from amqp.exceptions import AccessRefused, ChannelError, NotFound

from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import connect, temporary_connection
from cyme.models.broker import BrokerPolicy, PolicyLoss
from cyme.models.records import Broker
from cyme.worker_protocol.failed_tasks import PRESENT_QUEUES
from cyme.worker_protocol.limits.amqp_publisher import Publisher
from cyme.worker_protocol.limits.session import NotParked
from cyme.worker_protocol.queue_arguments import EXPIRING
from cyme.worker_protocol.rabbitmq import is_absent

LINES_WITNESS: Final = "cyme.limit.witness"
COPIES_WITNESS: Final = f"{PRESENT_QUEUES.first}.witness"

#: The witness stays this many seconds longer than the real messages, which expire before its own.
WITNESS_STAYS_S: Final = 60.0

#: A trial sends at least and at most so many empty messages, and then so many bytes at most.
TRIAL_LENGTH_MIN: Final = 64
TRIAL_LENGTH_MAX: Final = 12_000
TRIAL_BYTES_MAX: Final = 8 * 1024 * 1024
#: It divides the bytes among this many messages, and waits for the confirms of as many.
TRIAL_BATCH: Final = 50
#: A queue counts as full at this part of a bound in bytes, because its size is only estimated.
FULL_BYTES_PART: Final = 0.8

#: A trial is valid this long, unless the queue outgrows it. In seconds, as the next two.
TRIAL_VALID_S: Final = 3600.0
#: A trial that has found a full queue, or has failed, is repeated after this pause.
TRIAL_PAUSE_S: Final = 120.0
PUBLISHING_TIMEOUT_S: Final = 20.0

#: Runs a function with the channel of the connection that never publishes.
Ask = Callable[[Callable[[Any], Any]], Any]


class _Trial(NamedTuple):
    """Another trial is due when the queue has ``room`` messages, or at the time ``until``."""

    room: float
    until: float


class PolicyCheck:
    """Checks either the lines of limits or the copies of failed tasks at one broker."""

    def __init__(self, broker: Broker, connection_name: str, *, is_of_lines: bool) -> None:
        self._broker = broker
        self._name = connection_name
        self._is_of_lines = is_of_lines
        self._witness = LINES_WITNESS if is_of_lines else COPIES_WITNESS
        self._has_witness: bool | None = None
        self._placed_at: float | None = None
        self._needed_at = -inf
        self._rests_until = -inf
        self._trials: dict[str, _Trial] = {}
        self._losses: dict[BrokerPolicy, tuple[float | None, float]] = {}  # with value and time

    def losses(self) -> list[PolicyLoss]:
        now = time.monotonic()
        return [
            PolicyLoss(policy=policy, is_of_lines=self._is_of_lines, value=value, age_s=now - at)
            for policy, (value, at) in self._losses.items()
        ]

    def check(self, lengths: Mapping[str, int], ask: Ask) -> None:
        """Do what is due for the real queues with these lengths."""
        now = time.monotonic()
        filled = {queue: length for queue, length in lengths.items() if length}
        if filled or self._has_witness is None:
            self._needed_at = now
        if self._has_witness is not False:
            ask(self._read_witness)
        if self._has_witness and now - self._needed_at >= WITNESS_STAYS_S:
            ask(self._remove_witness)
        self._trials = {queue: it for queue, it in self._trials.items() if it.until > now}
        if now < self._rests_until:
            return
        if filled and not self._has_witness:
            with self._publishing() as connection:
                self._place_witness(connection)
        for queue, length in filled.items():
            if length >= self._trials.get(queue, _Trial(0, now)).room:
                with self._publishing() as connection:
                    self._trials[queue] = self._try(connection, queue, length)

    @contextmanager
    def _publishing(self) -> Iterator[Any]:
        """Lend a connection. After a refusal, an alarm or a timeout, the check rests."""
        before = self._rests_until
        self._rests_until = time.monotonic() + TRIAL_PAUSE_S
        with (
            temporary_connection(self._broker, self._name) as connection,
            answering(self._broker, PUBLISHING_TIMEOUT_S),
            suppress(ChannelError, NotParked),
        ):
            connect(connection)
            try:
                yield connection
            except AccessRefused:  # the broker logs each refusal
                self._rests_until = time.monotonic() + TRIAL_VALID_S
                raise
            self._rests_until = before

    def _note(self, policy: BrokerPolicy, value: float | None = None) -> None:
        self._losses[policy] = value, time.monotonic()

    # --- the witness ----------------------------------------------------------------------------

    def _place_witness(self, connection: Any) -> None:
        channel = connection.channel()
        name = self._witness
        queue = channel.queue_declare(name, durable=True, auto_delete=False, arguments=EXPIRING)
        if queue.message_count or _publish(
            Publisher(connection), name, Message(b"", delivery_mode=2), 1
        ):
            channel.exchange_declare(name, "fanout", durable=True, auto_delete=False)
            self._has_witness = True
            self._placed_at = None if queue.message_count else time.monotonic()

    def _read_witness(self, channel: Any) -> None:
        if self._has_witness is None and not self._is_announced(channel):
            self._has_witness = False
            return
        try:
            if channel.queue_declare(self._witness, passive=True).message_count:
                self._has_witness = True
                return
            age_s = None if self._placed_at is None else time.monotonic() - self._placed_at
            sign = BrokerPolicy.MESSAGE_TTL, age_s
        except NotFound as exc:
            if not is_absent(exc):  # its node is down
                return
            sign = BrokerPolicy.EXPIRES, None
        if self._is_announced(channel):  # or else another branch has removed the witness
            self._note(*sign)
        self._remove_witness(channel)

    def _is_announced(self, channel: Any) -> bool:
        try:
            channel.exchange_declare(self._witness, "fanout", passive=True)
        except (AccessRefused, NotFound):
            return False
        return True

    def _remove_witness(self, channel: Any) -> None:
        with suppress(AccessRefused, NotFound):
            channel.exchange_delete(self._witness)
            channel.queue_delete(self._witness)
        self._has_witness = False

    # --- trials ---------------------------------------------------------------------------------

    def _try(self, connection: Any, queue: str, length: int) -> _Trial:
        """Try whether a queue could have twice its messages, and twice its bytes."""
        each_bytes = _first_size(connection, queue)
        trial = _TrialQueue(connection, f"{queue}.trial", may_refuse=self._is_of_lines)
        wanted = min(max(2 * length, TRIAL_LENGTH_MIN), TRIAL_LENGTH_MAX)
        most = trial.bound(wanted, 0) if length < wanted else None
        if most is not None and length >= most:
            return self._full(BrokerPolicy.MAX_LENGTH, most)
        room = most or (wanted if wanted < TRIAL_LENGTH_MAX else inf)
        if 0 < length * each_bytes < TRIAL_BYTES_MAX:
            count = min(most or TRIAL_BATCH, TRIAL_BATCH)
            part_bytes = ceil(min(wanted * each_bytes, TRIAL_BYTES_MAX) / count)
            parts = trial.bound(count, part_bytes)
            if parts is not None:
                room = min(room, FULL_BYTES_PART * parts * part_bytes / each_bytes)
                if length >= room:
                    return self._full(BrokerPolicy.MAX_LENGTH_BYTES, parts * part_bytes)
        return _Trial(room, time.monotonic() + TRIAL_VALID_S)

    def _full(self, policy: BrokerPolicy, value: int) -> _Trial:
        self._note(policy, value)
        return _Trial(inf, time.monotonic() + TRIAL_PAUSE_S)


class _TrialQueue:
    """A queue that ends with its connection, and whose dropped messages are no dead letters.

    Args:
        may_refuse: Whether a policy decides what it does when it is full, as for a line.
    """

    def __init__(self, connection: Any, name: str, *, may_refuse: bool) -> None:
        self._connection = connection
        self._name = name
        self._arguments = {**EXPIRING, "x-overflow": "drop-head"}
        if may_refuse:
            del self._arguments["x-overflow"]

    def bound(self, count: int, size: int) -> int | None:
        """Return how many of some messages the queue keeps; None if it drops none of them."""
        with self._connection.channel() as channel:
            channel.queue_declare(self._name, exclusive=True, arguments=self._arguments)
            publisher = Publisher(self._connection)
            are_taken = _publish(publisher, self._name, Message(bytes(size)), count)
            kept = int(channel.queue_purge(self._name))
        return kept if are_taken and kept < count else None


def _publish(publisher: Publisher, queue: str, message: Any, count: int) -> bool:
    """Publish a message so many times, and return whether the queue has refused none."""
    for sent in range(0, count, TRIAL_BATCH):
        stored = publisher.publish([("", queue, message)] * min(TRIAL_BATCH, count - sent))
        if stored is None:
            publisher.check()
        if not all(stored or ()):
            return False
    return True


def _first_size(connection: Any, queue: str) -> int:
    """Return the bytes of a queue's first message, which goes back to its place."""
    with connection.channel() as channel:
        message = channel.basic_get(queue)
    return 0 if message is None else int(message.body_size)
