"""The names and files that a branch of root shares with a worker that has ``--uid``.

A branch of root has a private directory, and keeps it so. The worker opens what it needs while it
is still root, and then names those directories as ``/proc/PID/fd/N``. That path also works for its
child processes, and whatever the modes of the directories above are.

Laws:

* The user can create files only in ``user-UID``, inside the instance's directory. It also owns the
  log, and cannot replace it. So it can neither redirect a write of root, nor name another process
  as its worker.
* Root writes nothing in ``user-UID``. Links beside that directory lead the branch to its files,
  except to the lines of tasks, to which a later worker of root would append.
"""

from __future__ import annotations

import os
from pathlib import Path

#: Names the directory of the instance.
MARKER = "CYME_WORKER"

OWN_FILES = ("worker.pid", "worker.fresh", "worker.kept")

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


def open_files(uid: int) -> list[int]:
    """Open a worker's directories as root, and name them in its variables; return the files."""
    descriptors: list[int] = []

    def opened(directory: Path) -> Path:
        descriptors.append(os.open(directory, os.O_PATH | os.O_DIRECTORY))
        return Path(f"/proc/{os.getpid()}/fd/{descriptors[-1]}")

    directory = Path(os.environ[MARKER])
    os.environ[FILES_VARIABLE] = str(opened(directory) / _prepare(directory, uid))
    for name in filter(os.environ.get, SHARED_VARIABLES):
        file = Path(os.environ[name])
        os.environ[name] = str(opened(file.parent / SHARED_DIR) / file.name)
    return descriptors


def _prepare(directory: Path, uid: int) -> str:
    """Make the user's directory and the links to its files; return that directory's name."""
    own = directory / f"{USER_DIR_PREFIX}{uid}"
    own.mkdir(mode=0o700, exist_ok=True)
    for each in (own, directory / "worker.log"):
        os.chown(each, uid, -1)
    for name in (*OWN_FILES, f"finishing-{os.getpid()}.json"):
        (directory / name).unlink(missing_ok=True)
        (directory / name).symlink_to(Path(own.name, name))
    directory.chmod(0o711)  # the directory above keeps all other processes out
    return own.name
