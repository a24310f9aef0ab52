"""The files and the system calls that only Linux has. No other module names them.

Code that also runs on macOS uses ``cyme.worker_protocol.system``, or checks ``HAS_PROC`` and has a
substitute. Adoption, the fork server and workers of another user have none.

Every system can import this module. A worker may do so before its pool has patched the standard
library.
"""

# ruff: noqa: PLC0415 - few processes need ctypes, and Windows lacks fcntl

from __future__ import annotations

import _socket
import os
import signal
import struct
import time
from array import array
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

#: Stands for the pid of this process, which may have another pid in the namespace of ``/proc``.
SELF = "self"

#: Positions in the result of ``stat``, as proc(5) numbers them.
PID = 1
STATE = 3
PARENT = 4
SESSION = 6
THREADS = 20
START_TICKS = 22
RESIDENT_PAGES = 24
CPU_TICKS = slice(14, 18)
ARGUMENTS_START = 48
ARGUMENTS_END = 49
ENVIRONMENT_START = 50

#: A Python that was built with old headers, as some of conda's are, lacks these names.
_CLOCK_BOOTTIME = 7
_O_PATH = getattr(os, "O_PATH", 0o10000000)

#: epoll_wait, epoll_pwait and epoll_pwait2, by which event loops wait; each kind of machine has its
#: own numbers (syscalls(2)).
_EVENT_CALLS = {"x86_64": (232, 281, 441), "aarch64": (22, 441)}

_CONTROL_GROUPS = Path("/sys/fs/cgroup")

#: The files in which a container sees how much memory it may use, and does use: of version 2 of
#: control groups, and of version 1.
_MEMORY_LIMITS = (
    (_CONTROL_GROUPS, "memory.max", "memory.current"),
    (_CONTROL_GROUPS / "memory", "memory.limit_in_bytes", "memory.usage_in_bytes"),
)

# Python lacks the names of these options of prctl(2), ip(7) and ipv6(7).
_PR_SET_DUMPABLE = 4
_PR_SET_CHILD_SUBREAPER = 36
_IP_MULTICAST_ALL = 49
_IPV6_MULTICAST_ALL = 29

#: CAP_CHOWN, CAP_DAC_OVERRIDE, CAP_KILL, CAP_SETGID, CAP_SETUID and CAP_SYS_PTRACE.
_OVER_USERS = sum(1 << number for number in (0, 1, 5, 6, 7, 19))
_CAPABILITY_VERSION_3 = 0x20080522

# The constants and the messages of sock_diag(7). Each message begins with a netlink header.
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_TCP_ESTABLISHED = 1
_LOOPBACK_INTERFACE = 1
_ANY = 0xFFFFFFFF
_DIAG_REQUEST = struct.Struct("=IHH8x BB2xI 2s2s16s16sIII")  # inet_diag_req_v2
_DIAG_REPLY = struct.Struct("=4xH10x xB62xI")  # the type; of inet_diag_msg, the state and the uid

#: In a user namespace that does not map all users, every other user has this uid.
_OVERFLOW_UID = 65534
_ALL_UIDS = [b"0", b"0", b"4294967295"]


# --- /proc and /sys ------------------------------------------------------------------------------


def proc_path(pid: int | str, name: str) -> str:
    return f"/proc/{pid}/{name}"


def read_proc(pid: int | str, name: str) -> bytes:
    """Return a file of a process in ``/proc``, or raise ``OSError``."""
    with open(proc_path(pid, name), "rb", buffering=0) as file:
        return file.readall()


def stat(pid: int | str) -> list[bytes]:
    """Return the fields of a process's ``stat`` from position 1 on, or raise ``OSError``."""
    if not (line := read_proc(pid, "stat")):
        raise ProcessLookupError(pid)
    # The command's name is in parentheses and may contain anything, even parentheses.
    number, _, rest = line.partition(b" (")
    name, _, fields = rest.rpartition(b")")
    return [b"", number, name, *fields.split()]


def _has_proc() -> bool:
    try:
        return bool(stat(SELF))
    except OSError:
        return False


HAS_PROC = _has_proc()


def pids() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdecimal()]


def threads(pid: int | str) -> list[int]:
    """Return the native ids of a process's threads, or raise ``OSError``."""
    return list(map(int, os.listdir(proc_path(pid, "task"))))


