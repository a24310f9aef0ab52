"""Finds the code by which an application takes part in the start and the end of its workers.

Such code often opens a port, takes a lock or writes a file, which two workers cannot share. This
module runs in the application's own interpreter, as part of ``cyme.inside.programs.reader``.
"""

# ruff: noqa: PLC0415 - Celery may be missing

from __future__ import annotations

import inspect
import weakref
from collections.abc import Iterator
from typing import Any

from cyme.inside.loading import Loaded
from cyme.inside.programs.harmless_code import is_harmless

#: Celery's signals for the start and the end of a worker and of its processes.
SIGNALS = (
    "worker_ready", "worker_init", "celeryd_init", "celeryd_after_setup", "worker_shutting_down",
    "worker_shutdown", "worker_before_create_process", "worker_process_init",
    "worker_process_shutdown",
)  # fmt: skip
LOADER_METHODS = ("on_worker_init", "on_worker_process_init", "on_worker_shutdown")
HOOKS_MAX = 50


def lifecycle_hooks(loaded: Loaded) -> dict[str, list[str]]:
    """Describe each hook in a few words, and list the harmless ones apart.

    The hooks of Celery, its Django fixup and Cyme do not count.
    """
    owning = [*(f"port {port} (opened on import)" for port in loaded.ports), *loaded.owned]
    is_harmless_by_hook = dict.fromkeys(owning, False)
    for code, kind in _hooks(loaded.app):
        if not _is_built_in(name := _name_of(code)):
            hook = f"{name} ({kind})"
            is_harmless_by_hook[hook] = is_harmless_by_hook.get(hook, True) and is_harmless(code)
    # The limit must not hide the one hook that owns something.
    kept = set(sorted(is_harmless_by_hook, key=is_harmless_by_hook.__getitem__)[:HOOKS_MAX])
    hooks = [each for each in is_harmless_by_hook if each in kept]
    return {
        "lifecycle_hooks": hooks,
        "harmless_hooks": [each for each in hooks if is_harmless_by_hook[each]],
    }


def _hooks(app: Any) -> Iterator[tuple[Any, str]]:
    from celery import signals

    for name in SIGNALS:
        for _, entry in getattr(getattr(signals, name, None), "receivers", ()):
            receiver = entry() if isinstance(entry, weakref.ReferenceType) else entry
            if receiver is not None:
                yield receiver, name
    for blueprint in ("worker", "consumer"):
        for step in sorted(app.steps[blueprint], key=_name_of):
            yield step, "boot step"
    for name in LOADER_METHODS:
        yield getattr(app.loader, name), "loader"


def _name_of(code: Any) -> str:
    if isinstance(code, str):  # a boot step may be given by its name
        return code.replace(":", ".")
    code = getattr(code, "func", code)  # functools.partial
    if getattr(code, "__name__", "") == "_try_receiver_over_time":  # connect(retry=True)
        return _name_of(inspect.getclosurevars(code).nonlocals.get("retry_fun", "a handler"))
    if isinstance(code, type):  # Celery puts the module into the __qualname__ of a step
        return f"{code.__module__}.{code.__name__}"
    named = code if hasattr(code, "__qualname__") else type(code)
    return f"{named.__module__}.{named.__qualname__}"


def _is_built_in(name: str) -> bool:
    packages = ("celery.", "_cyme.", "cyme.inside.", "cyme.attach.", "cyme_worker.")
    return name.startswith(packages)
