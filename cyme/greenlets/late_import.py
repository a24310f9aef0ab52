"""Imports a library when a branch first needs it.

Laws:

* Only libraries are imported late. A branch loads all modules of Cyme at its start, because
  ``pip install --upgrade`` may replace their files while it runs.
* A native thread does the import, so other greenlets run meanwhile.
* If a library was upgraded after a part of it was loaded, the new version is loaded whole.
"""

from __future__ import annotations

import importlib
import sys
import time
from functools import partial
from pathlib import Path
from types import ModuleType

from gevent.lock import Semaphore

from cyme.errors import Unavailable
from cyme.greenlets.threads import in_thread

_STARTED_AT = time.time()

_modules: dict[str, ModuleType] = {}
#: When a library was last loaded, if that was after the start.
_loaded_at: dict[str, float] = {}
_importing = Semaphore()


def late_import(name: str) -> ModuleType:
    """Return a module of a library. The first call for a module lets other greenlets run.

    Raises:
        Unavailable: The module cannot be imported. The next call tries again.
    """
    if name not in _modules:
        with _importing:
            if name not in _modules:
                _modules[name] = in_thread(partial(_import, name))
    return _modules[name]


def _import(name: str) -> ModuleType:
    library = name.partition(".")[0]
    try:
        if name not in sys.modules and (library not in sys.modules or _is_replaced(library)):
            _forget(library)
        return importlib.import_module(name)
    except (ImportError, AttributeError, OSError) as exc:
        raise Unavailable(
            f"The branch cannot load {name} ({exc}). If packages are being upgraded, try again "
            "when that has finished, or restart the branch."
        ) from exc


def _is_replaced(library: str) -> bool:
    # A new hard link changes the file's ctime too, and uv links a package into every environment.
    # An installer also changes the directory.
    file = Path(str(sys.modules[library].__file__))
    found = file.stat()
    changed_at = min(found.st_ctime, (file.parent.stat() if found.st_nlink > 1 else found).st_ctime)
    return changed_at > _loaded_at.get(library, _STARTED_AT)


def _forget(library: str) -> None:
    """Make the next import begin anew. Code that uses the old modules keeps them."""
    for name in [each for each in list(sys.modules) if each.partition(".")[0] == library]:
        del sys.modules[name]
    importlib.invalidate_caches()
    _loaded_at[library] = time.time()
