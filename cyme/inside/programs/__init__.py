"""The programs that ``cyme/tasks/bin/celery`` runs in an application's interpreter.

A branch never imports a user's application. It runs three programs in the application's
interpreter: the settings reader, the sender and the fork server. All load it through
``inside.loading``, so they see what a worker sees.

An app's worker command runs in the same process as its worker or program. ``inside.worker_command``
intercepts the command's request for a worker, and runs Cyme's ``celery worker``, the load or the
fork server at that point.
"""