def children(pid: int | str, thread: int) -> list[int]:
    """Return the processes that one thread has started.

    Raises:
        FileNotFoundError: The thread is gone, or the kernel lacks ``CONFIG_PROC_CHILDREN``.
    """
    return list(map(int, read_proc(pid, f"task/{thread}/children").split()))


def waits_for_events(pid: int) -> bool:
    """Return whether the main thread of a process waits in an event loop."""
    try:
        call = int(read_proc(pid, "syscall").split()[0])
    except (OSError, ValueError, IndexError):  # it runs, or is none of ours
        return False
    return call in _EVENT_CALLS.get(os.uname().machine, ())


def boot_id() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()


def has_systemd() -> bool:
    """Return whether systemd has booted this machine (sd_booted(3))."""
    return Path("/run/systemd/system").is_dir()


def control_group(controller: str) -> Path:
    """Return the folder of this process's control group for ``cpu`` or ``memory``.

    A container sees its own group at the root, whatever its name is outside.
    """
    root = _CONTROL_GROUPS / controller  # version 1
    is_unified = not root.is_dir()
    if is_unified:
        root = _CONTROL_GROUPS
    with suppress(OSError):
        for line in os.fsdecode(read_proc(SELF, "cgroup")).splitlines():
            _, controllers, name = line.split(":", 2)
            is_own = not controllers if is_unified else controller in controllers.split(",")
            if is_own and (root / name.lstrip("/")).is_dir():
                return root / name.lstrip("/")
    return root


def memory_left_in_container() -> Iterator[int]:
    """Yield how many bytes a container may still use, if this is one with a limit."""
    for group, limit, used in _MEMORY_LIMITS:
        with suppress(OSError, ValueError):  # there is no such group, or no limit ("max")
            allowed, taken = (int((group / name).read_text()) for name in (limit, used))
            statistics = dict(
                line.split() for line in (group / "memory.stat").read_text().splitlines()
            )
            # Inactive page cache can be reclaimed, so it counts as free.
            yield max(0, allowed - taken + int(statistics.get("inactive_file", 0)))


# --- processes -----------------------------------------------------------------------------------


def since_boot_s() -> float:
    """Return the time on the clock of ``START_TICKS``, which goes on while the machine sleeps."""
    return time.clock_gettime(_CLOCK_BOOTTIME)


def allowed_processors() -> int:
    return len(os.sched_getaffinity(0))


def has_running_child() -> bool:
    """Return whether this process has a child, and none has ended. No child is reaped."""
    try:
        return os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None
    except ChildProcessError:
        return False


@contextmanager
def signal_sender(pid: int) -> Iterator[Callable[[int], None]]:
    """Yield a function that signals the process that has this pid now, and no later one.

    Some builds of Python, kernels and sandboxes lack pidfds. The function then signals the pid.

    Raises:
        ProcessLookupError: The process is gone.
    """
    try:
        descriptor = os.pidfd_open(pid)
    except ProcessLookupError:
        raise
    except (AttributeError, OSError):
        yield lambda number: os.kill(pid, number)
        return
    try:
        yield lambda number: signal.pidfd_send_signal(descriptor, number)
    finally:
        os.close(descriptor)


def kill_at_close(end: int, group: int) -> None:
    """Make the kernel kill a process group when the other end of a pipe closes (fcntl(2))."""
    import fcntl

    fcntl.fcntl(end, fcntl.F_SETOWN, -group)
    fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)


def spare_at_close(end: int) -> None:
    """Undo ``kill_at_close``."""
    import fcntl

    fcntl.fcntl(end, fcntl.F_SETFL, 0)


def inherit_orphans(*, is_on: bool) -> None:
    """Set whether this process becomes the parent of descendants whose parent ends."""
    _prctl(_PR_SET_CHILD_SUBREAPER, is_on)


def show_own_files() -> None:
    """Open ``/proc/PID/fd`` again, which a change of user closes even to the process's children."""
    _prctl(_PR_SET_DUMPABLE, 1)


def capable_user(pid: int | str) -> int | None:
    """Return the user of a process with the capabilities of ``isolation.conf``; else None."""
    with suppress(OSError, KeyError):
        lines = read_proc(pid, "status").split(b"\n")
        status = dict(line.partition(b":")[::2] for line in lines)
        if int(status[b"CapAmb"], 16) & _OVER_USERS == _OVER_USERS:
            return int(status[b"Uid"].split()[0])
    return None


def drop_capabilities() -> None:
    """Give up all capabilities, which a change between two ordinary users would keep."""
    _call_on_capabilities("capset", [0] * 6)


