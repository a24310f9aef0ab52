"""Cyme's additions to a worker. ``additions`` lists them, and ``hooks`` connects them to Celery.

Laws:

* a task runs as it does under ``celery worker``, except as ``docs/differences.rst`` lists;
* only ``hooks`` assigns to the classes and modules of Celery and Kombu;
* an addition is installed whole or not at all, and the worker reports each that it lacks;
* a part with a connection, a thread or a timer of its own follows the worker through ``life``;
* a native thread takes no lock that a greenlet may hold (``native_threads``);
* a worker imports all that it uses at its start, because an upgrade may replace the files.

``additions`` lists the additions (``docs/reference/workers.rst``) with the private names of Celery
that each needs. The worker looks for those names in Celery's compiled code first, and then imports
each addition by itself. An addition's ``install`` only describes its changes to a ``Hooks`` object,
which applies them if ``install`` returns. So an addition is whole or absent, and ``hooks`` alone
changes Celery. A module that several additions import takes a name that only some of them need from
``hooks.look_up``. ``life.mismatches`` withdraws an addition whose lack shows only in its use.

Events and the copies of failed tasks leave only through ``outbox``, whose package begins with the
argument why no trouble at the broker can harm the worker.

Two additions keep state at the broker, and their packages begin with the argument why that is safe:
``limits``, and ``fetching`` for the messages of a worker on Redis. ``hosting.supervisor.recovery``
is the branch's part of the second. ``worker_protocol.stored_rules`` has the argument for the limits
and cancelled ids that attached workers read there.

``worker_protocol.workload`` decides whether a worker should be taking tasks. The probes and the
diagnosis both apply it.

``worker_protocol.storage`` has the budget (``docs/reference/budget.rst``) of the data that may give
way. Workers apply it as they write (``storage``), and the event leader in between
(``watching.queues.broker_budgets``).

An attached worker gets the same additions, apart from ``SUPERVISED_ONLY``. ``worker/setup.py``
copies their modules into the wheel ``cyme-worker``, and renames the package in each ``from cyme...
import``. So that code imports Cyme in no other form.
"""
