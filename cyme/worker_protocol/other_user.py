"""The names that a branch shares with a worker of another user."""

from __future__ import annotations

#: Names the directory of the instance.
MARKER = "CYME_WORKER"

OWN_FILES = ("worker.pid", "worker.fresh", "worker.kept")

#: The branch creates this file in the instance's directory when it stops a silent worker.
SILENT_FILE = "finishing-{pid}.asked"

#: A directory beside a private file. It has a readable link to that file, for such workers.
SHARED_DIR = "shared"

#: The variables that name a file which the branch writes and a worker reads.
SHARED_VARIABLES = ("CYME_CANCELLED_TASKS", "CYME_LIMITS")

#: With a user's id, the name of that user's directory inside the directory of an instance.
USER_DIR_PREFIX = "user-"

#: Names the directory for a worker's own files, if that is not the directory of its instance.
FILES_VARIABLE = "CYME_WORKER_FILES"

#: With the path of a branch's directory, the directory of all homes.
HOMES_SUFFIX = ".users"

#: Names the home of code that runs as another user (``cyme.interpreter.homes``). It is empty for
#: a program that runs no code of an app.
HOME_VARIABLE = "CYME_USER_HOME"

#: The variables of such code have this prefix until its process has changed the user.
LATER_PREFIX = "CYME_LATER_"

NEEDS_ROOT = (
    "--uid and --gid need a branch that runs as root, or a service that isolates its apps. "
    "Convert a service with 'sudo cyme-branch isolate'"
)
