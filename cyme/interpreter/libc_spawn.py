"""Starts a process in a new session through the C library, where ``os.posix_spawn`` cannot.

Python offers ``setsid`` only if the machine that built it had glibc 2.26. Portable builds, such as
those of conda-forge, are made on older systems. The library that runs them has the flag.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from typing import Any

#: ``POSIX_SPAWN_SETSID`` and ``POSIX_SPAWN_SETSIGDEF`` in the spawn.h of macOS, glibc and musl.
_FLAGS = (0x400 if sys.platform == "darwin" else 0x80) | 0x04
#: The structures of spawn.h are opaque. The largest has 336 bytes.
_OPAQUE_WORDS = 128


def spawn_in_session(
    arguments: Sequence[str],
    env: Mapping[str, str],
    file_actions: Iterable[tuple[Any, ...]],
    default_signals: Iterable[int],
) -> int:
    """Do as ``os.posix_spawn`` with ``setsid=True``, and return the pid."""
    import ctypes  # noqa: PLC0415 - most branches never need it

    def strings(texts: Sequence[str]) -> Any:
        return (ctypes.c_char_p * (len(texts) + 1))(*map(os.fsencode, texts), None)

    libc = ctypes.CDLL(None)
    opaque = ctypes.c_uint64 * _OPAQUE_WORDS
    add_action = {
        os.POSIX_SPAWN_OPEN: libc.posix_spawn_file_actions_addopen,
        os.POSIX_SPAWN_DUP2: libc.posix_spawn_file_actions_adddup2,
        os.POSIX_SPAWN_CLOSE: libc.posix_spawn_file_actions_addclose,
    }
    actions = opaque()
    attributes = opaque()
    signals = opaque()
    pid = ctypes.c_int()
    with ExitStack() as cleanup:
        _check(libc.posix_spawn_file_actions_init(actions))
        cleanup.callback(libc.posix_spawn_file_actions_destroy, actions)
        for kind, *values in file_actions:
            encoded = [os.fsencode(each) if isinstance(each, str) else each for each in values]
            _check(add_action[kind](actions, *encoded))
        _check(libc.posix_spawnattr_init(attributes))
        cleanup.callback(libc.posix_spawnattr_destroy, attributes)
        for number in default_signals:
            libc.sigaddset(signals, number)
        _check(libc.posix_spawnattr_setsigdefault(attributes, signals))
        _check(libc.posix_spawnattr_setflags(attributes, _FLAGS))
        argv = strings(arguments)
        envp = strings([f"{name}={env[name]}" for name in env])
        _check(libc.posix_spawn(ctypes.byref(pid), argv[0], actions, attributes, argv, envp))
    return pid.value


def _check(error: int) -> None:
    if error:
        raise OSError(error, os.strerror(error))
