"""Checks that a fork server has the code that a cold start would load now.

The check covers every imported module, also those of installed packages, and the interpreter. It
also covers the directories that Python searches, because a new file can change an import.
"""

from __future__ import annotations

import os
import sys
import time
from typing import Any

from cyme.worker_protocol import linux

_SUFFIXES = (".py", ".so", ".pth", ".dist-info", ".egg-info", ".egg-link")


class LoadedCode:
    """The state of the files that this process has imported."""

    def __init__(self) -> None:
        modules = [_attributes(module) for module in list(sys.modules.values())]
        files = {sys.executable, *(each.get("__file__") for each in modules)}
        searched = [sys.path, *(each.get("__path__") for each in modules)]
        directories = {path for each in searched if isinstance(each, list) for path in each}
        self._files = {path: _version(path) for path in _absolute(files)}
        self._directories = {
            path: (_version(path), _importable(path)) for path in _absolute(directories)
        }
        # The process may have read either version of a file that changed as it loaded.
        began_ns = _started_ns()
        doubtful = [
            os.path.join(path, name)
            for path, (version, names) in self._directories.items()
            if version[0] >= began_ns
            for name in names
            if name.endswith(".py")
        ]
        versions = {**{path: _version(path) for path in doubtful}, **self._files}
        self._changed = next((path for path, each in versions.items() if each[0] >= began_ns), "")

    def changed(self) -> str:
        """Return a path that has changed since the load began; empty if none has."""
        self._changed = self._changed or self._changed_file() or self._changed_directory()
        return self._changed

    def _changed_file(self) -> str:
        return next((path for path, old in self._files.items() if _version(path) != old), "")

    def _changed_directory(self) -> str:
        for path, (version, names) in self._directories.items():
            # Logs, databases and caches come and go without changing the code.
            if _version(path) != version and (other := _importable(path) ^ names):
                return os.path.join(path, min(other))
        return ""


def _attributes(module: Any) -> dict[str, Any]:
    """Return the attributes of a module, without running a lazy module's code."""
    try:
        return dict(object.__getattribute__(module, "__dict__"))
    except AttributeError:
        return {}


def _absolute(paths: set[Any]) -> set[str]:
    return {os.path.abspath(path) for path in paths if type(path) is str}


def _version(path: str) -> tuple[int, ...]:
    """Return numbers that change with a file; the first is the time of its latest change."""
    try:
        stat = os.stat(path)
    except OSError:
        return (0,)
    # Tools can preserve the mtime, but not the ctime. A new hard link also changes the ctime, and
    # uv links each package into every environment.
    is_linked = stat.st_nlink > 1 and "-packages" in path
    return stat.st_mtime_ns if is_linked else stat.st_ctime_ns, stat.st_ino, stat.st_size


def _importable(directory: str) -> frozenset[str]:
    try:
        with os.scandir(directory) as entries:
            return frozenset(
                each.name
                for each in entries
                if each.name.endswith(_SUFFIXES)
                or each.name.startswith(".env")
                or (each.name.isidentifier() and each.name != "__pycache__" and each.is_dir())
            )
    except OSError:
        return frozenset()


def _started_ns() -> int:
    """Return when this process started, in nanoseconds since 1970."""
    started_s = int(linux.stat(linux.SELF)[linux.START_TICKS]) / os.sysconf("SC_CLK_TCK")
    return time.time_ns() - int(1e9 * (linux.since_boot_s() - started_s))
