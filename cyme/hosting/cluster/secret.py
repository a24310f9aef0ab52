"""The secret of a cluster: a file that its branches share.

Anyone who can read it can join, and a member can run code on the machines of the others. So the
branch refuses a file that is not private.
"""

from __future__ import annotations

import os
import secrets
import shlex
import stat
from contextlib import suppress
from pathlib import Path

from cyme.base.text.decoding import without_bom
from cyme.errors import DirectoryUnusable, SettingsError
from cyme.store.files import is_private

#: The minimum length of a secret. A generated secret has this many random bytes.
SECRET_BYTES_MIN = 32
FILE_BYTES_MAX = 4096


def new_secret() -> bytes:
    return secrets.token_urlsafe(SECRET_BYTES_MIN).encode()


def read_secret(path: Path, *, owner: int | None = None) -> bytes:
    """Return the secret in a file, without the white space around it.

    ``owner`` is the user of the branch, if that is not the user of this process.

    Raises:
        SettingsError: The file is missing, is not private, or contains no valid secret. The message
            gives the remedy.
    """
    try:
        with open(_opened(path, os.geteuid() if owner is None else owner), "rb") as file:
            content = file.read(FILE_BYTES_MAX + 1)
    except FileNotFoundError as exc:
        raise SettingsError(
            f"There is no cluster secret at {path}. Copy it from another branch of the cluster, "
            f"or create the first one: cyme-branch secret {_quoted(path)}"
        ) from exc
    except OSError as exc:
        raise SettingsError(
            f"The cluster secret {path} cannot be read: {exc.strerror}. It must be readable for "
            f"uid {os.geteuid()}, and for nobody else."
        ) from exc
    secret = without_bom(content).strip()
    if not SECRET_BYTES_MIN <= len(secret) <= FILE_BYTES_MAX:
        raise SettingsError(
            f"The cluster secret {path} must have {SECRET_BYTES_MIN} to {FILE_BYTES_MAX} random "
            "characters. Copy it from another branch of the cluster, or remove it and create the "
            f"first one: cyme-branch secret {_quoted(path)}"
        )
    return secret


def make_secret(path: Path) -> None:
    """Write a new secret into a new file that only its owner can read.

    Raises:
        SettingsError: The file exists already, or cannot be created.
    """
    try:
        _create(path)
    except FileExistsError as exc:
        raise SettingsError(
            f"{path} exists already and was not changed, because branches may use it. Name "
            "another file."
        ) from exc
    except OSError as exc:
        raise SettingsError(
            f"The cluster secret {path} cannot be written: {exc.strerror}. Name a file in a "
            "directory that this user may write to."
        ) from exc


def ensure_secret(path: Path) -> bytes:
    """Return the secret in a file, and create the file if it is missing.

    Branches that call this concurrently get the same secret.

    Raises:
        DirectoryUnusable: The file cannot be created.
        SettingsError: As ``read_secret``.
    """
    if not path.exists():
        try:
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with suppress(FileExistsError):
                _create(path)
        except OSError as exc:
            raise DirectoryUnusable(
                f"The cluster secret {path} cannot be written: {exc.strerror}. Choose a directory "
                "that this user may write to, with --state-dir, or name a file with "
                "--cluster-secret."
            ) from exc
    return read_secret(path)


def _create(path: Path) -> None:
    """Create the file with a new secret, atomically.

    Raises:
        FileExistsError: The file exists already.
        OSError: The file cannot be created.
    """
    fresh = path.with_name(f".{path.name}.{os.getpid()}.{secrets.token_hex(4)}")
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC | os.O_NOFOLLOW
    descriptor = os.open(fresh, flags, 0o600)
    try:
        with os.fdopen(descriptor, "w") as target:
            os.fchmod(target.fileno(), 0o600)
            target.write(new_secret().decode() + "\n")
            target.flush()
            os.fsync(target.fileno())
        # Unlike a rename, a link fails if another process created the file first.
        os.link(fresh, path)
    finally:
        fresh.unlink(missing_ok=True)


def _opened(path: Path, user: int) -> int:
    """Open the file and return its descriptor, after checking that the file is private."""
    # O_NONBLOCK, because opening a pipe without a writer would block.
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    try:
        _check(path, os.fstat(descriptor), user)
    except SettingsError:
        os.close(descriptor)
        raise
    return descriptor


def _check(path: Path, status: os.stat_result, user: int) -> None:
    if not stat.S_ISREG(status.st_mode):
        raise SettingsError(
            f"The cluster secret {path} is not a file. Name the file that contains the secret."
        )
    if status.st_uid not in {user, 0}:
        raise SettingsError(
            f"The cluster secret {path} belongs to uid {status.st_uid}, who could change it, and "
            f"the branch runs as {user}. Change its owner: chown {user} {_quoted(path)}"
        )
    if not is_private(status):
        raise SettingsError(
            f"Other users can read the cluster secret {path}, and could join the cluster with it. "
            f"Make it private: chmod 600 {_quoted(path)}"
        )


def _quoted(path: Path) -> str:
    return shlex.quote(str(path))
