"""Downloads a backup. The file gets its name only when it is complete, checked and on the disk."""

from __future__ import annotations

import errno
import fcntl
import os
from contextlib import closing
from pathlib import Path

from cyme.backup_format import BadBackup, read_backup
from cyme.client.calls import Calls
from cyme.client.errors import BadReply
from cyme.client.info import Info

#: The branch may be silent for this many seconds, while it fetches code or copies a large file.
BACKUP_SILENCE_S = 180.0


def download(calls: Calls, name: str | Path, *, history: bool) -> Info:
    path = Path(name).resolve()
    if path.exists() and not path.is_file():
        raise OSError(errno.EINVAL, "It is not a regular file", str(path))
    # The name is fixed, so that the next backup replaces what a killed one has left.
    partial = path.with_name(f".{path.name}.partial")
    with os.fdopen(_locked(partial), "wb") as file:
        try:
            file.truncate()
            with closing(calls.open("/cluster/backup/", query={"history": history})) as reply:
                while piece := reply.read(BACKUP_SILENCE_S):
                    file.write(piece)
            file.flush()
            os.fsync(file.fileno())
            description = read_backup(partial)
            partial.replace(path)
        except BadBackup as exc:
            partial.unlink()
            raise BadReply(f"The backup {exc}. {path} is unchanged; try again.") from exc
        except BaseException:
            partial.unlink(missing_ok=True)
            raise
    directory = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
    return Info({**description, "file": str(path), "bytes": path.stat().st_size})


def _locked(path: Path) -> int:
    """Open a private file that no other backup writes."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        status = os.fstat(descriptor)
        # The other backup may have given the file its final name just before the lock.
        is_ours = os.path.samestat(status, path.stat()) and status.st_uid == os.geteuid()
    except (BlockingIOError, FileNotFoundError):
        is_ours = False
    if not is_ours:
        os.close(descriptor)
        raise OSError(errno.EBUSY, f"Another backup or another user has {path.name}", str(path))
    os.fchmod(descriptor, 0o600)
    return descriptor
