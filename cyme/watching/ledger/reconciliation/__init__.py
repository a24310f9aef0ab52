"""Compares the task events that have arrived with each worker's own count of started tasks.

Celery counts a task just before it sends ``task-started``. It reports that count in heartbeats and
in ``stats``, each time with the logical clock that also numbers its events. The *deficit* is the
count minus the starts that have arrived. It grows only if events are lost, or are still on their
way. So these laws keep a healthy worker free of blame:

* the deficit of the first report is excused, unless the worker began while this branch listened.
  If its events were only then switched on, just that of its first heartbeat is. All deficits are
  excused again after a gap that the branch itself has noticed;
* a deficit is a loss only if a later report finds it unchanged. That report proves that the worker
  has run meanwhile, and that the branch has read what came before;
* a worker is compared only once an answer to ``stats`` shows that it should send task events;
* a worker that cannot send events is not blamed. The times in which it ran tasks are named;
* events that wait in a worker's outbox are delayed. They are lost if that worker vanishes.

``balance`` compares, ``losses`` and ``outboxes`` keep the periods that it finds, and ``worker``
joins them for one process. ``workers`` has all processes of a broker.
"""
