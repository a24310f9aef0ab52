"""Reliable fetch: on Redis, a message belongs to its worker for exactly as long as that lives.

Each connection of a worker's consumer has a *session* at Redis (``worker_protocol.sessions``). A
session has a *mark*, which expires unless it is renewed, and lists the messages that the worker
has taken. *Closing* a session returns its messages to the front of their queues.

A worker gets messages in two ways. It *waits* in line on the few lists that are in use, and Redis
serves it in turn with all other workers. It *tracks* its other lists: Redis notifies it of a
change, and it sends a *take*. ``rules`` decides on these requests, and ``fetcher`` sends them.
``messages`` settles what they bring, and ``keeper`` renews the mark. ``reserved`` returns the tasks
for which the worker has no slot within the visibility timeout.

Why a free slot gets a waiting task at once:

1. A list without a wait counts as empty only after a take has found it so. The same script makes
   Redis track the list, so no message can arrive unnoticed in between. At each connect, the worker
   changes a tracked key, and uses ``BRPOP`` unless a notification arrives.
2. Only the answer of a later take undoes a notification. An acknowledgement does not.
3. The consumer's loop asks ``rules`` each time before it sleeps. Another thread or greenlet that
   makes room wakes the loop. No step waits for a timeout.
4. No other worker keeps the task meanwhile, unless ``BRPOP`` would have given it to that worker
   too. A worker that fills its last slot goes to the end of all lines, and is slower to answer a
   notification than an idle one. It takes several messages at once only from a backlog.

Why no message is lost:

1. A take is one script. It removes a message from its list, and records it in Kombu's ``unacked``
   and in the session. So the message is safe even if the answer never arrives.
2. A wait moves its message into an *inbox* of the session. The script that records it is sent
   together with the wait, so it needs nothing more from the worker. If it does not run, the end of
   the session empties the inbox. A stopping worker also does that, after it has ended its waits.
3. A record goes only when the worker acknowledges or rejects its message, or in the script that
   puts the message back into its list.
4. A closed session takes no more messages. So a request that was delayed in the network cannot put
   a message into a session that nobody will close again.
5. Every session is closed in the end: by its worker when that reconnects, and otherwise by whoever
   has proof of its death. If nothing of Cyme runs any more, the records are not extended, and any
   worker returns them after the visibility timeout.
6. Redis may lose keys. A worker writes missing records again before it drops its own copies. The
   tags of a session are in Kombu's keys too, and the next renewal restores a lost mark.
7. An access rule may forbid the scripts or the session's keys at any time. The worker then reads
   the answers of its open waits, and returns or settles its messages with Kombu's commands.

Points 1 and 2 do not apply to a worker that must use ``BRPOP``; see ``addition`` and ``rules``.

Why a task runs twice only if its worker died with it, or counted as dead:

1. Each delivery has its own tag, which names the session. Closing a session returns only the
   messages that the session lists, so those of other workers are never touched.
2. The script that returns a message first deletes its record. Of two callers, only one succeeds.
3. Another process closes a session only with proof. The worker's branch sees that the worker and
   all its processes have ended, or that the machine has booted since. Anybody else needs an expired
   mark. The failure of a branch proves nothing.
4. A thread renews the mark, so a busy solo pool and a blocked greenlet do not stop that.
   If a task blocks that thread too, or the process is paused, the worker's branch renews the mark.
5. An outage of Redis lets all marks expire. So an observer trusts an expired mark only after it has
   reached Redis for long enough that a living worker would have renewed it.
6. The time of a record is in the future, and the worker *extends* it before it has passed. Kombu
   goes by that time, so no worker finds the record older than its visibility timeout.
7. A worker that reconnects keeps the messages of its running tasks, and starts no other task of the
   earlier session. It repeats an acknowledgement until Redis has confirmed it, also one that
   the event loop has dropped.
8. A task either begins or is returned by its worker, because one lock decides both.

Points 4 and 5 depend on time, because Redis cannot distinguish a dead worker from an unreachable
one. A worker that has counted as dead finds its session closed, and reconnects. That drops the
tasks that it has not begun. A worker that may not renew its mark counts as dead too.

A task that kills its worker would return every few seconds. So the session notes which tasks have
started, and a message counts the deaths during its runs. From ``DEATHS_MAX`` on, its record stays
for the visibility timeout, as it does with a plain worker.
"""
