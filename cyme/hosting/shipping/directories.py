"""The directories of the bundles on this branch.

Laws:

* Code and environment are built elsewhere, flushed, and then renamed. The environment comes last,
  and a worker cannot start without it. So no worker runs a part of a bundle.
* A build command begins with the shipped files, and with an environment that shares no file.
* A bundle is renamed before it is removed.
* A file that was written after the build is moved to ``written``, and never removed. That
  does not cover the environment and Python's caches.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

import psutil

from cyme.base.greenlets.threads import in_thread
from cyme.controller.application.locations import location_of_worker
from cyme.hosting.shipping import disk
from cyme.hosting.shipping.dependencies.files import recode_tables
from cyme.hosting.shipping.dependencies.values import Format
from cyme.hosting.shipping.locks import Lock
from cyme.hosting.shipping.programs import BuildFailed
from cyme.hosting.shipping.tools import OWN_MINOR, UNPACKING, Tools
from cyme.interpreter import homes
from cyme.interpreter.programs import Interpreter
from cyme.models import bundles
from cyme.models.bundles import ENVIRONMENT
from cyme.models.records import WorkerSpec, env_map

#: uv's cache is emptied when it has this many bytes that no environment shares.
CACHE_BYTES_MAX = 1024**3

#: The size and the time of each file of a bundle, at the end of its build.
_INVENTORY = ".cyme-files.json"
#: Exists until the build command has succeeded, so no task has written anything there.
_UNFINISHED = ".cyme-unfinished"


class BundleDirectories:
    """The bundles of the branch's user, or those in a home. All methods may raise ``OSError``."""

    def __init__(
        self, branch_dir: Path, interpreter: Interpreter, home: Path | None = None
    ) -> None:
        self.root = (home or branch_dir) / bundles.DIRECTORY
        self.home = home
        self._branch_dir = branch_dir
        self._interpreter = interpreter
        self._scratch = self.root / "scratch"
        self._cache = self.root / "cache"

    def of(self, app: str, spec: WorkerSpec) -> BundleDirectories:
        """Return the directories of the user that a spec of an app runs as."""
        home = homes.home_of(spec, self._branch_dir, app)
        return BundleDirectories(self._branch_dir, self._interpreter, home)

    def of_all_users(self) -> list[BundleDirectories]:
        places = None, *homes.all_of(self._branch_dir)
        return [BundleDirectories(self._branch_dir, self._interpreter, each) for each in places]

    def names(self) -> set[str]:
        return {each.name for each in self.root.glob("*") if bundles.is_name(each.name)}

    def is_ready(self, bundle: str) -> bool:
        _, lock = bundles.parts_of(bundle)
        return (self.root / bundle / (f"{ENVIRONMENT}/bin/python" if lock else "")).exists()

    def recover(self) -> None:
        """Remove what an interrupted build has left. A power cut may have damaged the cache."""
        if self._is_busy():
            disk.remove(self._cache, self.home)
            disk.remove(self._scratch, self.home)
            for each in self.home.parent.glob(f"{UNPACKING}*") if self.home else ():
                disk.remove(each)

    def _is_busy(self) -> bool:
        return any(self._scratch.glob("*"))

    @contextmanager
    def tools(self, spec: WorkerSpec) -> Iterator[Tools]:
        """Yield the tools for a spec of this user. Also raises as ``homes.prepare`` does."""
        if self.home:
            homes.prepare(self.home)
        elif spec.user[0]:
            homes.check_user(*spec.user)
        scratch = homes.as_owner(self.home, self._new_scratch)
        try:
            yield Tools(self._interpreter, env_map(spec), scratch, self._cache, self.home)
        finally:
            is_full = not disk.has_room(scratch)
            disk.remove(scratch, self.home)
            if is_full:
                disk.remove(self._cache, self.home)

    def _new_scratch(self) -> Path:
        self._scratch.mkdir(parents=True, exist_ok=True)
        return Path(tempfile.mkdtemp(dir=self._scratch))

    # --- building -------------------------------------------------------------------------------

    def build(
        self, bundle: str, archive: Path, lock: Lock | None, tools: Tools, python: str | None = None
    ) -> None:
        """Prepare a bundle, or raise ``BuildFailed``. ``python`` is the app's own interpreter."""
        code = self.root / bundle
        if (code / _UNFINISHED).exists():
            tools.as_owner(lambda: code.rename(tools.scratch / "unfinished"))
        if not code.exists():
            self._unpack(bundle, archive, lock, tools, Path(python or sys.executable))
        if lock is None:
            return
        if lock.format is Format.NONE:  # it only marks the bundle as ready
            tools.create_environment(OWN_MINOR)
        else:
            self._complete(bundle, lock, tools)
        tools.flush()
        # An environment exists if its interpreter was removed from the machine.
        disk.remove(code / ENVIRONMENT, self.home)
        tools.as_owner(lambda: tools.environment.rename(code / ENVIRONMENT))

    def _unpack(
        self, bundle: str, archive: Path, lock: Lock | None, tools: Tools, python: Path
    ) -> None:
        unpacked = tools.unpack(archive)
        tools.as_owner(lambda: (unpacked / _UNFINISHED).unlink(missing_ok=True))
        if lock is not None and lock.format is Format.NONE:
            # With its own interpreter, a worker can start as soon as the code is in place.
            tools.run_build(lock, unpacked, self._variables(bundle, unpacked, tools), python)
        elif lock is not None:
            tools.as_owner(lambda: recode_tables(unpacked / lock.directory))
            if lock.build:
                tools.as_owner((unpacked / _UNFINISHED).touch)
        tools.as_owner(lambda: _take_inventory(unpacked))
        tools.flush()
        tools.as_owner(lambda: unpacked.rename(self.root / bundle))

    def _complete(self, bundle: str, lock: Lock, tools: Tools) -> None:
        code = self.root / bundle
        # The installation of the project writes its metadata beside the code.
        writes = lock.has_local or lock.build
        written = set(self.written_in(bundle) if writes else ())
        self._install(bundle, lock, tools)
        if lock.build:
            variables = self._variables(bundle, code, tools)
            tools.run_build(lock, code, variables, tools.environment / "bin/python")
        if writes:
            tools.as_owner(lambda: _take_inventory(code, written))
        tools.as_owner(lambda: (code / _UNFINISHED).unlink(missing_ok=True))

    def _variables(self, bundle: str, code: Path, tools: Tools) -> dict[str, str]:
        """Return the app's variables with the places that a bundle has during its build."""
        final = self.root / bundle
        return {
            name: bundles.local_path(value, bundle, str(self.root.parent))
            .replace(str(final / ENVIRONMENT), str(tools.environment))
            .replace(str(final), str(code))
            for name, value in tools.variables.items()
        }

    def _install(self, bundle: str, lock: Lock, tools: Tools) -> None:
        is_cloned = not lock.build and self._clone(bundle, tools)
        if not is_cloned:
            tools.create_environment(
                lock.python, wish=lock.wished_python, fallback=lock.fallback_python
            )
        if lock.has_local or not is_cloned:
            tools.install(lock, self.root / bundle)

    def _clone(self, bundle: str, tools: Tools) -> bool:
        _, lock = bundles.parts_of(bundle)
        twins = [each for each in self.root.glob(f"*-{lock}") if self.is_ready(each.name)]
        if twins:
            with suppress(BuildFailed):  # some file systems have no hard links
                tools.clone_environment(max(twins, key=os.path.getmtime) / ENVIRONMENT)
                return True
            disk.remove(tools.environment, self.home)
        return False

    # --- removing -------------------------------------------------------------------------------

    def in_use(self) -> set[str]:
        """Return the bundles that a process of this machine runs in."""
        locations = in_thread(lambda: list(filter(None, map(location_of_worker, psutil.pids()))))
        paths = (path or "" for each in locations for path in (each.workdir, each.environment))
        own = (path for path in paths if Path(path).is_relative_to(self.root.resolve()))
        return set(filter(None, map(bundles.bundle_in, own)))

    def written_in(self, bundle: str) -> list[str]:
        """Return the files of a bundle that were created or changed after its build."""
        code = self.root / bundle
        return homes.as_owner(self.home, lambda: _written(code)) if code.exists() else []

    def remove(self, bundle: str) -> Path | None:
        """Remove a bundle. Return where its written files are now, if it has any."""
        return homes.as_owner(self.home, lambda: self._remove(bundle))

    def _remove(self, bundle: str) -> Path | None:
        names = (f"{bundle}.{number}" if number else bundle for number in count())
        kept = next(path for name in names if not (path := self.root / "written" / name).exists())
        kept.parent.mkdir(exist_ok=True)
        (self.root / bundle).rename(kept)
        _keep_only(kept, set(_written(kept)))
        return kept if kept.exists() else None

    def clear(self) -> None:
        """Remove everything but the files that tasks have written."""
        for bundle in self.names():
            self.remove(bundle)
        for each in self.root.glob("*"):
            if each.name != "written" or not any(each.iterdir()):
                disk.remove(each, self.home)
        with suppress(OSError):
            self.root.rmdir()

    def bound_cache(self) -> None:
        if not self._is_busy() and in_thread(self._unshared_bytes) > CACHE_BYTES_MAX:
            disk.remove(self._cache, self.home)

    def _unshared_bytes(self) -> int:
        return sum(each.st_size for _, each in _files(self._cache) if each.st_nlink == 1)


