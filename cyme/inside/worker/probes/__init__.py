"""Lets a platform probe an attached worker, without the broker and without the application.

``addition`` observes the worker, ``evidence`` decides, and ``health_file`` publishes the result.
The command ``cyme-probe`` and ``server`` only pass that result on.

Laws:

* the liveness fails only with evidence that a restart would help;
* so a long task, a stop, a slow start and an outage of the broker never fail it;
* a worker that takes tasks sends nothing to its broker for a probe.
"""
