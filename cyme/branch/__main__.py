"""The entry point and the exit of ``cyme-branch``."""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import NoReturn

from cyme.base.runtime.windows import IS_WINDOWS, needs_wsl

_COMMANDS = {
    "init",
    "join",
    "leave",
    "restore",
    "upgrade",
    "exec",
    "shutdown",
    "token",
    "broker",
    "secret",
}


def main() -> None:
    """Run the command line of this process and exit with its code.

    A process that will run a branch is patched for gevent before the branch is imported. A process
    that only prints something does not import gevent.
    """
    if IS_WINDOWS:
        sys.exit(needs_wsl("cyme-branch"))
    arguments = sys.argv[1:]
    is_branch = _runs_a_branch(arguments)
    if is_branch:
        gc.disable()  # imports make little garbage; ``serve`` enables the collector again
        gc.freeze()  # gevent would search all that ``cyme watch`` has imported for held locks
        _read_version()
        _patch_for_gevent()
    from cyme.branch.command_line import run  # noqa: PLC0415 - must be imported after patching

    exit_code = run(arguments)
    if is_branch:
        end(exit_code)
    sys.exit(exit_code)


def end(exit_code: int) -> NoReturn:
    """Exit immediately. Call this only after all parts have stopped.

    A normal interpreter shutdown sometimes crashes while a native thread of a database driver is
    still ending.
    """
    import logging  # noqa: PLC0415 - it is loaded by now; the help needs none

    logging.shutdown()
    for stream in (sys.stdout, sys.stderr):
        with suppress(OSError):  # the reader may be gone
            stream.flush()
    os._exit(exit_code)


def _read_version() -> None:
    """In a checkout this runs git. Later, gevent would fork the whole branch for that."""
    from cyme.base.runtime.build import build_version  # noqa: PLC0415 - the help needs no version

    build_version()


def _patch_for_gevent() -> None:
    import gevent.events  # noqa: PLC0415 - only a branch needs gevent
    import gevent.monkey  # noqa: PLC0415

    # For each module that it patches, gevent would search all installed packages for plugins. That
    # takes up to half a second, and a branch needs no plugin.
    gevent.events.notify_and_call_entry_points = gevent.events.notify
    gevent.config.track_greenlet_tree = False  # each greenlet would keep the stack that spawned it
    gevent.monkey.patch_all()


def _runs_a_branch(arguments: Sequence[str]) -> bool:
    words = set(arguments)
    if words & {"-h", "--help", "--version"} or {*arguments[:1]} & _COMMANDS:
        return False
    # With --detach, a second process runs the branch. It has the flag --ready-fd.
    return "--detach" not in words or any(word.startswith("--ready-fd") for word in words)


if __name__ == "__main__":
    main()
