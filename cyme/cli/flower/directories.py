"""Chooses where the watch writes. Flower needs no writable directory, so a pod may have none."""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cyme.cli import messages
from cyme.cli.exits import BadUsage
from cyme.cli.flower.options import Options, is_off, value_of
from cyme.store.files import is_writable, usual_state_dir
from cyme.store.watch_directories import DefaultDirectory

#: A container with a read-only root still has the last of these.
_TEMPORARY: Final = ("/tmp", "/dev/shm")  # noqa: S108 - ``_is_private`` checks what is used there

#: In a temporary directory, the history takes this part of the file system, up to so many bytes.
_TEMPORARY_PART: Final = 0.25
_TEMPORARY_BYTES_MAX: Final = 256 * 1024 * 1024


def directory_variables(
    name: str, port: str, options: Options, environ: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables for the state directory, and for the directory of the watch ``name``."""
    variables = {}
    named = environ.get("CYME_STATE_DIR")
    state = Path(named) if named else usual_state_dir(environ)
    is_temporary = state is None or not is_writable(state)
    if state is None or is_temporary:
        state = _temporary_directory(environ)
    variables["CYME_STATE_DIR"] = str(state)
    own = environ.get("CYME_INSTANCE_DIR")
    if value_of(options, "persistent") and (value_of(options, "db") or not own):
        parent = _beside_database(value_of(options, "db") or "flower")
    elif own and is_writable(Path(own)):
        return variables | {"CYME_INSTANCE_DIR": own}
    else:
        parent = state / "watch"
        if is_temporary and not is_off(options, "persistent"):
            messages.info(f"The history is in {state}, because no other directory is writable.")
            size = environ.get("CYME_TASK_HISTORY_SIZE") or str(_room_in(state))
            variables["CYME_TASK_HISTORY_SIZE"] = size
    return variables | DefaultDirectory(path=str(parent / name), port=port).as_variables()


def _beside_database(database: str) -> Path:
    """Flower's own file stays as it is, so that a return to Flower loses nothing."""
    directory = Path(f"{database}.cyme").absolute()
    if not is_writable(directory):
        raise BadUsage(f"--persistent: {directory} cannot be written. Name another place in --db.")
    return directory


def _temporary_directory(environ: Mapping[str, str]) -> Path:
    for parent in filter(None, (environ.get("TMPDIR"), *_TEMPORARY)):
        directory = Path(parent, f"cyme-{os.getuid()}")
        if _is_private(directory):
            return directory
    raise BadUsage("No directory can be written. Mount one, and name it in CYME_STATE_DIR.")


def _is_private(directory: Path) -> bool:
    """Create a directory. Another user may have taken its name."""
    try:
        directory.mkdir(mode=stat.S_IRWXU, exist_ok=True)
        status = directory.lstat()
    except OSError:
        return False
    is_closed = stat.S_ISDIR(status.st_mode) and not status.st_mode & (stat.S_IRWXG | stat.S_IRWXO)
    return is_closed and status.st_uid == os.getuid() and is_writable(directory)


def _room_in(directory: Path) -> int:
    system = os.statvfs(directory)
    return min(int(system.f_blocks * system.f_frsize * _TEMPORARY_PART), _TEMPORARY_BYTES_MAX)
