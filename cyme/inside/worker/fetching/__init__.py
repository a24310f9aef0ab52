"""Reliable fetch: on Redis, a message belongs to its worker for exactly as long as that lives.

Each connection of a worker's consumer has a *session* at Redis (``worker_protocol.sessions``). A
session has a *mark*, which expires unless it is renewed, and lists the messages that the worker
has taken. ``fetcher`` takes messages, ``messages`` settles them, and ``keeper`` renews the mark.
*Closing* a session returns its messages to the front of their queues.

Why no message is lost:

1. One script removes a message from its list, and records it in Kombu's ``unacked`` and in the
   session. So a message is always in a list or in a record, even if the answer never arrives.
2. A worker waits without taking: Redis notifies it when a list changes (``CLIENT TRACKING``).
3. A record goes only when the worker acknowledges or rejects its message, or in the script that
   puts the message back into its list.
4. A closed session takes no more messages. So a request that was delayed in the network cannot put
   a message into a session that nobody will close again.
5. Every session is closed in the end: by its worker when that reconnects, and otherwise by whoever
   has proof of its death. If nothing of Cyme runs any more, the records stop being renewed, and any
   worker returns them after the visibility timeout.

Why a task runs twice only if its worker died with it, or counted as dead:

1. Each delivery has its own tag, which names the session. Closing a session returns only the
   messages that the session lists, so those of other workers are never touched.
2. The script that returns a message first deletes its record. Of two callers, only one succeeds.
3. Another process closes a session only with proof. The worker's branch sees that the worker and
   all its processes have ended, or that the machine has booted since. Anybody else needs an expired
   mark. The failure of a branch proves nothing.
4. A native thread renews the mark, so a busy solo pool and a blocked greenlet do not stop that.
   If a task blocks that thread too, or the process is paused, the worker's branch renews the mark.
5. An outage of Redis lets all marks expire. So an observer trusts an expired mark only after it has
   reached Redis for long enough that a living worker would have renewed it.
6. Each renewal also moves the time of the records into the future. Kombu goes by that time, so no
   worker finds them older than its visibility timeout.
7. A worker that reconnects keeps the messages of its running tasks, and starts no other task of the
   earlier session. It repeats an acknowledgement until Redis has confirmed it.

Points 4 and 5 depend on time, because Redis cannot distinguish a dead worker from an unreachable
one. A worker that has counted as dead finds its session closed, and reconnects. That drops the
tasks that it has not begun.

A task that kills its worker would return every few seconds. So the session notes which tasks have
started, and a message counts the deaths during its runs. From ``DEATHS_MAX`` on, its record stays
for the visibility timeout, as it does with a plain worker.
"""
