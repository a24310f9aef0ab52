"""All code that runs in the interpreter of a user's application.

* ``worker`` has Cyme's additions to a worker.
* ``programs`` has the programs that a branch starts there: the reader of the settings, the sender
  of tasks, and the fork server.
* ``loading`` loads an application, and ``celery_command`` is Celery's command as Cyme runs it.

The package imports only the standard library, Celery with its own dependencies, and
``cyme.worker_protocol``. It runs on Python 3.8.
"""
