"""Keeps a library from loading a subpackage that a branch does not use."""

from __future__ import annotations

import sys
from importlib.machinery import PathFinder
from importlib.util import find_spec, module_from_spec


def defer(name: str) -> None:
    """Run the ``__init__`` of a subpackage only when one of its attributes is used.

    Its modules can still be imported one by one. ``importlib.util.LazyLoader`` would not do,
    because such an import makes it run the ``__init__``.
    """
    library = name.partition(".")[0]
    parent = None if library in sys.modules else find_spec(library)
    spec = parent and PathFinder.find_spec(name, parent.submodule_search_locations)
    if not spec or not (loader := spec.loader):
        return
    package = sys.modules[name] = module_from_spec(spec)

    def load(attribute: str) -> object:
        if attribute.startswith("__"):
            raise AttributeError(attribute)
        del vars(package)["__getattr__"]
        loader.exec_module(package)
        return getattr(package, attribute)

    vars(package)["__getattr__"] = load
