"""Gives a worker with ``--uid`` access to its files, before it changes its user.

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

from cyme.worker_protocol import linux
from cyme.worker_protocol.other_user import (
    FILES_VARIABLE,
    MARKER,
    OWN_FILES,
    SHARED_DIR,
    SHARED_VARIABLES,
    USER_DIR_PREFIX,
)


def open_files(uid: int) -> list[int]:
    """Open a worker's directories as root, and name them in its variables; return the files."""
    descriptors: list[int] = []

    def opened(directory: Path) -> Path:
        descriptors.append(linux.open_as_path(directory))
        return Path(linux.proc_path(os.getpid(), f"fd/{descriptors[-1]}"))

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
