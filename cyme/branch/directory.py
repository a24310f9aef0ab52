"""A branch's directory: its layout, its permissions, and the lock against a second branch.

Its files decide what code runs on this machine, so other users must not write to it or read its
secrets. A directory that is open to others is made private if it is empty or already a branch's.
Otherwise it is refused, because it may be a user's home directory.
"""

from __future__ import annotations

import os
import re
import secrets
import socket
import stat
from pathlib import Path
from urllib.parse import quote

from cyme.base.text.decoding import decoded
from cyme.errors import DirectoryLocked, DirectoryUnusable, InvalidRequest, SettingsError
from cyme.models.names import NAME_CHARS_MAX, check_name
from cyme.store.files import keep_out_of_git, lock_file, replace_file

LOCK_FILE = "branch.lock"
NO_WATCH_FILE = "no-watch"  # exists if the last branch that ran here was not a watch
WAITING_WATCHES_DIR = "waiting"  # a directory for each watch that waits for this one
WATCH_FILE = "watch.json"  # what a watch is for, so that a later start finds the directory
ID_FILE = "branch.id"
TOKENS_FILE = "tokens.json"
AUTHORITY_FILE = "authority.pem"  # the certificate of the cluster's authority, for clients
SETTINGS_FILE = "cyme.toml"  # written by ``init`` and ``join``
SECRET_FILE = "cluster.secret"  # noqa: S105 - the name of a file; also written by them
KEYRING_FILE = "keyring.json"  # the secret and the earlier authorities, after a rotation
CLUSTER_ADDRESS_FILE = "cluster-address.json"
ADDRESSES_FILE = "addresses.json"
OUTLIVED_FILE = "outlived.json"
CLUSTER_TOKENS_FILE = "cluster-tokens.json"
ADOPTIONS_FILE = "adoptions.json"
ALERT_TARGETS_FILE = "alert-targets.json"
MUTES_FILE = "mutes.json"
LAST_FLEET_FILE = "good-fleet.toml"  # the file that a watch has last applied in full
DATABASE_FILE = "cyme.sqlite"
TASKS_FILE = "tasks.sqlite"
RESTORED_FILE = "restored"  # the digest of the backup that the branch began with
RESTORE_CHECK_FILE = "restore-check.json"  # exists until that branch has looked at its brokers
ALERT_SECRET_FILE = "alert.secret"  # noqa: S105 - the name of a file, which a restore writes
BACKUPS_DIR = "backups"
WORKERS_DIR = "workers"  # a subdirectory, so instance names cannot clash with these files
DETACHED_LOG_FILE = "cyme-branch.log"
APPLICATIONS_DIR = "applications"  # the settings and output of loaded applications
CANCELLED_TASKS_FILE = "cancelled-tasks"  # read by workers
CHANNELS_DIR = "channels"  # the local channel of each app on a relayed broker
MOMENTS_FILE = "moments.json"  # how far the schedules on such brokers are sent
LIMITS_DIR = "limits"  # a file for each app with limits, read by its workers

_ID_CHANCE_BYTES = 2
_ID_FILE_BYTES_MAX = 1024
_PID_CHARS_MAX = 20


class BranchDirectory:
    """The directory of a branch.

    After ``open``, ``path`` is absolute and has no symbolic links.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock: int | None = None
        self._has_new_id = False

    def open(self) -> None:
        """Create the directory if necessary, and lock it until ``close``.

        Raises ``DirectoryLocked`` if another branch runs on it, else ``DirectoryUnusable``.
        """
        try:
            self.path = self.path.resolve()
            # mkdir(parents=True) would create the parents with the modes of the umask.
            for directory in (*reversed(self.path.parents), self.path):
                directory.mkdir(mode=0o700, exist_ok=True)
            self._make_private()
            self._take_lock()
            keep_out_of_git(self.path)
        except (OSError, RuntimeError) as exc:
            self.close()
            raise self._unusable(_in_words(exc)) from exc

    def close(self) -> None:
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def branch_id(self, requested: str | None) -> str:
        """Return the id of this directory's branch, and save it.

        That is ``requested``, or the saved id, or a new one made of the host's name and a random
        suffix. Raises ``DirectoryUnusable`` if the directory belongs to another branch.
        """
        assert self._lock is not None, "the directory is open"
        if requested is not None:
            try:
                check_name("branch", requested)
            except InvalidRequest as exc:
                raise SettingsError(f"--id: {exc.detail}") from exc
        remembered = self._remembered_id()
        if remembered is None:
            chosen = requested or new_id(socket.gethostname(), secrets.token_hex(_ID_CHANCE_BYTES))
            try:
                replace_file(self.path / ID_FILE, chosen + "\n")
            except OSError as exc:
                raise self._unusable(_in_words(exc)) from exc
            self._has_new_id = True
            return chosen
        if requested not in (None, remembered):
            raise DirectoryUnusable(
                f"The directory {self.path} belongs to branch {remembered!r}, not to branch "
                f"{requested!r}. Start with --id {remembered} or without --id, or choose another "
                "directory with --instance-dir."
            )
        return remembered

    def note_kind(self, *, is_watch: bool) -> None:
        """Show whether a second watch may serve beside this branch."""
        marker = self.path / NO_WATCH_FILE
        try:
            if is_watch:
                marker.unlink(missing_ok=True)
            elif not marker.exists():
                marker.touch(0o600)
        except OSError as exc:
            raise self._unusable(_in_words(exc)) from exc

    def forget_new_id(self) -> None:
        """Remove an id that this start saved and was refused, so the next can choose another."""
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


def new_id(hostname: str, chance: str) -> str:
    """Return a new id made of the host's name and a random suffix."""
    host = re.sub(r"[^A-Za-z0-9._-]+", "-", hostname).strip(".-")
    return f"{host[: NAME_CHARS_MAX - len(chance) - 1] or 'branch'}-{chance}"


def _in_words(error: OSError | RuntimeError) -> str:
    """Describe an error, with the name of its file if that is known."""
    match error:
        case FileExistsError() | NotADirectoryError():
            return f"{error.filename} is not a directory"
        case OSError():
            return f"{error.strerror} ({error.filename})" if error.filename else str(error)
        case _:
            return str(error)
