"""What can happen to a worker, and the one way in which its side parts learn of it.

A *side part* has a connection, a thread or a timer of its own: the session and its keeper, the
outbox, the limits, the stored rules and the probes. It subscribes with ``Hooks.on``, and reads the
worker's state from ``Life``. ``steps`` alone observes Celery. ``mismatches`` ends the life
of an addition that does not fit.

==========================  =======================================================================
in the life of a worker     lifecycle events, in their order
==========================  =======================================================================
start                       ``STARTED``, ``CONNECTED``, ``CONSUMING``
fork                        ``FORKED``, in the new process. It has none of the worker's threads.
restart of the pool         ``FORKED``, in each new process. Nothing changes in the main process.
reconnect                   ``CONNECTION_LOST``, ``CONSUMER_STOPPED``, ``CONNECTED``, ``CONSUMING``
another address or role     A reconnect. A proxy or DNS can hide the change, and the earlier server
of the broker               may still answer. So each side part connects anew at ``CONNECTED``.
warm stop                   ``ASKED_TO_STOP``, ``STOPPING``, ``CONSUMER_STOPPED``, ``DRAINING``,
                            ``ENDED``
cold stop                   The same. ``is_cold`` is set from ``DRAINING`` on.
HUP                         A warm stop without ``ASKED_TO_STOP``, and a start. The process keeps
                            its pid and its start time, so those do not identify one run.
KILL, or a loss of power    None. Each side part leaves only what expires, or what others clear up.
==========================  =======================================================================
"""
