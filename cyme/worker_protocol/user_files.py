"""Gives a worker of another user access to its files.

A branch has a private directory, and keeps it so. The worker opens what it needs before it changes
its user; a forked one gets the descriptors from the branch. It names those directories as
``/proc/PID/fd/N``. That path also works for its child processes, and whatever the modes of the
directories above are.

Laws:

* The user can create files only in ``user-UID``, inside the instance's directory. It also owns the
  log, and cannot replace it. So it can neither redirect a write of the branch, nor name another
  process as its worker.
* The branch writes nothing in ``user-UID``. Links beside that directory lead it to its files,
  except to the lines of tasks, to which a later worker of the branch's user would append.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cyme.worker_protocol import linux, local_channel
from cyme.worker_protocol.other_user import (
    FILES_VARIABLE,
    MARKER,
    OWN_FILES,
    SHARED_DIR,
    SHARED_VARIABLES,
    USER_DIR_PREFIX,
)

_RESULTS_VARIABLE = "CYME_RESULT_BACKEND"


class Place(NamedTuple):
    """A variable whose value leads through a directory that the user cannot reach by its path."""

    variable: str
    directory: str
    suffix: str = ""
    prefix: str = ""

    def assign(self, descriptor: int) -> None:
        """Set the variable in this process, which has the directory open."""
        path = linux.proc_path(os.getpid(), f"fd/{descriptor}")
        os.environ[self.variable] = f"{self.prefix}{path}{self.suffix}"


def open_files(uid: int) -> list[int]:
    """Open this worker's directories, and name them in its variables; return the files."""
    descriptors = []
    for place in prepare_places(os.environ, uid, os.getpid()):
        descriptors.append(linux.open_as_path(Path(place.directory)))
        place.assign(descriptors[-1])
    return descriptors


def prepare_places(env: Mapping[str, str], uid: int, pid: int) -> list[Place]:
    """Give a user the files of the worker with these variables, and return where they are."""
    places = [Place(FILES_VARIABLE, env[MARKER], f"/{_prepare(Path(env[MARKER]), uid, pid)}")]
    for name in filter(env.get, SHARED_VARIABLES):
        file = Path(env[name])
        places.append(Place(name, str(file.parent / SHARED_DIR), f"/{file.name}"))
    if channel := env.get(local_channel.VARIABLE):
        _prepare_channel(Path(channel), uid)
        places.append(Place(local_channel.VARIABLE, channel))
        results = f"/{local_channel.RESULTS}"
        if env.get(_RESULTS_VARIABLE) == f"file://{channel}{results}":
            places.append(Place(_RESULTS_VARIABLE, channel, results, "file://"))
    return places


def _prepare_channel(channel: Path, uid: int) -> None:
    """The user owns the folders of a local channel, and cannot replace them."""
    folders = [channel / each for each in local_channel.FOLDERS]
    for each in (channel.parent, channel, *folders):
        each.mkdir(mode=0o700, exist_ok=True)
    for folder in folders:
        is_of_branch = folder.stat().st_uid == os.geteuid()
        for each in (*(folder.iterdir() if is_of_branch else ()), folder):
            with suppress(FileNotFoundError):  # the branch has read and removed it
                os.chown(each, uid, -1, follow_symlinks=False)
    channel.chmod(0o711)


def _prepare(directory: Path, uid: int, pid: int) -> str:
    """Make the user's directory and the links to its files; return that directory's name."""
    own = directory / f"{USER_DIR_PREFIX}{uid}"
    own.mkdir(mode=0o700, exist_ok=True)
    for each in (own, directory / "worker.log"):
        os.chown(each, uid, -1)
    with suppress(FileNotFoundError):
        os.chown(directory / "worker.out", uid, -1)  # an application may open /dev/stdout
    for name in (*OWN_FILES, f"finishing-{pid}.json"):
        (directory / name).unlink(missing_ok=True)
        (directory / name).symlink_to(Path(own.name, name))
    directory.chmod(0o711)  # the directory above keeps all other processes out
    return own.name
