"""What a worker reports about its outbox, where events and the copies of failed tasks wait.

The report is part of the answer to ``stats``, because events cannot report their own loss. Its
counts begin with the worker's process:

====================  =========================================================================
field                 value
====================  =========================================================================
``waiting_events``    the task events that the broker has not taken yet
``dropped_events``    the task events that the worker gave up
``dropped_failures``  those of them that reported a failure
``dropped_copies``    the copies of failed tasks that the worker gave up
``events_trouble``    why the broker takes no events at the moment; empty if it does
``events_error``      the broker's own words for that, for people to read
``copies_trouble``    the same for the copies of failed tasks
``copies_error``      the broker's own words for that
====================  =========================================================================
"""

#: The key of the report in the answer to ``stats``.
OUTBOX_KEY = "cyme_outbox"

#: The broker accepts no message for now, as RabbitMQ does during an alarm.
BLOCKED = "blocked"
#: The broker has refused a command, for example because the user lacks a permission.
REFUSED = "refused"
#: The broker, or the node that has the queue, does not answer.
UNREACHABLE = "unreachable"
