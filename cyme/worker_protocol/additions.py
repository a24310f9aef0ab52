"""The names of Cyme's additions to a worker. ``cyme.inside.worker.additions`` has their code."""

import re

#: The variable with the additions that a worker leaves out, separated by commas.
DISABLED_VARIABLE = "CYME_DISABLED_ADDITIONS"

#: The variables in which an attached worker names its app and its group.
APP_VARIABLE = "CYME_APP"
GROUP_VARIABLE = "CYME_GROUP"

#: In the first event of each message: the worker's identity, app, group, release and queues.
STATEMENT_FIELD = "cyme_statement"
STATED_QUEUES_MAX = 50

#: The names of Celery's direct queues end with this.
WORKER_DIRECT = ".dq2"

#: In a worker's answer to ``stats``: its ``identity``, ``app``, ``group``, ``release``, ``celery``
#: and ``additions``.
ANNOUNCEMENT_KEY = "cyme_worker"
#: In that answer: the additions that it lacks, each with the reason.
MISSING_KEY = "cyme_missing_additions"
#: In that answer too: those of them that the variable names.
DISABLED_KEY = "cyme_disabled_additions"
#: And the installed additions that fail at the broker, each with its ``missing_permission``.
BROKER_FAULTS_KEY = "cyme_broker_faults"
#: And whether the worker keeps its messages beyond the visibility timeout.
KEEPS_KEY = "cyme_keeps_messages"
#: And how many messages of each name it has handed to a task's own ``Strategy``.
HANDED_KEY = "cyme_handed_to_strategies"
#: And the limits of its container (``cyme.worker_protocol.containers``).
CONTAINER_KEY = "cyme_container"
#: The additions that keep a worker's messages, each on its broker.
KEEPING_ADDITIONS = frozenset({"reliable-fetch", "sqs-visibility"})
#: The addition with which an attached worker reads limits and cancelled ids at its broker.
RULES_ADDITION = "rules"
#: The addition with which an attached worker applies the pauses of its app.
PAUSE_ADDITION = "pause"
#: The addition that applies the limits.
LIMITS_ADDITION = "limits"
#: The addition with which an attached worker describes its tasks and its ``beat_schedule``.
OUTLINE_ADDITION = "outline"
#: The reason for an addition that the variable names.
DISABLED = "disabled_additions names it"

#: Each addition, and what does not work in a worker that lacks it.
ADDITIONS = {
    "cancel": "a cancelled task may still run",
    "connections": "the worker uses eight or more connections to Redis, and not five",
    "control": "an application that sends no JSON cannot be supervised",
    "deep-arguments": "a search finds only the first three levels of its tasks' arguments",
    "destinations": "on RabbitMQ, Cyme misses a queue that a task chooses at run time",
    "direct-polls": "the polls of its branch wake all workers of the broker",
    "event-batches": "task events cost more",
    "event-details": "events name no queue, group, later task, ignored task or expected error",
    "event-outbox": "a broker that takes no events can block the worker, and events get lost",
    "failed-tasks": "failed tasks cannot be retried",
    "fresh-memory": "max_memory may overestimate a fresh worker",
    "handover": "a successor starts only after the last task of this worker",
    "limits": "the worker ignores limits",
    "local-channel": "a worker on a relayed broker, such as SQS, cannot be supervised",
    "outline": "the verdict on a rollout misses a new parameter and a removed periodic task",
    "own-states": "a task's record lacks the states that it sets with update_state",
    "pause": "only a running watch keeps an attached worker from a paused queue",
    "probes": "the probes of an attached worker fail",
    "qos": "an attached worker may fail to consume from a quorum queue",
    "queues": "the worker consumes only from the queues that -Q can name",
    "read-ahead": "a task on RabbitMQ costs more processor time",
    "refused-messages": "messages that the worker refuses are not kept or reported",
    "release": "the worker does not report the commit of its code",
    "reliable-fetch": "on Redis, the visibility timeout alone decides when a task returns",
    "revokes": "the id of an expired task stays revoked after a restart",
    "rules": "an attached worker reads no limits or pauses, and no cancels from before its start",
    "scheduled-runs": "a run of a schedule that is delivered again runs again",
    "shortcuts": "a task costs more processor time",
    "slots": "the pool may stay below max_concurrency",
    "sqs-visibility": "SQS delivers a long task twice, and a dead worker's tasks late",
    "stacks": "Cyme shows no stack of a task in a greenlet, or on an attached worker",
    "task-logs": "a task's screen shows only the lines that name the task",
    "task-usage": "the processor time and the memory of its tasks are unknown",
}

#: Only workers of earlier releases have these. An app may still name them as disabled.
EARLIER_ADDITIONS = ("heartbeat-reads",)

#: Brokers report a missing permission only in words. What comes before them may quote a message.
_NOT_PERMITTED = re.compile(
    r"(ACCESS_REFUSED - (\w+ )?access to|[Nn]o permissions to|ACL failure|script can't).{0,300}"
)


def missing_permission(error: BaseException) -> str:
    """Return the broker's words if an error is about a missing permission; otherwise empty."""
    found = _NOT_PERMITTED.search(str(error))
    return found[0] if found else ""


def described(name: str, reason: str) -> str:
    """Return a clause that names a missing addition, the reason and the effect."""
    effect = ADDITIONS.get(name)  # a worker of a later Cyme may know others
    return f"the addition {name} is missing ({reason}){f', so {effect}' if effect else ''}"
