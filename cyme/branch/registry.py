"""Which branches run on this machine: one small file for each, in the state directory.

A branch that is ready writes ``<state-dir>/branches/<id>.json`` and removes it at its end. A file
says whose it is by pid and start time, so that one that was left behind by a crash counts for
nothing, whatever process has its pid by now.

It loads the standard library alone: the ``cyme`` command reads it before it does anything else.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Callable, Mapping
from dataclasses import asdict, fields
from pathlib import Path

from cyme.decoding import decoded
from cyme.lazy_dataclasses import dataclass
from cyme.store.files import replace_file, usual_state_dir

BRANCHES_DIR = "branches"
ADMIN_TOKEN_FILE = "admin.token"  # noqa: S105 - the name of a file

#: So many files are read at most, and so much of each.
FILES_MAX = 1_000
FILE_BYTES_MAX = 16_384

_SUFFIX = ".json"
_START_TIME_FIELD = 19  # of what follows the name of a process in proc(5), from 0


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningBranch:
    """A branch that runs on this machine."""

    id: str
    url: str | None  # where it serves HTTP, or None
    directory: str  # its directory; absolute
    pid: int
    started: str  # what tells its process from others of that pid; empty where that is not known
    cluster: str

    @property
    def token_file(self) -> Path:
        """The file with the administrator's token, if its owner has not removed it."""
        return Path(self.directory) / ADMIN_TOKEN_FILE

    @property
    def token(self) -> str | None:
        """The administrator's token, None if it cannot be read."""
        try:
            return decoded(self.token_file.read_bytes()).strip() or None
        except (OSError, ValueError):
            return None


def state_dir(environ: Mapping[str, str]) -> Path | None:
    """Return the state directory of the user whose environment this is; None without a home."""
    named = environ.get("CYME_STATE_DIR", "").strip()
    return Path(named).expanduser().absolute() if named else usual_state_dir(environ)


def running(state: Path) -> list[RunningBranch]:
    """Return the branches that run now, sorted by id; what is stale or illegible is left out."""
    try:
        entries = sorted((state / BRANCHES_DIR).glob(f"*{_SUFFIX}"))[:FILES_MAX]
    except OSError:
        return []
    found = [branch for entry in entries if (branch := _read(entry)) and _lives(branch)]
    return sorted(found, key=lambda branch: (branch.id, branch.pid))


def register(state: Path, branch: RunningBranch) -> Callable[[], None]:
    """Write the file of a branch, readable for this user alone; return what removes it."""
    directory = state / BRANCHES_DIR
    for each in (state, directory):
        each.mkdir(mode=0o700, parents=True, exist_ok=True)
    path = directory / f"{branch.id}{_SUFFIX}"
    other = _read(path)
    if other is not None and other.pid != branch.pid and _lives(other):  # in another cluster
        path = directory / f"{branch.id}.{branch.pid}{_SUFFIX}"
    replace_file(path, json.dumps(asdict(branch)))

    def unregister() -> None:
        if _read(path) == branch:  # and not a successor
            with contextlib.suppress(OSError):
                path.unlink()

    return unregister


def start_mark(pid: int) -> str:
    """Return what tells a process from others that had or will have its pid.

    Empty where the system does not tell, or there is no such process.
    """
    try:
        stat = Path(f"/proc/{pid}/stat").read_bytes()
        boot = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
        # The command's name stands in parentheses and may hold anything, parentheses included.
        return f"{boot}:{int(stat[stat.rindex(b')') + 2 :].split()[_START_TIME_FIELD])}"
    except (OSError, ValueError, IndexError):
        return ""


def _lives(branch: RunningBranch) -> bool:
    if branch.started:
        return start_mark(branch.pid) == branch.started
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
            told = json.loads(file.read(FILE_BYTES_MAX))
        branch = RunningBranch(**{each.name: told[each.name] for each in fields(RunningBranch)})
        is_process = branch.pid > 0  # others would name whole groups of processes
    except (OSError, ValueError, KeyError, TypeError):
        return None
    return branch if is_process else None
