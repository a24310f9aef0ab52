"""A branch's directory: what lies where in it, private, locked against a second branch.

What lies in it decides what code runs on this machine, so nobody else may write to it or read the
secrets in it. A directory that others can read is made private where it is empty or a branch's
already, and refused otherwise: it may be somebody's home.
"""

from __future__ import annotations

import os
import re
import secrets
import socket
import stat
from pathlib import Path
from urllib.parse import quote

from cyme.decoding import decoded
from cyme.errors import DirectoryLocked, DirectoryUnusable, InvalidRequest, SettingsError
from cyme.models.names import NAME_CHARS_MAX, check_name
from cyme.store.files import lock_file, replace_file

LOCK_FILE = "branch.lock"
ID_FILE = "branch.id"
TOKENS_FILE = "tokens.json"
ADOPTIONS_FILE = "adoptions.json"
ALERT_TARGETS_FILE = "alert-targets.json"
DATABASE_FILE = "cyme.sqlite"
TASKS_FILE = "tasks.sqlite"
BACKUPS_DIR = "backups"
WORKERS_DIR = "workers"  # apart from the branch's own files, whose names an instance may have
DETACHED_LOG_FILE = "cyme-branch.log"
APPLICATIONS_DIR = "applications"  # what applications said of themselves, and printed
CANCELLED_TASKS_FILE = "cancelled-tasks"  # read by workers
LIMITS_DIR = "limits"  # a file for each app with limits, read by its workers

_ID_CHANCE_BYTES = 2
_ID_FILE_BYTES_MAX = 1024
_PID_CHARS_MAX = 20


class BranchDirectory:
    """The directory that a branch lives in.

    Its ``path`` is absolute and without links once it is open.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock: int | None = None
        self._has_new_id = False

    def open(self) -> None:
        """Make the directory where it is not there yet, and lock it until ``close``.

        Raises ``DirectoryLocked`` if another branch runs on it, else ``DirectoryUnusable``.
        """
        try:
            self.path = self.path.resolve()
            # By itself mkdir would leave the modes of parents to the umask.
            for directory in (*reversed(self.path.parents), self.path):
                directory.mkdir(mode=0o700, exist_ok=True)
            self._make_private()
            self._take_lock()
        except (OSError, RuntimeError) as exc:
            self.close()
            raise self._unusable(_in_words(exc)) from exc

    def close(self) -> None:
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def branch_id(self, wanted: str | None) -> str:
        """Return the id of the branch that lives here, and remember it.

        That is the one that is wanted, or what is remembered, or a new one made of the host's name
        and a little chance. Raises ``DirectoryUnusable`` if another branch lives here.
        """
        assert self._lock is not None, "the directory is open"
        if wanted is not None:
            try:
                check_name("branch", wanted)
            except InvalidRequest as exc:
                raise SettingsError(f"--id: {exc.detail}") from exc
        remembered = self._remembered_id()
        if remembered is None:
            chosen = wanted or _new_id(socket.gethostname())
            try:
                replace_file(self.path / ID_FILE, chosen + "\n")
            except OSError as exc:
                raise self._unusable(_in_words(exc)) from exc
            self._has_new_id = True
            return chosen
        if wanted not in (None, remembered):
            raise DirectoryUnusable(
                f"The directory {self.path} belongs to branch {remembered!r}, not to branch "
                f"{wanted!r}. Start with --id {remembered} or without --id, or choose another "
                "directory with --instance-dir."
            )
        return remembered

    def forget_new_id(self) -> None:
        """Let the next start choose another id, where this one was refused what it chose."""
        if self._has_new_id:
            (self.path / ID_FILE).unlink()

    def _make_private(self) -> None:
        status = self.path.stat()
        if status.st_uid != os.geteuid():
            raise self._unusable(
                f"it belongs to uid {status.st_uid}, and the branch runs as {os.geteuid()}"
            )
        if stat.S_IMODE(status.st_mode) & 0o077:
            entries = {entry.name for entry in self.path.iterdir()}
            if entries and LOCK_FILE not in entries:
                raise DirectoryUnusable(
                    f"The directory {self.path} contains files that are not a branch's, and is "
                    "open to other users. Choose another with --instance-dir, or make it private: "
                    f"chmod 700 {self.path}"
                )
            self.path.chmod(0o700)

    def _take_lock(self) -> None:
        file = self.path / LOCK_FILE
        try:
            self._lock = lock_file(file)
        except BlockingIOError as exc:
            with file.open("rb") as source:
                holder = source.read(_PID_CHARS_MAX).decode(errors="replace").strip()
            raise DirectoryLocked(
                f"A branch runs on the directory {self.path} already, with the process id "
                f"{holder or 'unknown'}. Stop it first, or choose another directory with "
                "--instance-dir."
            ) from exc
        os.ftruncate(self._lock, 0)
        os.pwrite(self._lock, f"{os.getpid()}\n".encode(), 0)

    def _remembered_id(self) -> str | None:
        file = self.path / ID_FILE
        try:
            with file.open("rb") as source:
                name = decoded(source.read(_ID_FILE_BYTES_MAX)).strip()
            return check_name("branch", name)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, InvalidRequest) as exc:
            raise DirectoryUnusable(
                f"{file} does not contain a valid branch id. Write the id of this directory's "
                "branch into it, or remove the file if no worker runs here."
            ) from exc

    def _unusable(self, why: str) -> DirectoryUnusable:
        return DirectoryUnusable(
            f"The directory {self.path} cannot be used: {why}. Use --instance-dir to give the "
            "branch its own writable directory, on a disk with free space."
        )


def database_url(directory: Path) -> str:
    return f"sqlite://{quote(os.fsencode(directory / DATABASE_FILE))}"


def _new_id(hostname: str) -> str:
    """Return a new id that says which machine it is, and differs between branches of one."""
    chance = secrets.token_hex(_ID_CHANCE_BYTES)
    host = re.sub(r"[^A-Za-z0-9._-]+", "-", hostname).strip(".-")
    return f"{host[: NAME_CHARS_MAX - len(chance) - 1] or 'branch'}-{chance}"


def _in_words(error: OSError | RuntimeError) -> str:
    """Return what went wrong, and with which file where that is known."""
    match error:
        case FileExistsError() | NotADirectoryError():
            return f"{error.filename} is not a directory"
        case OSError():
            return f"{error.strerror} ({error.filename})" if error.filename else str(error)
        case _:
            return str(error)
