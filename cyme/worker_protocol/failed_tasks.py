"""Where workers keep failed messages; ``cyme.inside.worker.failed_tasks`` has the format."""

QUEUE = "cyme.failed"
MESSAGES = "cyme.failed"
MOMENTS = "cyme.failed.at"

COUNT_MAX = 50_000

#: A retry goes straight to its queue. This header has the exchange and routing key that it had.
ROUTE_HEADER = "cyme_route"
