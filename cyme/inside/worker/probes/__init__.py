"""Lets a platform probe an attached worker, without the broker and without the application.

``addition`` and ``task_counts`` observe the worker, ``evidence`` decides, and ``health_file``
publishes the result. The command ``cyme-probe`` and ``server`` only pass that result on.

Laws:

* the liveness fails only with evidence that a restart would help;
* so a long task and an outage of the broker never fail it;
* every other excuse has an end: a start, a stop, an ETA, a rate limit and a batch;
* ``cyme.worker_protocol.workload`` decides whether the worker should be taking tasks;
* a worker whose liveness fails does not hang in its stop, unless it runs a task;
* a worker that takes tasks sends nothing to its broker for a probe.
"""
