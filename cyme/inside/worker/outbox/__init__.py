"""The one way on which events and the copies of failed tasks leave a worker.

A plain worker without events only consumes and acknowledges, so it goes on when its broker takes
no messages. A worker with Cyme must do the same. This is why it does.

Terms: an *item* is an event or a copy. It waits in a *backlog*. A *sender* is a thread that passes
the items of one backlog to a *route*, which writes them to the broker. Events and copies each have
a sender, so a queue of copies on a node that is down stops no event.

1. **The worker does not wait for the broker.** The consumer and the tasks only add an item to a
   backlog, under a lock that nobody holds during I/O. The sender is a thread, so it needs no turn
   of the event loop. Under gevent and eventlet it is a greenlet, because it calls libraries.
2. **The broker cannot harm the worker.** A sender has a connection of its own, and catches every
   error. So an alarm, a refusal or a closed channel reaches neither the consumer nor a task.
3. **Memory is bounded.** A backlog has a bound in bytes, and so has each item. Past the bound, the
   backlog gives up the items that matter least, and counts them. ``stats`` has the counts
   (``cyme.worker_protocol.outbox``).
4. **Nothing is lost in silence.** An item stays in its backlog until the broker has confirmed it.
   For an event, RabbitMQ only confirms the routing, so no monitor's queue holds up the next one.
   After any error, the sender connects and declares again, and repeats the item. So an idle
   connection that a proxy has closed costs nothing. An item arrives twice if only its confirmation
   was lost. On RabbitMQ, a task event then has a type that only a branch reads.
5. **No item holds up the others for good.** The sender gives up an item that RabbitMQ refuses for
   its size, a large one on which a reachable broker fails again and again, and an event that the
   application's serializer cannot write.
6. **An alarm does not pile up connections.** RabbitMQ reads nothing from a blocked connection, not
   even its end. So the sender keeps that connection, and waits for the alarm to end.
7. **Items go where the tasks come from.** A sender connects anew whenever the consumer has, because
   a Redis that has become a replica still accepts events, and passes none on.

The worker gives the senders time in two places, and only while the broker takes their items. An
ending worker waits up to three seconds for its last items. And a task that runs in the worker's own
process waits up to 20 ms for the event of its start, because it may keep the sender from running.

A killed worker loses its backlogs.
"""
