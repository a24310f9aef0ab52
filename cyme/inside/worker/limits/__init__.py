"""Limits over all workers: so many tasks at a time, and so many starts in a period.

The workers apply a limit themselves, and the broker does the counting. A branch only writes the
limits into a file, or stores them at the broker for attached workers (``stored_rules``). So the
death of any branch, or of all, changes nothing.

A worker has one *session* at the broker (``cyme.worker_protocol.limits``). When the pool is about
to start a task (``limiter``), the worker asks for a *permit* (``permits``). Without one, it *parks*
the message in a *line* at the broker and goes on with other tasks. When the limit has room, a
worker *calls* the task: it moves the message back to its queue (``lines``). Any worker of that
queue then receives it, and asks for a permit again. Workers that share no queue take ``turns``.

Why a limit is not exceeded:

1. Every pool starts its tasks through one gate. A limited task passes it only with a permit, which
   the worker keeps until the task has ended. No session means no permit. The permit may then serve
   the worker's next task, so it never covers two tasks at a time.
2. Redis counts and grants in one script. On RabbitMQ a worker first adds itself to a counter, then
   reads the counter, and withdraws if it is above the limit. Of any ``n + 1`` workers with a
   permit, the last to add itself would have read ``n + 1``. So at most ``n`` have one.
3. A permit belongs to a session, and a session to a connection. The broker ends it when the
   connection closes, as it does when the worker is killed; the worker's tasks die with it. A worker
   that is silent keeps its permits for ``SESSION_TIMEOUT_S``, or until its tasks return
   (``fetching``).
4. A worker that has lost its session opens another, and registers its running tasks without
   asking. A new session grants nothing for ``NEW_SESSION_DELAY_S``. So after a restart of the
   broker, and when a limit is new, the running tasks of all workers are counted before another
   starts.

Points 3 and 4 depend on time, because no broker can distinguish a dead worker from an unreachable
one. The tasks that a worker already runs are not counted from the end of its session until its next
one.

A call grants nothing. The broker counts the calls that are under way, each for at most
``UNDER_WAY_S_MAX``, only so that workers call no more tasks than can start. A wrong count costs
time, and no safety.

A pause is a limit of zero: for the whole task, or for the key of the tasks with one value. The gate
refuses such a task without asking the broker, and no worker calls one from its line.

Why a task that waited is the same task:

1. A task runs only from a delivery of its own queue, on Celery's own channel. So the queue decides
   about its acknowledgement, rejection and redelivery, and the end of a session changes none.
2. The worker that receives a called message restores what the move has changed, before Celery
   reads it: the exchange, the routing key and the count of deliveries.

Why no task is lost:

1. A message leaves a queue or a line only after the broker has stored it in the other one. A
   message that cannot be parked stays in the worker, unacknowledged. It passes the gate again when
   its limit has room, so a full broker does not keep the workers from emptying it.
2. The broker lists every line that has messages, and all workers of its queue read that list.
   They restore it if Redis evicts it (``worker_protocol.limits.redis_repair``).
3. A removed limit stays in the file without numbers, so the workers empty its lines.

Why no task is doubled: Redis moves a message in one script. On RabbitMQ a worker that dies during a
move leaves a record, by which the next one drops the original (``limits.amqp_moves``).

Why no task stays in a line when the last worker stops (``departure``):

1. A worker that has found a line, and consumes from its queue, counts as its *server* at the
   broker. That ends with its session.
2. A stopping worker first parks its last messages, and stops being a server. Only then it reads the
   lines and their servers. Of several workers that stop together, the last to withdraw reads none.
3. It *gives back* the tasks of each line without a server: it moves them to their queue, as a call
   does. It does so before its last tasks have ended, and stops when a server appears.
4. To give back grants nothing. So a wrong count of servers exceeds no limit: a successor parks the
   tasks again, and the stopping worker keeps its permits until its tasks end.
5. Paused calls stay in their line, because a plain worker would run them from the queue. After the
   resume, the next worker calls them, or a branch gives them back.

A worker that is killed gives nothing back, and one that has lost power is a server until its
session ends. A branch then gives its lines back (``cyme.watching.limits.upkeep``). Without one,
they stay until another worker with the limit has found them.
"""
