"""Downloads a backup. The file gets its name only when it is complete, checked and on the disk."""

from __future__ import annotations

import errno
import os
from contextlib import closing, nullcontext
from pathlib import Path
from typing import BinaryIO

from cyme.base.formats.backup_format import BadBackup, read_backup
from cyme.base.runtime.windows import IS_WINDOWS
from cyme.client.calls import Calls
from cyme.client.errors import BadReply
from cyme.client.replies.backups import BackupInfo

#: The branch may be silent for this many seconds, while it fetches code or copies a large file.
BACKUP_SILENCE_S = 180.0


def download(calls: Calls, name: str | Path, *, history: bool) -> BackupInfo:
    path = Path(name).resolve()
    if path.exists() and not path.is_file():
        raise OSError(errno.EINVAL, "It is not a regular file", str(path))
    # The name is fixed, so that the next backup replaces what a killed one has left.
    partial = path.with_name(f".{path.name}.partial")
    with os.fdopen(_created(partial) if IS_WINDOWS else _locked(partial), "wb") as file:
        try:
            # Windows neither renames nor removes an open file. Elsewhere, a close ends the lock.
            with file if IS_WINDOWS else nullcontext():
                _receive(calls, file, history=history)
                description = read_backup(partial)
            partial.replace(path)
        except BadBackup as exc:
            partial.unlink()
            raise BadReply(f"The backup {exc}. {path} is unchanged; try again.") from exc
        except BaseException:
            partial.unlink(missing_ok=True)
            raise
    if not IS_WINDOWS:  # which cannot open a directory
        directory = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)
    return BackupInfo({**description, "file": str(path), "bytes": path.stat().st_size})


def _receive(calls: Calls, file: BinaryIO, *, history: bool) -> None:
    file.truncate()
    with closing(calls.open("/cluster/backup/", query={"history": history})) as reply:
        while piece := reply.read(BACKUP_SILENCE_S):
            file.write(piece)
    file.flush()
    os.fsync(file.fileno())


def _created(path: Path) -> int:
    """Open a new file on Windows, which refuses to remove one that another backup has open."""
    path.unlink(missing_ok=True)
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)


def _locked(path: Path) -> int:
    """Open a private file that no other backup writes."""
    import fcntl  # noqa: PLC0415 - Windows lacks it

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
