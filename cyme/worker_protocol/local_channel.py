"""The local channel: a private directory that a branch shares with the workers of an app.

It replaces the broker for remote control, events and kept messages, where the branch cannot open
the broker itself. It has these folders:

``control``
    A Unix socket for each worker. A request is one line of JSON, and so is its answer.
``deaths``
    An empty file for each death of a worker, and each message whose task was running then.
``events``
    A file for each event or batch of events. The event leader removes a file when it has read it.
``failed``
    A file for each message of a failed task: a line of JSON that describes it, and its body.
``handles``
    A journal for each worker on SQS (``cyme.worker_protocol.handles``).
``rejected``
    An empty file for each task whose rejected message stays at SQS, which delivers it again.
``results``
    The results of queued URLs, as Celery's file system backend stores them.

Files outlive both the branch and the worker. Their names sort by age.
"""

#: The variable with the path of the directory. Other workers do not have it.
VARIABLE = "CYME_LOCAL_CHANNEL"

CONTROL = "control"
EVENTS = "events"
FAILED = "failed"
RESULTS = "results"
DEATHS = "deaths"
HANDLES = "handles"
REJECTED = "rejected"
FOLDERS = (CONTROL, DEATHS, EVENTS, FAILED, HANDLES, REJECTED, RESULTS)

#: The command that makes a worker run a task without arguments, as if its direct queue had it.
RUN_COMMAND = "cyme_run"

#: A file of events whose name begins like this has the number of files that a worker dropped.
DROPPED = "0-"

#: A larger file does not fit into a call between branches.
FILE_BYTES_MAX = 512 * 1024
