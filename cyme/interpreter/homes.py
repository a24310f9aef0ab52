"""Homes: where a branch of root keeps the shipped code of apps that have ``--uid``.

Another user cannot enter the branch's directory. So each such user has a home in a directory beside
it, and owns everything there. Only the users' own code is ever in a home.

Laws:

* A program with ``HOME_VARIABLE`` has the user of that home before its first instruction. So
  nothing in a home runs as root: no build, no interpreter and no import.
* The branch reads and writes files in a home with the rights of its user (``as_owner``). So a link
  there cannot lead the branch to its own files.
"""

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypeVar
from urllib.parse import quote, unquote

from cyme.errors import WorkerStartFailed
from cyme.greenlets.threads import in_thread
from cyme.interpreter import as_user
from cyme.models import bundles
from cyme.models.records import WorkerSpec
from cyme.worker_protocol import linux
from cyme.worker_protocol.other_user import NEEDS_ROOT, USER_DIR_PREFIX

T = TypeVar("T")


def directory_of(branch_dir: str | Path) -> Path:
    """Return the directory with all homes of a branch."""
    return Path(f"{branch_dir}.users")


def all_of(branch_dir: Path) -> list[Path]:
    if not _is_of_root(top := directory_of(branch_dir)) or os.geteuid():
        return []
    return sorted(top.glob(f"{USER_DIR_PREFIX}*"))


def home_of(spec: WorkerSpec, branch_dir: str | Path) -> Path | None:
    """Return the home for the shipped code of a spec; None if that runs as the branch's user."""
    user, group = spec.user
    if user in {"", "0", "root"} or os.geteuid():
        return None
    name = "+".join(quote(each, safe="") for each in (user, group) if each)
    return directory_of(branch_dir) / f"{USER_DIR_PREFIX}{name}"


def user_of(home: str | Path) -> tuple[str, str]:
    user, _, group = Path(home).name.removeprefix(USER_DIR_PREFIX).partition("+")
    return unquote(user), unquote(group)


def localized(spec: WorkerSpec, branch_dir: str) -> WorkerSpec:
    """Return a spec with the paths that its bundle has on this branch."""
    home = home_of(spec, branch_dir) if spec.bundle else None
    return bundles.localized(spec, branch_dir, str(home or ""))


def prepare(spec: WorkerSpec, branch_dir: Path) -> None:
    """Create the home of a spec, if it needs one.

    Raises:
        WorkerStartFailed: This branch cannot run the code as its user.
        OSError: The home cannot be created.
    """
    user, group = spec.user
    if not user:
        return
    try:
        uid, gid = as_user.ids_of(user, group)
    except KeyError as exc:
        raise WorkerStartFailed(
            f"this machine lacks the app's --uid or --gid ({exc.args[0]}). Create it with "
            "'useradd --system' or 'groupadd'"
        ) from None
    if os.geteuid() not in {0, uid}:
        raise WorkerStartFailed(NEEDS_ROOT)
    if home := home_of(spec, branch_dir):
        _create(home, uid, gid)


def _create(home: Path, uid: int, gid: int) -> None:
    home.parent.mkdir(mode=0o700, exist_ok=True)
    if not _is_of_root(home.parent):
        raise WorkerStartFailed(f"{home.parent} must be a directory that belongs to root")
    home.parent.chmod(0o711)
    home.mkdir(mode=0o700, exist_ok=True)
    os.chown(home, uid, gid)
    if not can_reach(home, home):
        closed = (str(each) for each in home.parents if not each.stat().st_mode & stat.S_IXOTH)
        raise WorkerStartFailed(
            f"the user of --uid cannot reach its code. Run: chmod o+x {' '.join(closed)}"
        )


def _is_of_root(directory: Path) -> bool:
    """Another user may have taken the name first, if the branch is in a directory such as /tmp."""
    with suppress(OSError):
        return directory.lstat().st_uid == 0
    return False


def can_reach(home: Path | None, path: str | Path) -> bool:
    """Return whether the user of a home may pass all directories on the way to a file."""
    return as_owner(home, lambda: os.path.exists(path))  # noqa: PTH110 - pathlib would raise


def as_owner(home: Path | None, work: Callable[[], T]) -> T:
    """Do work in a native thread, with the access to files that the user of a home has."""
    if home is None:
        return in_thread(work)
    owner = home.stat()

    def restricted() -> T:
        with linux.file_access_of(owner.st_uid, owner.st_gid):
            return work()

    return in_thread(restricted)


def wrapped(command: Sequence[str], user: str, group: str) -> list[str]:
    """Return a command line that runs a command as another user."""
    return [sys.executable, "-IS", as_user.__file__, user, group, *command]
