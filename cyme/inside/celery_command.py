"""Celery's own command, as Cyme runs it in an application's interpreter.

It differs from plain ``celery`` in these ways:

* The interpreter's environment is activated, so that tasks find its programs.
* A variable has no effect where it would override a parameter or defeat the supervisor.
* A setting on the command line always wins over the application's.
* With ``--uid``, the worker keeps access to its files (``other_user``).
* The application's own command may surround it (``worker_command``).
* It does not load what only other commands of Celery need: a sixth of a worker's memory, and a
  quarter where Flower is installed.

This module imports the standard library, Celery and ``other_user``, and runs on Python 3.8.
"""

# ruff: noqa: PLC0415 - little may be imported before a pool has patched the standard library

from __future__ import annotations

import gc
import importlib.metadata
import os
import sys
import types
from collections.abc import Collection
from pathlib import Path
from typing import Any

from cyme.inside import worker_command
from cyme.inside.other_user import change_user
from cyme.inside.settings import in_namespace

#: The branch sets these flags beside Celery's variable for an option of ``celery``. The option's
#: other variables, such as ``BROKER_URL``, stay visible to the application and have no effect.
OVERRIDES = {
    "CYME_SETS_BROKER": ("broker", "CELERY_BROKER_URL"),
    "CYME_SETS_RESULT_BACKEND": ("result_backend", "CELERY_RESULT_BACKEND"),
}

#: Options of ``celery worker`` that a worker does not take from its environment. The branch has
#: read them there, and has turned them into the queues and limits of the instance.
SUPERVISED = ("autoscale", "detach", "exclude_queues")

#: These options default to a setting, which they read before the settings behind ``--`` apply.
EARLY = {
    "prefetch_multiplier": "worker_prefetch_multiplier=",
    "schedule_filename": "beat_schedule_filename=",
}


def main() -> None:
    """Run the command as ``celery.__main__`` does."""
    worker_command.run(prepared_command())


def prepared_command() -> Any:
    """Patch the standard library if the pool needs that, and return the command as a function."""
    from celery import maybe_patch_concurrency

    maybe_patch_concurrency()  # before anything else is loaded
    run = load_command()
    worker = sys.modules["celery.bin.worker"].worker
    _ignore_variables(worker, SUPERVISED)
    _defer_defaults(worker)
    start = worker.callback
    worker.callback = lambda **options: start(**change_user(options))
    return run


def load_command() -> Any:
    """Load ``celery`` without the shell of ``celery amqp``, and without the commands of others."""
    shell = types.ModuleType("click_repl")
    entry_points = importlib.metadata.entry_points
    vars(shell)["register_repl"] = lambda _: None
    sys.modules["click_repl"] = shell
    vars(importlib.metadata)["entry_points"] = lambda **selection: (
        () if selection.get("group") == "celery.commands" else entry_points(**selection)
    )
    # Imports make little garbage, and the modules stay. So the collector never visits them.
    gc.disable()
    try:
        _keep_term_graceful()
        from celery.bin.celery import celery
        from celery.bin.celery import main as run
    finally:
        gc.freeze()
        gc.enable()
        importlib.metadata.entry_points = entry_points
        del sys.modules["click_repl"]
    _ignore_variables(celery, [name for flag, (name, _) in OVERRIDES.items() if flag in os.environ])
    _keep_overrides()
    _prefer_command_line()
    return run


def prepare_variables() -> None:
    """Activate the interpreter's environment, and change what Celery must not read."""
    beside_python = str(Path(sys.executable).parent)
    path = os.environ.get("PATH") or os.defpath
    if path.partition(os.pathsep)[0] != beside_python:
        os.environ["PATH"] = beside_python + os.pathsep + path
    if sys.prefix == sys.base_prefix:
        os.environ.pop("VIRTUAL_ENV", None)  # that of the branch
    else:
        os.environ["VIRTUAL_ENV"] = sys.prefix
    if Path(sys.prefix, "conda-meta").is_dir():
        os.environ["CONDA_PREFIX"] = sys.prefix
    if os.environ.get("REMAP_SIGTERM") != "SIGQUIT":  # Celery supports no other value
        os.environ.pop("REMAP_SIGTERM", None)
    if "CYME_SETS_BROKER" in os.environ:
        for name in {"CELERY_BROKER_READ_URL", "CELERY_BROKER_WRITE_URL"}.intersection(os.environ):
            os.environ[name] = os.environ["CELERY_BROKER_URL"]


def _keep_term_graceful() -> None:
    """Limit ``REMAP_SIGTERM`` to the pool's processes, which then survive a TERM to all processes.

    In the main process, it would make a graceful restart drop the running tasks. Billiard sets the
    pool's signals as it is imported, and Celery reads the value from billiard later.
    """
    vars(importlib.import_module("billiard.common"))["REMAP_SIGTERM"] = None
    os.environ.pop("REMAP_SIGTERM", None)


def _ignore_variables(command: Any, names: Collection[str]) -> None:
    """Keep some options of a command from being read from the environment."""
    for option in command.params:
        if option.name in names:
            option.envvar = None
            option.allow_from_autoenv = False


def _defer_defaults(command: Any) -> None:
    """Leave an option without a default if its setting is on the command line."""
    for option in command.params:
        if option.name in EARLY and any(word.startswith(EARLY[option.name]) for word in sys.argv):
            option.callback = None


def _prefer_command_line() -> None:
    """Have the settings behind ``--`` win over those in a namespace, such as Django's ``CELERY_``.

    Before version 5.7, Celery looks for a setting in the namespace first.
    """
    from celery.app.base import Celery

    original = Celery.config_from_cmdline

    def config_from_cmdline(app: Any, argv: list[str], namespace: str = "celery") -> None:
        original(app, argv, namespace)
        for name in app.loader.cmdline_config_parser(argv, namespace):
            app.conf.get(name)  # which loads the settings, and with them their prefix
            if app.conf.prefix and name in app.conf.changes:
                app.conf.changes[in_namespace(app.conf, name)] = app.conf.changes[name]

    Celery.config_from_cmdline = config_from_cmdline


def _keep_overrides() -> None:
    """Set the branch's variables again once the application's modules are imported.

    The application may have replaced them from a file, as ``load_dotenv(override=True)`` does.
    """
    from celery.loaders.base import BaseLoader

    names = [name for flag, (_, name) in OVERRIDES.items() if flag in os.environ]
    values = {name: os.environ[name] for name in names}
    original = BaseLoader.init_worker

    def init_worker(loader: Any) -> None:
        original(loader)
        os.environ.update(values)

    BaseLoader.init_worker = init_worker
