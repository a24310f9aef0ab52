"""The names that ``cyme dev`` shares with its module in the worker, ``cyme.inside.dev``."""

#: That module, under the name that every worker can import; see ``cyme/tasks/bin/celery``.
MODULE = "_cyme.inside.dev"

#: Has the path of the command's JSON file, and marks the command's processes. A branch passes no
#: variable on whose name begins with ``CYME_``.
FILE_VARIABLE = "_CYME_DEV"

#: Stands in place of the process name in the log line of a task.
WRITER = "cyme-dev"
