"""Imports a library when a branch first needs it.

Laws:

* ``late_import`` is only for libraries. ``pip install --upgrade`` may replace Cyme's own files
  while a branch runs, so ``cyme.branch.hosting_start`` checks their version.
* A native thread does the import, so other greenlets run meanwhile.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable
from functools import partial
from types import ModuleType
from typing import TypeVar

from gevent.lock import Semaphore

from cyme.base.greenlets.threads import in_thread
from cyme.errors import Unavailable

T = TypeVar("T")

_modules: dict[str, ModuleType] = {}
_importing = Semaphore()


def late_import(name: str) -> ModuleType:
    """Return a module of a library. The first call for a module lets other greenlets run.

    Raises:
        Unavailable: The module cannot be imported. The next call tries again.
    """
    if name not in _modules:
        _modules[name] = import_in_thread(partial(_import, name))
    return _modules[name]


def import_in_thread(load: Callable[[], T]) -> T:
    """Call a function that imports modules, and let other greenlets run meanwhile."""
    with _importing:
        return in_thread(load)


def _import(name: str) -> ModuleType:
    importlib.invalidate_caches()  # an installer may have added the file since the last try
    try:
        return importlib.import_module(name)
    except Exception as exc:  # the modules of two versions can fail in any way
        raise Unavailable(
            f"The branch cannot load {name} ({exc}). If packages were upgraded while it ran, "
            "restart the branch."
        ) from exc
