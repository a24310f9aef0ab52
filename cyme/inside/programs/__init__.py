"""The programs that ``cyme/tasks/bin/celery`` runs in an application's interpreter."""
