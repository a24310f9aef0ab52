"""The names that a branch of root shares with a worker that has ``--uid``."""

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

#: Names the home of shipped code that runs as another user (``cyme.interpreter.homes``).
HOME_VARIABLE = "CYME_USER_HOME"

#: The variables of such code have this prefix until its process has changed the user.
LATER_PREFIX = "CYME_LATER_"

NEEDS_ROOT = (
    "--uid and --gid need a branch that runs as root. 'cyme-branch init --as-root' and "
    "'cyme-branch join --as-root' install such a service"
)