def _call_on_capabilities(function: str, words: list[int]) -> list[int]:
    """Read or set the effective, permitted and inheritable set of this thread (capget(2))."""
    import ctypes

    header = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0)
    sets = (ctypes.c_uint32 * 6)(*words)  # the low words of the three, and then the high ones
    if getattr(ctypes.CDLL(None, use_errno=True), function)(header, sets):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return list(sets)


def _prctl(option: int, value: int) -> None:
    import ctypes

    ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0)))


# --- files and sockets ---------------------------------------------------------------------------


def open_in_memory(name: str) -> int | None:
    """Open a new file in memory; None in the builds of Python and the sandboxes that cannot."""
    try:
        return os.memfd_create(name)
    except (AttributeError, OSError):
        return None


def open_as_path(directory: Path) -> int:
    """Return a descriptor that leads to a directory, and gives no right to list it."""
    return os.open(directory, _O_PATH | os.O_DIRECTORY)


def resize_pipe(end: int, size_bytes: int) -> None:
    import fcntl

    fcntl.fcntl(end, fcntl.F_SETPIPE_SZ, size_bytes)


def receive_descriptor(peer: _socket.socket) -> int | None:
    """Return the descriptor that arrives next; None if the peer has closed the socket."""
    room = _socket.CMSG_SPACE(array("i").itemsize)
    _, attached, _, _ = peer.recvmsg(1, room, _socket.MSG_CMSG_CLOEXEC)
    return array("i", attached[0][2])[0] if attached else None


def receive_own_groups_only(udp: _socket.socket) -> None:
    """By default, Linux delivers the multicast of all the machine's memberships to a socket."""
    if udp.family == _socket.AF_INET:
        udp.setsockopt(_socket.IPPROTO_IP, _IP_MULTICAST_ALL, 0)
    else:
        udp.setsockopt(_socket.IPPROTO_IPV6, _IPV6_MULTICAST_ALL, 0)


def peer_user(unix: _socket.socket) -> int:
    """Return the user at the other end of a Unix socket."""
    credentials = unix.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, struct.calcsize("iII"))
    return int(struct.unpack("iII", credentials)[1])


def socket_owner(local: tuple[str, int], remote: tuple[str, int]) -> int | None:
    """Return the uid of the established TCP socket with these ends; None if the kernel names none.

    The kernel looks the socket up in a hash table, so the number of sockets does not matter.

    Raises:
        OSError: The kernel or a sandbox refuses netlink.
    """
    family = _socket.AF_INET6 if ":" in local[0] else _socket.AF_INET
    request = _DIAG_REQUEST.pack(
        *(_DIAG_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST),
        *(family, _socket.IPPROTO_TCP, _ANY),
        *(port.to_bytes(2, "big") for _, port in (local, remote)),
        *(_socket.inet_pton(family, host) for host, _ in (local, remote)),
        *(_LOOPBACK_INTERFACE, _ANY, _ANY),
    )
    netlink = _socket.socket(_socket.AF_NETLINK, _socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG)
    try:
        netlink.send(request)
        reply = netlink.recv(_DIAG_REPLY.size, _socket.MSG_DONTWAIT)  # it came during the send
    finally:
        netlink.close()
    kind, state, uid = _DIAG_REPLY.unpack(reply.ljust(_DIAG_REPLY.size))
    if (kind, state) != (_SOCK_DIAG_BY_FAMILY, _TCP_ESTABLISHED):
        return None  # a socket that its process has closed can have the uid 0
    is_ambiguous = uid == _OVERFLOW_UID and read_proc(SELF, "uid_map").split() != _ALL_UIDS
    return None if is_ambiguous else int(uid)


@contextmanager
def file_access_of(uid: int, gid: int) -> Iterator[None]:
    """Give this thread alone the access to files that a user has (setfsuid(2))."""
    import ctypes

    libc = ctypes.CDLL(None)
    capabilities = _call_on_capabilities("capget", [])
    own_gid = libc.setfsgid(gid)
    own_uid = libc.setfsuid(uid)
    try:
        if own_uid:  # the kernel suspends only the capabilities of root
            _call_on_capabilities("capset", [0, *capabilities[1:3], 0, *capabilities[4:]])
        yield
    finally:
        libc.setfsuid(own_uid)
        libc.setfsgid(own_gid)
        _call_on_capabilities("capset", capabilities)  # last, as a return from root clears some
