"""The remote control commands, arguments and events that Cyme adds to Celery's."""

#: Names the serializer of the reply in a message; workers without Cyme ignore it.
ANSWER_IN = "answer_in"

#: In a message: the reply may leave out what a branch does not read. Other workers ignore it.
BRIEF = "brief"

#: In a message: further commands, each with its arguments. The reply has the list of their answers
#: under this key, beside the node name. Other workers ignore it.
ALSO = "cyme_also"

#: A brief reply to ``scheduled`` lists at most this many tasks. Its last item counts the others.
SCHEDULED_LISTED_MAX = 200
UNLISTED_KEY = "unlisted"

#: The last item of a brief reply to ``active_queues`` may name a route for the next poll.
ROUTE_KEY = "route"

#: Marks a queue in the reply to ``active_queues`` that an attached worker has paused.
PAUSED_KEY = "cyme_paused"

#: The argument by which a ``revoke`` command shows that a branch sent it. Other workers ignore it.
FROM_BRANCH = "from_cyme"

#: In such a command: the times of the cancels whose ids may be used again (``cancelled_ids``).
CANCELLED_AT = "cyme_cancelled_at"

#: The event with the ``cyme_tombstones`` of ids that are free again, as pairs of name and time.
FREED_EVENT = "cyme-freed"
TOMBSTONES_AN_EVENT = 500

#: The remote control command that asks which cancelled tasks had begun already.
OUTCOME_COMMAND = "cyme_cancel_outcome"

#: The command that asks a worker for the tasks that it has taken.
HELD_COMMAND = "cyme_held"

#: The command that asks a worker for the stack of a running task.
STACK_COMMAND = "cyme_stack"

#: The commands that ask an attached worker for the outline of its code, and for the calls of some
#: ``tasks`` that wait in it. Each answer has the worker's ``identity`` and a ``value``.
OUTLINE_COMMAND = "cyme_outline"
CALLS_COMMAND = "cyme_calls"
#: An outline has at most this many characters as JSON, so that it fits into a record.
OUTLINE_CHARS_MAX = 50_000

#: In the answer to ``stats``: the limits that the application's own autoscaler was last given.
REQUESTED_LIMITS_KEY = "cyme_requested_limits"

#: The event by which a worker names a ``queue`` that its tasks send to. Other monitors ignore it,
#: because it is in neither of Celery's groups, ``task`` and ``worker``.
DESTINATION_EVENT = "cyme-destination"

#: The event for a task that has raised ``Ignore``, as ``self.replace`` does. Celery sends none.
IGNORED_EVENT = "task-ignored"

#: The event for a state that a task has set with ``update_state``. Celery sends none.
OWN_STATE_EVENT = "cyme-own-state"

#: The event of a task that a worker has received and then moved to the line of a limit.
PARKED_EVENT = "task-parked"

#: The event with which the next worker reports that a task has returned from a dead worker.
RETURNED_EVENT = "task-returned"

#: The types that those events have at the broker. Celery's ``State`` makes a task's state of any
#: type in the group ``task``, and no later start or revoke would replace that state.
TYPES_AT_BROKER = {
    IGNORED_EVENT: "cyme-ignored",
    PARKED_EVENT: "cyme-parked",
    RETURNED_EVENT: "cyme-returned",
}

#: The type of a task event that a plain worker would not send, so that other monitors do not count
#: it. Its own type is in ``cyme_type``. An addition marks such an event with that field.
PRIVATE_EVENT = "cyme-private"

#: In ``task-received`` of a limited task: it has waited since an earlier receipt, or this event is
#: a copy for other monitors of one that Cyme has got.
RECEIPT_FIELD = "cyme_receipt"
REPEATED_RECEIPT = "repeated"
COPIED_RECEIPT = "copied"

#: In a message: its sender reads the types above. A worker of 0.7 sends them only after this mark.
READS_OWN_TYPES = "cyme_types"

#: A terminated task has this long to clean up after TERM, in seconds.
KILL_AFTER_S = 5.0
