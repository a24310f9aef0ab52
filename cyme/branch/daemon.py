"""The branch's process: detaching, the pid file, the user and resource limits.

The background process is a new program, not a fork. So it is patched from its first statement, as
in the foreground, and inherits no threads or open files. It has its own session. It keeps standard
error until it is ready, so the user sees the banner or the error in the terminal.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import pwd
import resource
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from cyme.branch.settings import take_home_of
from cyme.errors import DirectoryLocked, SettingsError

READY_FLAG = "--ready-fd"

#: No branch needs more open files, and a higher limit slows programs that close all descriptors.
OPEN_FILES_MAX = 65_536

#: The option of glibc's ``mallopt`` that limits the number of heaps (arenas).
M_ARENA_MAX = -8

_PID_CHARS_MAX = 32
_READY = b"1"


def detach(arguments: Sequence[str]) -> int:
    """Start the branch of this command line, ``sys.argv[1:]``, in the background.

    Returns 0 once the branch is ready, else the exit code that it ended with.
    """
    receiver, sender = os.pipe()
    launcher = sys.orig_argv[1 : len(sys.orig_argv) - len(arguments)]
    word = [arguments[0]] if arguments[:1] == ["run"] else []
    command = [sys.executable, *launcher, *word, f"{READY_FLAG}={sender}", *arguments[len(word) :]]
    try:
        child = subprocess.Popen(  # noqa: S603 - the command that this process was started with
            command, stdin=subprocess.DEVNULL, pass_fds=(sender,), start_new_session=True
        )
    finally:
        os.close(sender)
    with os.fdopen(receiver, "rb") as stream:
        try:
            # The read returns when the background process reports that it is ready, or ends.
            is_ready = stream.read(1) == _READY
        except KeyboardInterrupt:  # Ctrl-C does not reach another session
            child.terminate()
            child.wait()
            raise
    if is_ready:
        # The child outlives this process, so it needs no wait.
        child.returncode = 0
        return 0
    return child.wait() or 1


def notify_ready(descriptor: int) -> None:
    """Notify the waiting command that the branch is ready, and detach from its terminal."""
    sys.stdout.flush()
    sys.stderr.flush()
    nowhere = os.open(os.devnull, os.O_RDWR)
    for stream in (0, 1, 2):
        os.dup2(nowhere, stream)
    os.close(nowhere)
    with suppress(OSError):  # the command may be gone, which is no reason to stop
        os.write(descriptor, _READY)
    os.close(descriptor)


def open_closed_streams() -> None:
    """Open closed standard streams on /dev/null, so that sockets cannot get their descriptors."""
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            setattr(sys, name, Path(os.devnull).open(mode))  # noqa: SIM115 - it stays open


def take_pid_file(path: Path) -> Callable[[], None]:
    """Write the process id into a file, and return a function that removes the file.

    A lock on the file, not the pid in it, shows that the process is alive. So a stale file from a
    crash is reused, even if another process has that pid now. Raises ``DirectoryLocked`` if the
    process that wrote the file is alive.
    """
    path = path.absolute()
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o644)
        try:
            _write_pid(path, descriptor)
        except BaseException:
            os.close(descriptor)
            raise
    except OSError as exc:
        raise SettingsError(
            f"--pidfile: {path} cannot be written ({exc.strerror or exc}). Name another "
            "file, on a disk that has room."
        ) from exc

    def remove() -> None:
        try:
            if os.path.samestat(path.stat(), os.fstat(descriptor)):
                path.unlink()
        except OSError:  # the process may have lost the permission
            os.ftruncate(descriptor, 0)
        os.close(descriptor)

    return remove


def _write_pid(path: Path, descriptor: int) -> None:
    written = os.pread(descriptor, _PID_CHARS_MAX, 0)
    if written.strip() and not written.strip().isdigit():
        raise SettingsError(f"--pidfile: {path} is not a pid file; name another file.")
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as exc:
        raise DirectoryLocked(
            f"The process {written.decode().strip() or '?'} that wrote the pid file "
            f"{path} still runs; stop it first, or name another file."
        ) from exc
    os.ftruncate(descriptor, 0)
    os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)


def become(uid: int | None, gid: int | None) -> None:
    """Switch permanently to another user and group; None means no change.

    The group defaults to the user's primary group.
    """
    if uid is None and gid is None:
        return
    try:
        account = None if uid is None else pwd.getpwuid(uid)
    except KeyError:
        account = None
    group = gid if gid is not None else (account.pw_gid if account else None)
    if uid is not None and group is None:
        raise SettingsError(
            f"--uid: the user {uid} has no passwd entry; name its group with --gid."
        )
    try:
        if os.geteuid() == 0:
            if account is not None and group is not None:
                os.initgroups(account.pw_name, group)
            else:
                os.setgroups([])
        if group is not None:
            os.setregid(group, group)
        if uid is not None:
            os.setreuid(uid, uid)  # it sets the saved id too, so there is no way back
    except OSError as exc:
        raise SettingsError(
            f"--uid/--gid: this process may not become {uid if uid is not None else '-'}:"
            f"{group} ({exc.strerror}). Start it as root, or leave these out."
        ) from exc
    if uid is not None:
        take_home_of(uid)


def check_readable(uid: int, paths: Sequence[str]) -> None:
    """Check that the process's new user can read the files of Python and Cyme.

    Modules are imported on demand, and workers run the same interpreter. If it is in a private home
    directory, both would fail later with a traceback.
    """
    for path in paths:
        if not os.access(path, os.R_OK):
            raise SettingsError(
                f"--uid: the user {uid} may not read {path}, which the branch needs. Install "
                "Python and Cyme where that user can read them, such as in /opt."
            )


def raise_open_files() -> int:
    """Raise the limit of open files, up to ``OPEN_FILES_MAX``, and return the limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = OPEN_FILES_MAX if hard == resource.RLIM_INFINITY else min(hard, OPEN_FILES_MAX)
    if soft == resource.RLIM_INFINITY or soft >= limit:
        return soft
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
    except (OSError, ValueError):
        return soft
    return limit


def release_free_memory() -> None:
    """Return the memory that was freed to the system."""
    with suppress(AttributeError, OSError):  # other C libraries have no such function
        ctypes.CDLL(None).malloc_trim(0)


def share_one_heap() -> None:
    """Make all threads share one heap; separate heaps would each keep a search's peak memory."""
    with suppress(AttributeError, OSError):  # other C libraries have no such option, or no need
        ctypes.CDLL(None).mallopt(M_ARENA_MAX, 1)
