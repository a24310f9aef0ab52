"""Cyme's additions to a worker. ``additions`` lists them, and ``hooks`` connects them to Celery.

Laws:

* a task runs as it does under ``celery worker``, except as ``docs/differences.rst`` lists;
* only ``hooks`` assigns to the classes and modules of Celery and Kombu;
* an addition is installed whole or not at all, and the worker reports each that it lacks;
* a worker imports all that it uses at its start, because an upgrade may replace the files.
"""