def _files(top: Path) -> Iterator[tuple[str, os.stat_result]]:
    for directory, directories, files in os.walk(top):
        directories[:] = [each for each in directories if each not in {ENVIRONMENT, "__pycache__"}]
        links = (name for name in directories if Path(directory, name).is_symlink())
        for path in (Path(directory, name) for name in (*files, *links) if name != _INVENTORY):
            with suppress(FileNotFoundError):  # a task has just removed it
                yield str(path.relative_to(top)), path.lstat()


def _version(status: os.stat_result) -> str:
    return f"{status.st_size} {status.st_mtime_ns}"


def _take_inventory(code: Path, written: Collection[str] = ()) -> None:
    inventory = {name: _version(status) for name, status in _files(code) if name not in written}
    (code / _INVENTORY).unlink(missing_ok=True)  # the archive may have a link of this name
    (code / _INVENTORY).write_text(json.dumps(inventory))


def _written(code: Path) -> list[str]:
    if (code / _UNFINISHED).exists():
        return []
    try:
        inventory = json.loads((code / _INVENTORY).read_bytes())
    except (OSError, ValueError):
        inventory = {}
    return sorted(name for name, status in _files(code) if inventory.get(name) != _version(status))


def _keep_only(top: Path, names: set[str]) -> None:
    for directory, directories, files in os.walk(top, topdown=False):
        links = (name for name in directories if Path(directory, name).is_symlink())
        for path in (Path(directory, name) for name in (*files, *links)):
            if str(path.relative_to(top)) not in names:
                path.unlink()
        with suppress(OSError):  # it has a file that stays
            Path(directory).rmdir()
