"""Where workers keep failed messages; ``cyme.inside.worker.failed_tasks`` has the format.

RabbitMQ has two pairs of queues. The arguments of the present pair protect it from a host's
policies. Cyme 0.5 knows only the earlier pair, and could not declare that with other arguments. So
a branch reads both pairs, and shows that with an empty exchange, the *mark*. A worker uses the
present pair only where it finds the mark.
"""

from typing import NamedTuple


class QueuePair(NamedTuple):
    """The copies of a task that fails often go to ``overflow``, and displace none in ``first``."""

    first: str
    overflow: str


EARLIER_QUEUES = QueuePair("cyme.failed", "cyme.failed.overflow")
PRESENT_QUEUES = QueuePair("cyme.failed.v2", "cyme.failed.v2.overflow")
QUEUES = (*EARLIER_QUEUES, *PRESENT_QUEUES)
READER_MARK = "cyme.failed.v2"

MESSAGES = "cyme.failed"
MOMENTS = "cyme.failed.at"

#: The variable with the app of an instance. Its worker notes that app in each copy.
INSTANCE_APP_VARIABLE = "CYME_INSTANCE_APP"

COUNT_MAX = 50_000
BYTES_MAX = 64 * 1024 * 1024
AGE_S_MAX = 7 * 24 * 3600

#: A retry goes straight to its queue. This header has the exchange and routing key that it had.
ROUTE_HEADER = "cyme_route"
