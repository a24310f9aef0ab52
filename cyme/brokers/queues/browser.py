"""The port ``QueueBrowser`` over kombu: reads the tasks in queues and leaves them there.

Laws:

* no task is lost, and those that are read from a queue keep their order;
* a needed task that waits from the beginning of a pass to its end is yielded, or counted as unread.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from itertools import islice
from typing import Final

import gevent

from cyme.base.greenlets.cooperation import give_way
from cyme.brokers.connection.calls import answering
from cyme.brokers.connection.connections import (
    connect,
    temporary_connection,
)
from cyme.brokers.queues.amqp_pass import (
    AmqpReader,
    FirstMessages,
)
from cyme.brokers.queues.messages import PAGE
from cyme.brokers.queues.redis_pass import RedisReader
from cyme.brokers.surveys import EVERY_MESSAGE, Needed, Peek, QueuePass
from cyme.models.broker import RABBITMQ, REDIS
from cyme.models.open_tasks import OpenTask
from cyme.models.records import Broker

CONNECT_TIMEOUT_S: Final = 5.0
#: The timeout of one step, in seconds.
BROWSE_STEP_TIMEOUT_S: Final = 10.0

YIELD_S: Final = 0.001


#: A queue has this long to take its messages back, or a batch of their copies, in seconds.
PUT_BACK_TIMEOUT_S: Final = 30.0


class KombuBrowser:
    """The ``QueueBrowser`` port."""

    def __init__(self, branch_id: str) -> None:
        self._name = f"cyme-{branch_id}-browser"

    @contextmanager
    def browse(
        self,
        broker: Broker,
        queues: Collection[str],
        *,
        may_take: bool,
        timeout_s: float,
        needed: Needed = EVERY_MESSAGE,
    ) -> Iterator[QueuePass]:
        if broker.kind not in (RABBITMQ, REDIS):
            raise broker.kind.refusal("Searches in queues")
        deadline = time.monotonic() + timeout_s
        names = sorted(queues)
        with temporary_connection(broker, self._name) as connection:
            with answering(broker, CONNECT_TIMEOUT_S):
                connect(connection)
                reader = (
                    RedisReader(connection, names, deadline, needed)
                    if broker.kind is REDIS
                    else AmqpReader(connection, names, deadline, may_take=may_take)
                )
            with closing(_Pass(reader, broker)) as tasks:
                yield tasks

    def peek(self, broker: Broker, queues: Sequence[str], count: int, *, timeout_s: float) -> Peek:
        deadline = time.monotonic() + timeout_s
        with temporary_connection(broker, self._name) as connection:
            with answering(broker, CONNECT_TIMEOUT_S):
                connect(connection)
                reader = FirstMessages(connection, queues, deadline, count)
            with closing(_Pass(reader, broker)) as steps:
                list(steps)
        # A queue that has withheld its messages is not an empty one.
        read = {it: tasks for it, tasks in reader.tasks.items() if tasks or it not in reader.unread}
        return Peek(read, reader.unreadable)


class _Pass:
    """A pass whose steps take a bounded time and let other greenlets run."""

    def __init__(self, reader: AmqpReader | RedisReader, broker: Broker) -> None:
        self._reader = reader
        self._broker = broker
        self.unread: Mapping[str, int] = reader.unread
        self.unreadable: Mapping[str, str] = reader.unreadable
        self.shows_taken = isinstance(reader, RedisReader)

    def __iter__(self) -> Iterator[OpenTask]:
        tasks = self._reader.read()
        while True:
            with answering(self._broker, BROWSE_STEP_TIMEOUT_S):
                page = list(islice(tasks, PAGE))
            if not page:
                return
            yield from filter(None, page)
            give_way()

    def close(self) -> None:
        steps = self._reader.give_back()
        while True:
            with answering(self._broker, PUT_BACK_TIMEOUT_S):
                if not list(islice(steps, 1)):
                    return
            gevent.sleep(YIELD_S)
