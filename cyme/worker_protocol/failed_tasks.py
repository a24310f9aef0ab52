"""Where workers keep failed messages; ``cyme.inside.worker.failed_tasks`` has the format."""

QUEUE = "cyme.failed"
#: The copies of a task that fails often go here, where they displace none in ``QUEUE``.
OVERFLOW_QUEUE = "cyme.failed.overflow"
QUEUES = (QUEUE, OVERFLOW_QUEUE)
MESSAGES = "cyme.failed"
MOMENTS = "cyme.failed.at"

COUNT_MAX = 50_000
BYTES_MAX = 64 * 1024 * 1024
AGE_S_MAX = 7 * 24 * 3600

#: A retry goes straight to its queue. This header has the exchange and routing key that it had.
ROUTE_HEADER = "cyme_route"
