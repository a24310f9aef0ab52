"""Limits over all workers: so many tasks at a time, and so many starts in a period.

The workers apply a limit themselves, and the broker does the counting. A branch only writes the
limits into a file, so the death of any branch, or of all, changes nothing.

A worker has one *session* at the broker (``cyme.worker_protocol.limits``). When
the pool is about to start a task (``gate``), the worker asks for a *permit* (``permits``).
Without one, it moves the message to a *line* at the broker and goes on with other tasks. There is
a line for each limit, queue and value. Workers fetch from the lines in turn (``fetcher``).

Why a limit is not exceeded:

1. Every pool starts its tasks through one method. A limited task passes it only with a permit,
   which the worker returns after the task has ended. No session means no permit.
2. Redis counts and grants in one script. On RabbitMQ a worker first adds itself to a counter, then
   reads the counter, and withdraws if it is above the limit. Of any ``n + 1`` workers with a
   permit, the last to add itself would have read ``n + 1``. So at most ``n`` have one.
3. A permit belongs to a session, and a session to a connection. The broker ends it when the
   connection closes, as it does when the worker is killed; the worker's tasks die with it. A worker
   that is silent keeps its permits for ``SILENCE_S``.
4. A worker that has lost its session opens another, and registers its running tasks without
   asking. A new session grants nothing for ``GRACE_S``. So after a restart of the broker, and when
   a limit is new, the running tasks of all workers are counted before another starts.

Points 3 and 4 depend on time, because no broker can tell a dead worker from an unreachable one. The
tasks that a worker already runs are not counted from the end of its session until its next one.

Why no task is lost:

1. A worker acknowledges a message only after the broker has stored it in a line.
2. A fetched message belongs to the session until Celery acknowledges it, early or late as usual.
   It returns to its line when the session ends.
3. The broker lists every line that has messages, and all workers of its queue read that list.
4. A removed limit stays in the file without numbers, so the workers empty its lines.
"""
