"""Finds the files that an application was loaded from, so that the branch notices a change.

These are its modules and its configuration files, without those of installed packages. This module
runs in the application's interpreter, with the standard library alone.
"""

from __future__ import annotations

import math
import os
import sys
import sysconfig
import time
from pathlib import Path
from typing import Any

FILES_MAX = 5000
PACKAGES_MAX = 500

#: Other files that an application reads are data, and may change at any time.
_SUFFIXES = (".cfg", ".conf", ".env", ".ini", ".json", ".py", ".toml", ".yaml", ".yml")
_SECRETS = ("/run/secrets/", "/var/run/secrets/")
_LIBRARIES = ("stdlib", "platstdlib", "purelib", "platlib")
_NOT_OWN = ("__main__", "__mp_main__", "celery", "cyme", "sitecustomize", "usercustomize")


class LoadedFiles:
    """Notes the files that this process opens, from ``watch`` until ``moments``."""

    def __init__(self) -> None:
        self._began_ns = 0
        self._is_watching = True  # an audit hook cannot be removed
        self._read: dict[str, None] = {}
        self._written: set[str] = set()

    def watch(self) -> None:
        self._began_ns = time.time_ns()
        sys.addaudithook(self._note)

    def _note(self, event: str, arguments: tuple[Any, ...]) -> None:
        if not self._is_watching:
            return
        if event == "open" and (path := _configuration(arguments[0])):
            if arguments[2] & os.O_ACCMODE == os.O_RDONLY:
                self._read[path] = None
            else:
                self._written.add(path)
        elif event == "os.rename" and (path := _configuration(arguments[1])):
            self._written.add(path)

    def moments(self) -> list[list[Any]]:
        """Return each file and when it changed, in nanoseconds since 1970.

        A file that changed after loading began has 0, as it is not known which content was read.
        """
        installed = _installed()
        self._is_watching = False
        roots = tuple(path + os.sep for path in installed)
        modules = [_attribute(module, "__file__") for module in list(sys.modules.values())]
        # A file that the application writes as it loads would be new each time.
        read = [path for path in list(self._read) if path not in self._written]
        own = dict.fromkeys(
            path
            for path in (*modules, *read)
            if isinstance(path, str) and not os.path.realpath(path).startswith(roots)
        )
        limits: dict[str, float] = dict.fromkeys(list(own)[:FILES_MAX], self._began_ns)
        # Installing or removing a package changes its parent directory.
        limits.update((path, math.inf) for path in installed if "-packages" in path)
        moments = {
            path: Path(path).stat().st_mtime_ns for path in limits if os.access(path, os.F_OK)
        }
        return [[path, moment if moment < limits[path] else 0] for path, moment in moments.items()]


def own_packages(task_modules: set[str]) -> list[list[str]]:
    """Return the name and the path of each loaded package or top-level module of the application.

    These have tasks, or lie in the working directory. Others are libraries, or the settings of one
    machine.
    """
    roots = tuple(path + os.sep for path in _installed())
    workdir = f"{Path.cwd()}{os.sep}"
    with_tasks = {name.partition(".")[0] for name in task_modules}
    packages = []
    for name, module in sorted(sys.modules.items()):
        if "." in name or name in _NOT_OWN:
            continue
        paths = _attribute(module, "__path__") or [_attribute(module, "__file__")]
        try:
            path = next(iter(paths))
        except (TypeError, StopIteration):  # a module may put anything there
            continue
        if not isinstance(path, str):
            continue
        real = os.path.realpath(path)
        if name in with_tasks or (real.startswith(workdir) and not real.startswith(roots)):
            packages.append([name, os.path.abspath(path)])  # noqa: PTH100 - links must stay unresolved
    return packages[:PACKAGES_MAX]


def _installed() -> set[str]:
    """Return the directories of the standard library and of installed packages."""
    installed = {os.path.realpath(sysconfig.get_path(name)) for name in _LIBRARIES}
    return installed | {os.path.realpath(path) for path in sys.path if "-packages" in path}


def _configuration(name: object) -> str:
    """Return the absolute path of a configuration file, else an empty text."""
    if not isinstance(name, (str, os.PathLike)):
        return ""
    path = os.fsdecode(name)
    is_dotenv = path.rpartition(os.sep)[2].startswith(".env")
    if not (is_dotenv or path.endswith(_SUFFIXES) or path.startswith(_SECRETS)):
        return ""
    return os.path.abspath(path)  # noqa: PTH100 - links must stay unresolved


def _attribute(module: Any, name: str) -> Any:
    """Return an attribute of a module without triggering its lazy imports."""
    try:
        return object.__getattribute__(module, "__dict__").get(name)
    except AttributeError:
        return None
