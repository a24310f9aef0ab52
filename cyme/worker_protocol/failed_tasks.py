"""Where workers keep the messages of failed tasks; ``cyme.tasks.failed_tasks`` has the format."""

QUEUE = "cyme.failed"
MESSAGES = "cyme.failed"
MOMENTS = "cyme.failed.at"

COUNT_MAX = 50_000
