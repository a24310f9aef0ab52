"""Queues that exist in a test only."""

from cyme.brokers.interfaces import QueueStatus
from cyme.errors import BrokerUnavailable, Conflict


class FakeProbes:
    """Makes the probes of brokers whose queues hold what a test says.

    Attributes:
        statuses: How each queue looks; one that is not here is empty.
        down: The URLs of brokers that do not answer.
        looks: What was looked at, in order: the broker's URL and the queues.
        opened: The URLs of brokers for which a probe was made, in order.
        closed: Those whose probe was closed.
        late: Queues that there is no time for.
    """

    def __init__(self):
        self.statuses = {}
        self.down = set()
        self.looks = []
        self.opened = []
        self.closed = []
        self.late = set()

    def probe(self, broker):
        self.opened.append(broker.url)
        return FakeProbe(self, broker)


class FakeProbe:
    def __init__(self, all_of_them, broker):
        self._all = all_of_them
        self._broker = broker

    def poll(self, queues, *, timeout_s):
        self._all.looks.append((self._broker.url, tuple(queues)))
        self._check()
        empty = QueueStatus(depth=0)
        return {
            name: self._all.statuses.get(name, empty)
            for name in queues
            if name not in self._all.late
        }

    def purge(self, queue, *, count_max, timeout_s):
        self._check()
        depth = self._all.statuses.get(queue, QueueStatus(depth=0)).depth or 0
        if depth > count_max:
            raise Conflict("There are more.")
        self._all.statuses.pop(queue, None)
        return depth

    def close(self):
        self._all.closed.append(self._broker.url)

    def _check(self):
        if self._broker.url in self._all.down:
            raise BrokerUnavailable(f"The broker {self._broker.masked_url} cannot be reached.")
