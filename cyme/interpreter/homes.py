"""Homes: where a branch keeps the shipped code of apps that run as other users.

On a machine that isolates its apps (``app_users``), all code of an app has a home. Elsewhere, only
shipped code with ``--uid`` has one, under a branch of root.

Another user cannot enter the branch's directory. So each such user has a home in a directory beside
it, and owns everything there. Only the users' own code is ever in a home.

Laws:

* A program with ``HOME_VARIABLE`` has the user of that home before its first instruction. So
  nothing of it runs with the branch's rights: no build, no interpreter and no import.
* The branch reads and writes files in a home with the rights of its user (``as_owner``). So a link
  there cannot lead the branch to its own files.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import TypeVar
from urllib.parse import quote, unquote

from cyme.base.greenlets.threads import in_thread
from cyme.errors import WorkerStartFailed
from cyme.interpreter import app_users, as_user
from cyme.models import bundles
from cyme.models.records import WorkerSpec, env_map
from cyme.values import replace
from cyme.worker_protocol import linux
from cyme.worker_protocol.other_user import (
    HOME_VARIABLE,
    HOMES_SUFFIX,
    NEEDS_ROOT,
    USER_DIR_PREFIX,
)

T = TypeVar("T")


def directory_of(branch_dir: str | Path) -> Path:
    """Return the directory with all homes of a branch."""
    return Path(f"{branch_dir}{HOMES_SUFFIX}")


def all_of(branch_dir: Path) -> list[Path]:
    top = directory_of(branch_dir)
    if not as_user.may_change_user() or not _is_of_branch(top):
        return []
    return sorted(each for each in top.glob(f"{USER_DIR_PREFIX}*") if not each.is_symlink())


def home_of_user(branch_dir: str | Path, user: str, group: str = "") -> Path:
    name = "+".join(quote(each, safe="") for each in (user, group) if each)
    return directory_of(branch_dir) / f"{USER_DIR_PREFIX}{name}"


def home_of(spec: WorkerSpec, branch_dir: str | Path, app: str) -> Path | None:
    """Return the home for the shipped code of a spec; None if that runs as the branch's user."""
    user, group = spec.user
    if app_users.is_isolating():
        return home_of_user(branch_dir, user or app_users.name_of(app), group)
    if user in {"", "0", "root"} or os.geteuid():
        return None
    return home_of_user(branch_dir, user, group)


def user_of(home: str | Path) -> tuple[str, str]:
    user, _, group = Path(home).name.removeprefix(USER_DIR_PREFIX).partition("+")
    return unquote(user), unquote(group)


def localized(spec: WorkerSpec, branch_dir: str, app: str) -> WorkerSpec:
    """Return a spec of an app with the home and the paths that it has on this branch."""
    if spec.bundle is None and not app_users.is_isolating():
        return spec
    home = str(home_of(spec, branch_dir, app) or "")
    return bundles.localized(spec, branch_dir, home) if spec.bundle else with_home(spec, home)


@lru_cache(maxsize=4096)
def with_home(spec: WorkerSpec, home: str | None) -> WorkerSpec:
    """Return a spec that names a home, or none."""
    env = dict(env_map(spec))
    if env.pop(HOME_VARIABLE, None) == home:
        return spec
    if home:
        env[HOME_VARIABLE] = home
    return replace(spec, env=tuple(sorted(env.items())) or None)


def check_user(user: str, group: str) -> tuple[int, int]:
    """Return the ids of a user and a group that this branch can take.

    Raises:
        WorkerStartFailed: It cannot.
    """
    try:
        uid, gid = as_user.ids_of(user, group)
    except KeyError as exc:
        raise WorkerStartFailed(
            f"this machine lacks the app's --uid or --gid ({exc.args[0]}). Create it with "
            "'useradd --system' or 'groupadd'"
        ) from None
    if uid != os.geteuid() and not as_user.may_change_user():
        raise WorkerStartFailed(NEEDS_ROOT)
    return uid, gid


def prepare(home: Path) -> None:
    """Create a home, and the account of an app.

    Raises:
        WorkerStartFailed: This branch cannot run code as that user.
        OSError: The home cannot be created.
    """
    user, group = user_of(home)
    if app_users.is_isolating():
        app_users.create_if_missing(user, home)
    uid, gid = check_user(user, group)
    home.parent.mkdir(mode=0o700, exist_ok=True)
    if not _is_of_branch(home.parent):
        raise WorkerStartFailed(f"{home.parent} must be a directory of the branch's user")
    home.parent.chmod(0o711)
    home.mkdir(mode=0o700, exist_ok=True)
    os.chown(home, uid, gid)
    if not can_reach(home, home):
        closed = (str(each) for each in home.parents if not each.stat().st_mode & stat.S_IXOTH)
        raise WorkerStartFailed(
            f"the user {user} cannot reach its home. Run: chmod o+x {' '.join(closed)}"
        )


def _is_of_branch(top: Path) -> bool:
    """Another user may have taken the name first, if the branch is in a directory such as /tmp."""
    with suppress(OSError):
        owner = top.lstat().st_uid
        return owner in {0, os.geteuid()} or owner == top.with_suffix("").stat().st_uid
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
