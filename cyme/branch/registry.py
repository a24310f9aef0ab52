"""Which branches run on this machine: one small file for each, in the state directory.

A branch writes ``<state-dir>/branches/<id>.json`` when it is ready, and removes it when it ends.
The file identifies the process by pid and start time. So a stale file from a crash is ignored, even
if another process has that pid now.

This module needs only the standard library, because the ``cyme`` command reads it at its start.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from pathlib import Path

from cyme.base.runtime.windows import IS_WINDOWS
from cyme.base.text.decoding import decoded
from cyme.store.files import is_private, keep_out_of_git, replace_file, usual_state_dir
from cyme.values import asdict
from cyme.worker_protocol import system

BRANCHES_DIR = "branches"
ADMIN_TOKEN_FILE = "admin.token"  # noqa: S105 - the name of a file

#: The directories of the shipped systemd unit.
SERVICE_HOME = Path("/var/lib/cyme")
SERVICE_STATE_DIR = SERVICE_HOME / "shared"
#: The usual directory of ``init`` and ``join``, in the state directory or in the service's home.
SET_UP_DIR = "branch"

#: The most files that are read, and the most bytes of each.
FILES_MAX = 1_000
FILE_BYTES_MAX = 16_384

_SUFFIX = ".json"


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningBranch:
    """A branch that runs on this machine."""

    id: str
    url: str | None  # where it serves HTTP, or None
    directory: str  # its directory; absolute
    pid: int
    started: str  # distinguishes its process from others with that pid; empty if unknown
    cluster: str
    #: The file of the authority that signed its certificate, unless that is the user's own.
    ca: str | None = None
    warnings: Sequence[str] = field(default=(), compare=False)  # those of its start
    #: The owner of its file in the registry; None unless it was read from there.
    owner: int | None = field(default=None, compare=False)

    @property
    def token_file(self) -> Path:
        """The file with the administrator's token, if its owner has not removed it."""
        return Path(self.directory) / ADMIN_TOKEN_FILE

    @property
    def token(self) -> str | None:
        """The administrator's token, None if it cannot be read."""
        try:
            with self.token_file.open("rb") as file:
                # Root reads the service's registry, whose user must not name a file of root's.
                if self.owner not in {None, 0, os.geteuid(), os.fstat(file.fileno()).st_uid}:
                    return None
                return decoded(file.read(FILE_BYTES_MAX)).strip() or None
        except (OSError, ValueError):
            return None


def state_dir(environ: Mapping[str, str]) -> Path | None:
    """Return the state directory of the user whose environment this is; None without a home."""
    named = environ.get("CYME_STATE_DIR", "").strip()
    return Path(named).expanduser().absolute() if named else usual_state_dir(environ)


def running(state: Path) -> list[RunningBranch]:
    """Return the running branches, sorted by id; skip stale and unreadable files."""
    if IS_WINDOWS:
        return []
    try:
        entries = sorted((state / BRANCHES_DIR).glob(f"*{_SUFFIX}"))[:FILES_MAX]
    except OSError:
        return []
    living = [branch for entry in entries if (branch := _read(entry)) and lives(branch)]
    return sorted(living, key=lambda branch: (branch.id, branch.pid))


def changed_at(state: Path) -> int:
    """Return when a branch last registered or left, in nanoseconds since 1970; 0 if none has."""
    try:
        return (state / BRANCHES_DIR).stat().st_mtime_ns
    except OSError:
        return 0


def register(state: Path, branch: RunningBranch) -> Callable[[], None]:
    """Write a branch's private file; return a function that removes it."""
    directory = state / BRANCHES_DIR
    for each in (state, directory):
        each.mkdir(mode=0o700, parents=True, exist_ok=True)
    if is_private(state.stat()):  # else the user made it, perhaps for other files too
        keep_out_of_git(state)
    path = directory / f"{branch.id}{_SUFFIX}"
    other = _read(path)
    if other is not None and other.pid != branch.pid and lives(other):  # in another cluster
        path = directory / f"{branch.id}.{branch.pid}{_SUFFIX}"
    replace_file(path, json.dumps(asdict(branch)))

    def unregister() -> None:
        if _read(path) == branch:  # a successor may have replaced the file
            with contextlib.suppress(OSError):
                path.unlink()

    return unregister


def start_token(pid: int) -> str:
    """Return a token that distinguishes a process from others that reuse its pid.

    It is empty if the system does not provide one, or the process has ended.
    """
    try:
        process = system.process(pid)
        return f"{system.boot_id()}:{process.started}" if process else ""
    except OSError:
        return ""


def lives(branch: RunningBranch) -> bool:
    if branch.started:
        return start_token(branch.pid) == branch.started
    try:
        os.kill(branch.pid, 0)
    except PermissionError:
        return True
    except OSError:
        return False
    return True


def _read(path: Path) -> RunningBranch | None:
    try:
        with path.open("rb") as file:
            data = json.loads(file.read(FILE_BYTES_MAX)) | {"owner": os.fstat(file.fileno()).st_uid}
        field_names = {each.name for each in fields(RunningBranch)}
        branch = RunningBranch(**{name: data[name] for name in field_names if name in data})
        is_process = branch.pid > 0  # other values would address groups of processes
    except (OSError, ValueError, KeyError, TypeError):
        return None
    return branch if is_process else None
