"""Observes and steers tasks, queues and workers, whoever runs them.

Each folder has one subject, and imports only the folders after it. Those down to ``logs`` answer
requests. The others gather what those need.

=================  ===============================================================================
folder             subject
=================  ===============================================================================
``audit``          Who changed what, who was refused, and who read a secret.
``applying``       The fleet file of ``--apply``.
``alerts``         Alerts and their targets, such as Slack and PagerDuty.
``mutes``          Findings and alerts that an operator has accepted.
``scaling``        Adds and removes workers by the waiting time of their queues.
``releases``       Judges a release by its tasks.
``review``         ``cyme review``: the mistakes that the traffic shows.
``diagnosis``      ``cyme why``: the causes of waiting and failing tasks, and their remedies.
``settling``       Decides that an open task is lost, or that its end is unknown.
``reachability``   What one branch cannot reach, and the others can.
``schedules``      Periodic tasks.
``workflows``      Chains, groups and chords.
``retrying``       Runs failed tasks again.
``mirroring``      The broker's copy of limits, pauses and cancelled ids.
``waiting``        The unfinished tasks of one queue, and the search of waiting tasks.
``cancelling``     Cancels waiting and running tasks.
``watch``          ``cyme watch``: its apps, its pauses of queues, and commands to its workers.
``limits``         Limits of tasks over all workers.
``sending``        Sends tasks and queued URLs.
``tokens``         The tokens of a cluster.
``running_tasks``  The tasks that run now, and their stacks.
``workers``        The list of workers and of their groups, whoever has started them.
``tasks``          Lists, counts, charts, failures and rankings of tasks, from all branches.
``vitals``         The current health of branches, workers and queues.
``logs``           Reads and follows the logs of workers.
``traces``         Exports tasks as OpenTelemetry spans.
``deliveries``     Delivers requests to HTTP targets, with retries.
``queues``         Polls the depths of queues.
``collecting``     Listens to the task events of brokers.
``accounts``       The statistics that decide whether the work of a task has changed.
``ledger``         Recent tasks, workers' states, and what is usual for each task name, in memory.
``history``        The task history in SQLite, and its search.
``listing``        The filters and orders of lists of tasks.
``performance``    Run times, processor time and memory of each task name.
``attempts``       The fields and the state of one task, derived from its events.
``values``         Applies the masks of ``base.text`` to events, and matches texts in values.
=================  ===============================================================================
"""
